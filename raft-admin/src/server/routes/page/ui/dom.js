// Finds and makes elements, and formats their texts.

/** @import { NodeId } from "./types.js" */

/**
 * An element of the page.
 * @param {string} id
 */
export const $ = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

/**
 * Makes an element. Text is never read as HTML.
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Partial<HTMLElementTagNameMap[Tag]>} properties
 * @param {(Node | string)[]} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function make(tag, properties, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

/**
 * Replaces the children of an element if they differ. So an unchanged text stays selected, and is not drawn again.
 * @param {Element} element
 * @param {(Node | string)[]} children
 */
export function fill(element, ...children) {
  const next = /** @type {Element} */ (element.cloneNode());
  next.append(...children);
  if (!next.isEqualNode(element)) element.replaceChildren(...next.childNodes);
}

/**
 * Fills a table. An unchanged cell is kept, so that a click never hits a replaced button or link.
 * @param {HTMLElement} element
 * @param {string[]} columns
 * @param {{className: string, cells: (Node | string)[]}[]} rows
 */
export function fillTable(element, columns, rows) {
  const table = /** @type {HTMLTableElement} */ (element);
  fill(table.createTHead(), make("tr", {}, ...columns.map((head) => make("th", {}, head))));
  const body = table.tBodies[0] ?? table.createTBody();
  while (body.rows.length > rows.length) body.deleteRow(-1);
  rows.forEach(({ className, cells }, index) => {
    const row = body.rows[index] ?? body.insertRow();
    row.className = className;
    columns.forEach((head, column) => {
      const cell = row.cells[column] ?? row.insertCell();
      cell.dataset.head = head;
      fill(cell, ...(cells[column] ? [cells[column]] : []));
    });
  });
}

/**
 * A link to the web UI of a node, or only the text if the node has announced no HTTP URL.
 * @param {string | null} url
 * @param {string} text
 */
export const linkToNode = (url, text) => (url && /^https?:\/\//.test(url) ? make("a", { href: `${url}/page` }, text) : text);

/**
 * The time of day in the browser's time zone, from 00:00:00 to 23:59:59.
 * @param {number} at Milliseconds since 1970.
 */
export const timeOfDay = (at) => new Date(at).toTimeString().slice(0, 8);

const DIGITS = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, notation: "compact" });

/** @param {number} value */
export const compact = (value) => DIGITS.format(value);

/** @param {number} ms */
export const duration = (ms) => (ms < 1000 ? `${compact(ms)} ms` : `${compact(ms / 1000)} s`);

/** @param {number} size */
export function bytes(size) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, size)) / 10));
  return `${(size / 1024 ** power).toFixed(power ? 1 : 0)} ${units[power]}`;
}

/**
 * @param {number} count
 * @param {string} noun
 */
export const counted = (count, noun) => `${count.toLocaleString()} ${noun}${count === 1 ? "" : "s"}`;

/**
 * For example "host 4", because a bare id in a table looks like a count. Empty without hosts.
 * @param {NodeId[]} ids
 */
export const namedHosts = (ids) => (ids.length ? `host${ids.length === 1 ? "" : "s"} ${ids.join(", ")}` : "");

/**
 * An age, rounded up.
 * @param {number} seconds
 */
export function age(seconds) {
  if (seconds < 120) return `${Math.max(1, seconds)} s`;
  if (seconds < 7200) return `${Math.ceil(seconds / 60)} min`;
  if (seconds < 172800) return `${Math.ceil(seconds / 3600)} h`;
  return `${Math.ceil(seconds / 86400)} days`;
}

/**
 * @param {number} value
 * @param {number} max
 * @param {string} text
 */
export const bar = (value, max, text) => make("span", {}, make("meter", { max, value, ariaHidden: "true" }), ` ${text}`);

/**
 * @param {Node | string} content
 * @param {DOMStringMap} data The name of its action, and the arguments.
 * @param {string} [className]
 */
export function actionButton(content, data, className = "") {
  const made = make("button", { type: "button", className }, content);
  Object.assign(made.dataset, data);
  return made;
}

/**
 * Links to the other nodes, for when the one that serves the web UI has failed.
 * @param {{id: NodeId, url: string | null}[]} nodes
 * @param {string} noun
 */
export function offerOthers(nodes, noun) {
  const others = nodes.filter(({ url }) => url && !location.href.startsWith(`${url}/`));
  fill($("others"), ...others.map(({ id, url }) => make("li", {}, linkToNode(url, `${noun} ${id} at ${url}`))));
  $("elsewhere").hidden = others.length === 0;
}
