// The searchable list of a host's groups. The host filters them, so the browser never has more than one page.

/** @import { Group, GroupList, HostView } from "./types.js" */
import { TIMEOUT, messageOf, send } from "./api.js";
import { $, fill, fillTable, linkToNode, make } from "./dom.js";

const COLUMNS = ["Group", "Label", "State", "Leader", "Voters", "Learners", "Behind", "Term", "Committed"];
const PAGE_SIZE = 50;
const ID_MAX = 2n ** 64n - 1n;

const search = /** @type {HTMLInputElement} */ ($("text"));
const [host, state] = ["host", "state"].map((id) => /** @type {HTMLSelectElement} */ ($(id)));
const [previous, next] = ["previous", "next"].map((id) => /** @type {HTMLButtonElement} */ ($(id)));

/** @type {HostView[]} */
let hosts = [];
/** The host that serves the web UI. */
let own = "";
/**
 * The last group of each page before the current one.
 * @type {string[]}
 */
let passed = [];
/**
 * The last group of the current page, unless no page follows.
 * @type {string | null}
 */
let last = null;
/** Numbers the requests, so that a late response cannot replace that to a newer search. */
let asked = 0;

/**
 * @param {HostView[]} all
 * @param {number} serving
 */
export function offerHosts(all, serving) {
  [hosts, own] = [all, String(serving)];
  const chosen = all.some(({ id }) => String(id) === host.value) ? host.value : own;
  fill(host, ...all.map(({ id }) => make("option", {}, String(id))));
  host.value = chosen;
}

/**
 * Lists the replicas of one host that are in a state.
 * @param {string} id
 * @param {string} filter
 */
export function select(id, filter) {
  [host.value, state.value, search.value] = [id, filter, ""];
  $("search").scrollIntoView();
  return turnTo([]);
}

/** @param {string[]} pages */
function turnTo(pages) {
  passed = pages;
  previous.disabled = next.disabled = true;
  return refreshGroups();
}

/**
 * @param {string} query
 * @returns {Promise<GroupList>}
 */
async function list(query) {
  const response = await send(`groups?node=${host.value}&${state.value}&${query}`, undefined, AbortSignal.timeout(TIMEOUT));
  // A number cannot hold every id, so ids are read as strings. Within a string, a quote has a backslash before it.
  return JSON.parse((await response.text()).replace(/([{,]"(?:id|next)":)(\d+)/g, '$1"$2"'));
}

/** The current page. The first one begins with the group whose id is the search text. */
async function find() {
  const text = search.value.trim();
  const id = /^\d+$/.test(text) && BigInt(text) <= ID_MAX ? BigInt(text) : null;
  const [page, byId] = await Promise.all([
    list(`limit=${PAGE_SIZE}&label=${encodeURIComponent(text)}${passed.length ? `&after=${passed.at(-1)}` : ""}`),
    id === null || passed.length ? null : list(`limit=1${id ? `&after=${id - 1n}` : ""}`),
  ]);
  /** @param {Group} group */
  const isNamed = (group) => group.id === String(id);
  return { next: page.next, groups: [...(byId?.groups.filter(isNamed) ?? []), ...page.groups.filter((group) => !isNamed(group))] };
}

export async function refreshGroups() {
  if (!host.value) return;
  const number = ++asked;
  const page = await find().catch((failure) => ({ groups: [], next: null, error: messageOf(failure) }));
  if (number !== asked) return;
  last = page.next;
  const summary = page.groups.length ? `Page ${passed.length + 1}` : "No group matches";
  fill($("count"), "error" in page ? page.error : summary);
  fillTable($("groups"), COLUMNS, page.groups.map(describe));
  previous.disabled = passed.length === 0;
  next.disabled = last === null;
}

/** @param {Group} group */
function describe(group) {
  const url = hosts.find(({ id }) => String(id) === host.value)?.url;
  const path = `groups/${group.id}`;
  /** @param {boolean} votes */
  const members = (votes) => group.members.flatMap(({ id, voter }) => (voter === votes ? id : [])).join(", ");
  const findings = group.verdict?.findings ?? [];
  const note = group.problem ?? (group.changing_to ? `changing to ${group.changing_to}` : findings.join(", ").replaceAll("_", " "));
  const isFaulty = findings.includes("degraded") || findings.includes("unready");
  const isLed = group.leader !== null;
  return {
    className: isLed && !findings.includes("unavailable") ? (isFaulty ? "faulty" : "up") : "down",
    cells: [
      host.value === own ? make("a", { href: `${path}/page` }, group.id) : linkToNode(url ? `${url}/${path}` : null, group.id),
      // A label must not change the direction of its neighbors.
      make("bdi", {}, group.label),
      make("span", {}, make("span", { className: "condition" }, group.state), note ? make("small", {}, ` ${note}`) : ""),
      isLed ? String(group.leader) : "",
      members(true),
      members(false),
      group.behind.join(", "),
      String(group.term),
      group.committed.toLocaleString(),
    ],
  };
}

$("search").addEventListener("input", () => turnTo([]));
previous.addEventListener("click", () => turnTo(passed.slice(0, -1)));
next.addEventListener("click", () => last && turnTo([...passed, last]));
