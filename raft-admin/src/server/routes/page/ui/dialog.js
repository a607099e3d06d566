// Asks the operator, and tells the results.

/** @import { Effect } from "./types.js" */
import { $, fill, make } from "./dom.js";
import { message } from "./message.js";

/** @typedef {Partial<HTMLInputElement> & {name: string, label: string}} Field */
/** @typedef {[value: string, text: string]} Choice */

const dialog = /** @type {HTMLDialogElement} */ ($("dialog"));
const confirmation = /** @type {HTMLButtonElement} */ ($("do"));
/**
 * The effect of the dangerous action that the dialog asks about.
 * @type {(() => Effect) | undefined}
 */
let effect;
/**
 * Ends the wait for the open dialog.
 * @type {(answer: string) => void}
 */
let answer = () => {};

dialog.addEventListener("submit", (event) => {
  // The answer may open the next dialog at once, which the default action would close.
  event.preventDefault();
  dialog.close();
  answer(/** @type {HTMLButtonElement} */ (event.submitter).value);
});
dialog.addEventListener("close", () => dialog.open || answer(""));
$("cancel").addEventListener("click", () => dialog.close());
$("result").addEventListener("click", () => ($("result").hidden = true));

/**
 * Asks for the fields. Returns their inputs by name, or null if the operator cancels.
 * @param {string} question
 * @param {{fields?: Field[], confirm?: string, danger?: () => Effect}} options
 */
export async function ask(question, { fields = [], confirm = "Confirm", danger } = {}) {
  /** @type {Record<string, HTMLInputElement>} */
  const inputs = {};
  const labels = fields.map(({ label, ...field }) => make("label", {}, label, (inputs[field.name] = make("input", { required: true, ...field }))));
  confirmation.textContent = confirm;
  confirmation.className = danger ? "danger" : "";
  confirmation.hidden = false;
  return (await open(question, labels, danger)) === "do" ? inputs : null;
}

/**
 * Offers several actions. Returns the chosen one, or an empty string.
 * @param {string} question
 * @param {Choice[]} choices
 * @param {Choice[]} dangerous
 */
export function choose(question, choices, dangerous = []) {
  /** @param {Choice} choice */
  const button = ([value, text]) => make("button", { value }, text);
  const apart = make("fieldset", { className: "danger" }, make("legend", {}, "Can lower the fault tolerance"), ...dangerous.map(button));
  confirmation.hidden = true;
  return open(question, [...choices.map(button), ...(dangerous.length ? [apart] : [])]);
}

/**
 * @param {string} question
 * @param {Node[]} contents
 * @param {() => Effect} [danger]
 * @returns {Promise<string>}
 */
function open(question, contents, danger) {
  // A prompt for a token may replace an open dialog. Its answer must not confirm that one.
  answer("");
  $("question").textContent = question;
  $("fields").replaceChildren(...contents);
  effect = danger;
  showEffect();
  dialog.showModal();
  return new Promise((resolve) => (answer = resolve));
}

/** Brings the effect in the dialog up to date: a node may fail while the operator thinks. */
export function showEffect() {
  const now = effect?.();
  $("effect").hidden = !now;
  $("effect").className = now?.tolerance ? "degraded" : "unavailable";
  fill($("effect"), now ? `${now.text.charAt(0).toUpperCase()}${now.text.slice(1)}.` : "");
  confirmation.disabled = now?.allowed === false;
}

/**
 * @param {string} text
 * @param {boolean} hasFailed
 */
export function tell(text, hasFailed = false) {
  fill($("result"), ...message(text));
  $("result").className = hasFailed ? "failed" : "";
  $("result").hidden = false;
}
