// Tells the result of the last action, and keeps its advice true.

/** @import { NodeId, StopVerdict } from "./types.js" */
import { ROOT, messageOf, poll } from "./api.js";
import { $, fill, make } from "./dom.js";
import { message, paragraphs, sentence } from "./message.js";

/**
 * The node or host whose stop the shown result advises on.
 * @type {{id: NodeId, isAsking: boolean} | undefined}
 */
let advised;

$("result").addEventListener("click", () => {
  $("result").hidden = true;
  advised = undefined;
});

/**
 * The words of a response. A node of 0.1.8 sends none.
 * @param {{message?: string}} response
 */
export const wordsOf = (response) => response.message ?? "done";

/** @param {string} text The node's words for a success. */
export const tell = (text) => show(paragraphs(text), "");

/** @param {string} text */
export const tellProgress = (text) => show([make("p", {}, text)], "");

/** @param {string} text */
export const tellError = (text) => show([make("p", {}, ...message(text))], "failed");

/**
 * @param {Node[]} contents
 * @param {string} className
 */
function show(contents, className) {
  advised = undefined;
  fill($("outcome"), ...contents);
  showAdvice("", true);
  $("result").className = className;
  $("result").hidden = false;
}

/**
 * Tells the result of a drain, and whether the machine can be stopped. For a host that depends on all its groups.
 * @param {string} text
 * @param {NodeId} id
 */
export function tellDrained(text, id) {
  tell(text);
  advised = { id, isAsking: false };
  return refreshAdvice();
}

/** Asks again, because a different machine may fail before the operator stops this one. */
export async function refreshAdvice() {
  const asked = advised;
  if (!asked || asked.isAsking) return;

  asked.isAsking = true;
  /** @type {StopVerdict} */
  const verdict = await poll(`${ROOT}can-stop?node=${asked.id}`).catch((failure) => ({
    safe: false,
    message: `run \`raftctl can-stop ${asked.id}\` before you stop it: ${messageOf(failure)}`,
  }));
  asked.isAsking = false;
  if (asked === advised) showAdvice(sentence(verdict.message), verdict.safe);
}

/**
 * @param {string} text
 * @param {boolean} isSafe
 */
function showAdvice(text, isSafe) {
  fill($("advice"), ...message(text));
  $("advice").className = isSafe ? "" : "warning";
  $("advice").hidden = !text;
}
