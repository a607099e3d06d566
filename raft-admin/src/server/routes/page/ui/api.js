// Sends requests to the admin API of the node that serves the web UI.

/** The time for a response to a poll, in milliseconds. */
export const TIMEOUT = 5000;

export const token = {
  get: () => sessionStorage.getItem("raft-token") ?? "",
  /** @param {string} value */
  set: (value) => sessionStorage.setItem("raft-token", value),
};

/** The node has responded with an error. */
export class Problem extends Error {
  /**
   * @param {number} status
   * @param {{message?: string}} body
   */
  constructor(status, { message = `the node responds with ${status}` }) {
    super(message);
    this.status = status;
  }
}

/** @param {unknown} failure */
export const messageOf = (failure) => (failure instanceof Error ? failure.message : String(failure));

/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Returns the response, or fails with a `Problem`.
 * @param {string} path
 * @param {object} [body] Makes it a POST request. A file is sent as it is, and anything else as JSON.
 * @param {AbortSignal} [signal]
 */
export async function send(path, body, signal) {
  const headers = new Headers(token.get() ? { Authorization: `Bearer ${token.get()}` } : {});
  const isFile = body instanceof File;
  if (body && !isFile) headers.set("Content-Type", "application/json");
  const response = await fetch(path, { headers, signal, method: body ? "POST" : "GET", body: isFile ? body : JSON.stringify(body) });
  if (response.ok) return response;
  throw new Problem(response.status, await response.json().catch(() => ({})));
}

/**
 * Returns the JSON at a path. It has a timeout, because a frozen node keeps its connections open.
 * @param {string} path
 */
export async function poll(path) {
  return (await send(path, undefined, AbortSignal.timeout(TIMEOUT))).json();
}

/**
 * As `poll`. A number cannot hold every id of a group, so larger integers are read as strings.
 * @param {string} path
 */
export async function pollExactly(path) {
  const text = await (await send(path, undefined, AbortSignal.timeout(TIMEOUT))).text();
  /** @param {string} literal */
  const exact = (literal) => (/^\d+$/.test(literal) && !Number.isSafeInteger(Number(literal)) ? `"${literal}"` : literal);
  return JSON.parse(text.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, exact));
}

/**
 * Returns the JSON of the response. The node retries the request through an election.
 * @param {string} path
 * @param {object} [body]
 */
export async function call(path, body) {
  return (await send(path, body)).json();
}
