// The searchable list of the groups on all hosts. The hosts filter them, so the browser never has more than one page.

/** @import { Group, GroupId, GroupList, HostView, NodeId } from "./types.js" */
import { ID_MAX, messageOf, poll } from "./api.js";
import { $, actionButton, fill, fillTable, linkToNode, make, namedHosts } from "./dom.js";
import { condition } from "./message.js";

const COLUMNS = ["Name", "State", "Leader", "Voters", "Learners", "Behind", "Term", "Committed", "ID"];
const PAGE_SIZE = 20;

const search = /** @type {HTMLInputElement} */ ($("text"));
const [host, state] = ["host", "state"].map((id) => /** @type {HTMLSelectElement} */ ($(id)));
const [previous, next] = ["previous", "next"].map((id) => /** @type {HTMLButtonElement} */ ($(id)));

/** @type {HostView[]} */
let hosts = [];
/** The host that serves the web UI. */
let own = "";
/**
 * The position of each page after the first, up to the current one, as parameters of the search.
 * @type {string[]}
 */
let passed = [];
/**
 * The position of the next page, unless none follows.
 * @type {string | null}
 */
let last = null;
/** Numbers the requests, so that a late response cannot replace that to a newer search. */
let asked = 0;

/**
 * @param {HostView[]} all
 * @param {NodeId} serving
 */
export function offerHosts(all, serving) {
  hosts = all;
  own = String(serving);
  const chosen = all.some(({ id }) => String(id) === host.value) ? host.value : "";
  fill(host, make("option", { value: "" }, "Any"), ...all.map(({ id }) => make("option", {}, String(id))));
  host.value = chosen;
}

/**
 * A button that shows a group in the list.
 * @param {GroupId} id
 * @param {string} label
 */
export const searchButton = (id, label) => actionButton(make("bdi", {}, label || String(id)), { action: "list", text: String(id) }, "link");

/**
 * Lists the groups that match. What is left out matches all.
 * @param {{host?: string, state?: string, text?: string}} wanted
 */
export function select(wanted) {
  host.value = wanted.host ?? "";
  state.value = wanted.state ?? "";
  search.value = wanted.text ?? "";
  $("search").scrollIntoView();
  return turnTo([]);
}

/** @param {string[]} pages */
function turnTo(pages) {
  passed = pages;
  previous.disabled = next.disabled = true;
  return refreshGroups();
}

/** Whether the list shows the replicas on the chosen host. Otherwise it shows groups, as their leaders see them. */
function listsReplicas() {
  if (!host.value) return false;
  if (state.value) return state.value.startsWith("state=") || state.value === "finding=unready";
  return hosts.some(({ id, report }) => report && String(id) === host.value);
}

/** The chosen host and state, as parameters of the search. */
function filters() {
  if (!host.value) return state.value;
  if (state.value === "behind") return `behind_on=${host.value}`;
  return `${state.value}&${listsReplicas() ? "host" : "member"}=${host.value}`;
}

/**
 * @param {string} query
 * @returns {Promise<GroupList>}
 */
const list = (query) => poll(`search?${query}&${filters()}`);

/**
 * The groups of the current page whose label contains a text, and the position of the next page.
 * @param {string} text
 */
async function listPage(text) {
  const query = `limit=${PAGE_SIZE}&text=${encodeURIComponent(text)}`;
  const page = await list(`${query}&${passed.at(-1) ?? "order=label"}`);

  const order = `order=label&after_label=${encodeURIComponent(page.groups.at(-1)?.label ?? "")}&`;
  return { ...page, next: page.next === null ? null : `${order}after=${page.next}` };
}

/** The current page. The first one begins with the group whose id is the search text. */
async function find() {
  const text = search.value.trim();
  const id = /^\d+$/.test(text) && BigInt(text) <= ID_MAX ? BigInt(text) : null;
  const [page, byId] = await Promise.all([
    listPage(text),
    id === null || passed.length ? null : list(`limit=1${id ? `&after=${id - 1n}` : ""}`),
  ]);
  /** @param {Group} group */
  const isNamed = (group) => String(group.id) === String(id);
  return { ...page, groups: [...(byId?.groups.filter(isNamed) ?? []), ...page.groups.filter((group) => !isNamed(group))] };
}

export async function refreshGroups() {
  if (!own) return;
  const number = ++asked;
  const page = await find().catch((failure) => ({ groups: [], next: null, error: messageOf(failure) }));
  if (number !== asked) return;
  last = page.next;
  const summary = page.groups.length ? `Page ${passed.length + 1}` : "No group matches";
  fill($("count"), "error" in page ? page.error : summary + (page.silent.length ? ` · no answer from host ${page.silent.join(", ")}` : ""));
  fillTable($("groups"), COLUMNS, page.groups.map(describe));
  previous.disabled = passed.length === 0;
  next.disabled = last === null;
}

/** @param {Group} group */
function describe(group) {
  const url = hosts.find(({ id }) => id === group.host)?.url;
  const path = `groups/${group.id}`;
  const name = group.label || String(group.id);
  const link = String(group.host) === own ? make("a", { href: `${path}/page` }, name) : linkToNode(url ? `${url}/${path}` : null, name);
  /** @param {boolean} votes */
  const members = (votes) => namedHosts(group.members.flatMap(({ id, voter }) => (voter === votes ? id : [])));
  const findings = group.verdict?.findings ?? [];
  const note = group.problem ?? (group.changing_to ? `changing to ${group.changing_to}` : findings.join(", ").replaceAll("_", " "));
  const lacksReplicas = group.state === "under_replicated";
  const isFaulty = lacksReplicas || findings.includes("degraded") || findings.includes("unready");
  const isLed = group.leader !== null;
  const commits = lacksReplicas || (isLed && !findings.includes("unavailable"));
  const shownState = listsReplicas() || group.state !== "leader" ? group.state.replace("_", "-") : stateOfLed(findings);
  const exists = group.state !== "restoring" || group.members.length > 0;
  return {
    className: commits && !group.is_restoring ? (isFaulty ? "faulty" : "up") : "down",
    cells: [
      // A label must not change the direction of its neighbors.
      make("bdi", {}, link),
      group.is_restoring ? condition("restoring", group.problem ?? "answers 503 until its backup is loaded") : condition(shownState, note),
      isLed ? `host ${group.leader}` : "",
      members(true),
      members(false),
      namedHosts(group.behind),
      group.host === null ? "" : String(group.term),
      group.host === null ? "" : group.committed.toLocaleString(),
      exists ? String(group.id) : "",
    ],
  };
}

/** @param {string[]} findings Those of the leader. */
const stateOfLed = (findings) => (findings.includes("unavailable") ? "cannot commit" : "available");

$("search").addEventListener("input", () => turnTo([]));
previous.addEventListener("click", () => turnTo(passed.slice(0, -1)));
next.addEventListener("click", () => last !== null && turnTo([...passed, last]));
