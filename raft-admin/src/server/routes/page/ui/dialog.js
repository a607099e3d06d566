// Asks the operator.

/** @import { Effect } from "./types.js" */
import { $, fill, make } from "./dom.js";
import { paragraphs } from "./message.js";

/** @typedef {Partial<HTMLInputElement> & {name: string, label: string}} Field */
/** @typedef {[value: string, text: string]} Choice */
/** @typedef {{choices: Choice[], dangerous?: Choice[]}} Menu */

const dialog = /** @type {HTMLDialogElement} */ ($("dialog"));
const confirmation = /** @type {HTMLButtonElement} */ ($("do"));
/**
 * The effect of the dangerous action that the dialog asks about.
 * @type {(() => Effect) | undefined}
 */
let effect;
/**
 * The choices of the dialog, if it is a menu.
 * @type {(() => Menu) | undefined}
 */
let menu;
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
  return (await open(question, { labels, danger })) === "do" ? inputs : null;
}

/**
 * Offers several actions. Returns the chosen one, or an empty string.
 * @param {string} question
 * @param {() => Menu} offered
 */
export function choose(question, offered) {
  confirmation.hidden = true;
  return open(question, { offered });
}

/**
 * @param {string} question
 * @param {{labels?: Node[], danger?: () => Effect, offered?: () => Menu}} contents
 * @returns {Promise<string>}
 */
function open(question, { labels = [], danger, offered }) {
  // A prompt for a token may replace an open dialog. Its answer must not confirm that one.
  answer("");
  $("question").textContent = question;
  $("fields").replaceChildren(...labels);
  effect = danger;
  menu = offered;
  refreshDialog();
  dialog.showModal();
  return new Promise((resolve) => (answer = resolve));
}

/** Brings the effect and the choices up to date: a node may fail while the operator thinks. */
export function refreshDialog() {
  const now = effect?.();
  $("effect").hidden = !now;
  $("effect").className = now?.tolerance ? "degraded" : "unavailable";
  fill($("effect"), ...(now ? paragraphs(now.text) : []));
  confirmation.disabled = now?.allowed === false;

  if (menu) fill($("fields"), ...buttonsOf(menu()));
}

/** @param {Menu} offered */
function buttonsOf({ choices, dangerous = [] }) {
  if (choices.length + dangerous.length === 0) return [make("p", {}, "No action works at present.")];

  /** @param {Choice} choice */
  const button = ([value, text]) => make("button", { value }, text);
  const apart = make("fieldset", { className: "danger" }, make("legend", {}, "Can lower the fault tolerance"), ...dangerous.map(button));
  return [...choices.map(button), ...(dangerous.length ? [apart] : [])];
}
