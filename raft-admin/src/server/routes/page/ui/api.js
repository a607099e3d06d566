// Sends requests to the admin API of the node that serves the web UI.

/** The time for a response to a poll, in milliseconds. */
const TIMEOUT = 5000;

export const ID_MAX = 2n ** 64n - 1n;
export const PRIORITY_DEFAULT = 100;

/** The id of the group, on the page of a host's group. */
export const GROUP = /\/groups\/(\d+)\/page$/.exec(location.pathname)?.[1];
/** The way to the API of the whole node or host. */
export const ROOT = GROUP ? "../../" : "";

export const token = {
  get: () => sessionStorage.getItem("raft-token") ?? "",
  /** @param {string} value */
  set: (value) => sessionStorage.setItem("raft-token", value),
};

/** The node has responded with an error. */
class Problem extends Error {
  /**
   * @param {number} status
   * @param {{code?: string, message?: string}} body
   */
  constructor(status, { code = "", message = `the node responds with ${status}` }) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

/** @param {unknown} failure */
export const messageOf = (failure) => (failure instanceof Error ? failure.message : String(failure));

/**
 * Whether a token would help. Nothing else may be typed in, because it is sent as it is.
 * @param {unknown} failure
 */
export const needsToken = (failure) => failure instanceof Problem && failure.code === "no_token";

/**
 * The headline for a failed poll.
 * @param {unknown} failure
 * @param {"node" | "host"} server
 */
export function headlineOf(failure, server) {
  if (needsToken(failure)) return `This ${server} asks for a token`;
  return failure instanceof Problem ? `This ${server} rejects the request` : `This ${server} does not answer`;
}

/**
 * The message of a failed poll, and the ways in if the node admits no token.
 * @param {unknown} failure
 */
export function explain(failure) {
  if (needsToken(failure)) return [];
  if (!(failure instanceof Problem && ["no_certificate", "not_local"].includes(failure.code))) return [messageOf(failure)];

  return [
    "To use the web UI from here, set `read_token` in the section `[access]` of the configuration. That needs a secret or `https`.",
    "Without `https` and `[access]`, port forwarding to 127.0.0.1 works too, as with `ssh -L` or `kubectl port-forward`. Changes then need `raftctl token`.",
    `For other clients: ${failure.message}`,
  ];
}

/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * Returns the response, or fails with a `Problem`.
 * @param {string} path
 * @param {object} [body] Makes it a POST request. A file is sent as it is, and anything else as JSON. Give each id as a BigInt.
 * @param {AbortSignal} [signal]
 */
export async function send(path, body, signal) {
  const headers = new Headers(token.get() ? { Authorization: `Bearer ${asHeader(token.get())}` } : {});
  const isFile = body instanceof Blob;
  if (body && !isFile) headers.set("Content-Type", "application/json");
  const response = await fetch(path, { headers, signal, method: body ? "POST" : "GET", body: isFile ? body : body && toJson(body) });
  if (response.ok) return response;
  throw new Problem(response.status, await response.json().catch(() => ({})));
}

/**
 * The UTF-8 bytes of a text, without control characters. `Headers` would throw on others, and the node is the one to reject a token.
 * @param {string} text
 */
const asHeader = (text) => Array.from(new TextEncoder().encode(text.replace(/\p{Cc}/gu, "").trim()), (byte) => String.fromCharCode(byte)).join("");

/**
 * Returns the JSON at a path. It has a timeout, because a frozen node keeps its connections open.
 * @param {string} path
 */
export async function poll(path) {
  return fromJson(await send(path, undefined, AbortSignal.timeout(TIMEOUT)));
}

/**
 * Returns the JSON of the response. The node retries the request through an election.
 * @param {string} path
 * @param {object} [body]
 */
export async function call(path, body) {
  return fromJson(await send(path, body));
}

/**
 * Reads an id. It has 64 bits and a number holds only 53, so a larger one stays a string.
 * @param {string} digits
 */
export const idOf = (digits) => (Number.isSafeInteger(Number(digits)) ? Number(digits) : digits);

/**
 * As `response.json()`, but reads each integer as `idOf` does.
 * @param {Response} response
 */
async function fromJson(response) {
  /** @param {string} literal */
  const exact = (literal) => (/^\d+$/.test(literal) ? JSON.stringify(idOf(literal)) : literal);
  const text = await response.text();
  return JSON.parse(text.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, exact));
}

/**
 * As `JSON.stringify`, and writes a BigInt as a number with all its digits.
 * @param {unknown} value
 * @returns {string}
 */
function toJson(value) {
  if (typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${value.map(toJson).join()}]`;
  if (value === null || typeof value !== "object") return JSON.stringify(value);

  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}:${toJson(field)}`).join()}}`;
}
