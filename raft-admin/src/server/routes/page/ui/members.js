// The table of the members. The server judges their condition.

/** @import { Histogram, Latencies, NodeId, NodeView, Report } from "./types.js" */
import { PRIORITY_DEFAULT } from "./api.js";
import { $, bytes, duration, fill, linkToNode, make } from "./dom.js";

const COLUMNS = ["Node", "Role", "State", "Address", "Version", "Behind", "Applied", "Round trip p99", "Fsync p99", "Disk free", ""];
/** The number of polls over which a latency is measured. */
const RECENT = 30;

/**
 * Rows are kept from one poll to the next, so that a click never hits a replaced button.
 * @type {Map<NodeId, HTMLTableRowElement>}
 */
const rows = new Map();
/**
 * The latencies of each node at the last polls. Their difference is what was measured since.
 * @type {Map<NodeId, Latencies[]>}
 */
const measured = new Map();

$("columns").append(...COLUMNS.map((head) => make("th", {}, head)));

/**
 * @param {NodeView[]} nodes
 * @param {Report | undefined} leader
 */
export function showMembers(nodes, leader) {
  for (const { report } of nodes) if (report) remember(report);
  const shown = nodes.map((node) => {
    const row = rows.get(node.id) ?? newRow(node.id);
    row.className = node.condition;
    describe(node, leader).forEach((content, index) => fill(row.cells[index], ...[content].flat()));
    return row;
  });
  const old = $("members").children;
  if (old.length !== shown.length || shown.some((row, index) => row !== old[index])) $("members").replaceChildren(...shown);
}

/** @param {NodeId} id */
function newRow(id) {
  const row = make("tr", {});
  for (const head of COLUMNS) row.insertCell().dataset.head = head;
  const button = make("button", { type: "button", ariaLabel: `Change node ${id}` }, "Change…");
  Object.assign(button.dataset, { action: "member", member: id });
  row.lastChild?.appendChild(button);
  rows.set(id, row);
  return row;
}

/**
 * The contents of a node's cells.
 * @param {NodeView} node
 * @param {Report | undefined} leader
 */
function describe({ id, url, address, version, report, condition, fault }, leader) {
  const progress = leader?.members.find((member) => member.id === id)?.progress;
  const role = roleOf(id, leader ?? report, leader?.id === id);
  return [
    linkToNode(url, String(id)),
    role ? [make("span", { className: role === "leader" ? "role leader" : "role" }, role), ...priorityOf(id, leader ?? report)] : [],
    [make("strong", { className: "condition" }, condition), ...(fault ? [" ", make("small", {}, fault)] : [])],
    address,
    version ?? [],
    leader && progress ? Math.max(0, leader.last - progress.matched).toLocaleString() : [],
    report?.applied.toLocaleString() ?? [],
    (leader && condition !== "down" && p99(leader.id, (latencies) => latencies.round_trips[id])) || [],
    (report && p99(id, (latencies) => latencies.log_sync)) || [],
    report?.disk_free == null ? [] : bytes(report.disk_free),
  ];
}

/**
 * @param {NodeId} id
 * @param {Report | null} report The report that has the membership.
 * @param {boolean} leads
 */
function roleOf(id, report, leads) {
  if (!report) return "";
  const member = report.members.find((member) => member.id === id);
  if (!member) return "not a member";
  if (leads) return "leader";
  if (!member.voter) return "learner";
  return member.progress?.vote_counts === false ? "no vote yet" : "voter";
}

/**
 * The mark of a voter that does not have the default priority. A drain lasts until it is undone, also through a restart.
 * @param {NodeId} id
 * @param {Report | null} report The report that has the membership.
 */
function priorityOf(id, report) {
  const member = report?.members.find((member) => member.id === id);
  if (!member?.voter || member.priority === PRIORITY_DEFAULT) return [];
  return [" ", member.priority ? make("small", {}, `priority ${member.priority}`) : make("small", { className: "drained" }, "drained")];
}

/** @param {number[]} counts */
const sum = (counts) => counts.reduce((total, count) => total + count, 0);

/** @param {Report} report */
function remember({ id, latencies }) {
  const past = measured.get(id) ?? [];
  // A node that has restarted counts from zero.
  const hasRestarted = sum(past.at(-1)?.log_sync.counts ?? []) > sum(latencies.log_sync.counts);
  measured.set(id, [...(hasRestarted ? [] : past), latencies].slice(-RECENT));
}

/**
 * The time that 99 of 100 recent durations did not exceed, in words. The buckets double from 64 microseconds on.
 * @param {NodeId} node
 * @param {(latencies: Latencies) => Histogram | undefined} pick
 */
function p99(node, pick) {
  const past = (measured.get(node) ?? []).map(pick);
  const counts = past.at(-1)?.counts.map((count, index) => count - (past[0]?.counts[index] ?? 0)) ?? [];
  const all = sum(counts);
  if (!all) return "";
  const bucket = counts.findIndex((_, index) => sum(counts.slice(0, index + 1)) >= all * 0.99);
  const end = (64 * 2 ** bucket) / 1000;
  return bucket === counts.length - 1 ? `> ${duration(end / 2)}` : duration(Math.max(1, Math.round(end)));
}
