// Renders the messages of the admin API: commands as code, and groups by their names.

import { ROOT, poll } from "./api.js";
import { make } from "./dom.js";

/** The id of a named group has 16 digits. One that is part of a path or a URL stays, and so does one beside its name. */
const NAMED_ID = /(?<=^|[ (])(?<!\(id )(\d{16})(?=$|[ ),.:;])/;
const NAMES_MAX = 10000;
/** In milliseconds. */
const RETRY_AFTER = 30000;

/**
 * The labels of the groups that were looked up. Empty until the response arrives.
 * @type {Map<string, string>}
 */
const names = new Map();

/**
 * The name of a group, or its id until a later call finds the name.
 * @param {string} id
 */
export function nameOf(id) {
  if (NAMED_ID.test(id) && !names.has(id)) {
    if (names.size >= NAMES_MAX) names.clear();
    names.set(id, "");
    poll(`${ROOT}directory/groups/${id}`).then(
      (record) => names.set(id, record.label),
      () => setTimeout(() => names.delete(id), RETRY_AFTER),
    );
  }
  return names.get(id) || id;
}

/**
 * The parts of a message. A command keeps its ids, because a name may have passed to a different group.
 * @param {string} text
 * @returns {(Node | string)[]}
 */
export function message(text) {
  return text.split(/`([^`]+)`/).flatMap((part, index) => (index % 2 ? [make("code", {}, part)] : withNames(part)));
}

/** @param {string} line In the style of `raftctl`. */
export const sentence = (line) => `${line.charAt(0).toUpperCase()}${line.slice(1)}${line.endsWith(".") ? "" : "."}`;

/**
 * The preview or the result of an action, with a paragraph for each line.
 * @param {string} text
 */
export const paragraphs = (text) =>
  text.split("\n").map((line) => make("p", { className: line.startsWith("warning:") ? "warning" : "" }, ...message(sentence(line))));

/** @param {string} text */
function withNames(text) {
  return text.split(NAMED_ID).map((part, index) => (index % 2 ? make("bdi", { title: part }, nameOf(part)) : part));
}

/**
 * A state in the color of its row.
 * @param {string} text
 * @param {string} [note]
 */
export const condition = (text, note) => make("span", {}, make("span", { className: "condition" }, text), note ? make("small", {}, " ", ...message(note)) : "");

/**
 * The state in the title and the colours. A healing affects no state, but must not look as if all were well.
 * @param {{state: string, was_healed?: boolean}} health
 */
export const shownState = ({ state, was_healed }) => (state === "healthy" && was_healed ? "healed" : state);
