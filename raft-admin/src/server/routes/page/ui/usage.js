// The charts of a cluster of hosts, and its largest and busiest groups. Each host measures the groups that it leads.

/** @import { GroupUsage, History, NodeId, Sample, Usage } from "./types.js" */
import { poll } from "./api.js";
import { showCharts } from "./charts.js";
import { $, bar, bytes, compact, fill, fillTable } from "./dom.js";
import { searchButton } from "./groups.js";

const GROUPS_SHOWN = 5;

/**
 * The last history of each host, and the time at which it arrived. That of a failed host is kept.
 * @type {Map<NodeId, {history: History, received: number}>}
 */
const histories = new Map();
/**
 * The size of each host's files, in bytes.
 * @type {Map<NodeId, number | null>}
 */
export const storedBytes = new Map();

/** @param {NodeId[]} hosts Those that answer. */
export async function refreshUsage(hosts) {
  await Promise.all([refreshCharts(hosts), refreshRankings(hosts)]);
}

/**
 * The header reports failures.
 * @param {string} path
 * @param {NodeId} host
 */
const ask = (path, host) => poll(`${path}?node=${host}`).catch(() => null);

/** @param {NodeId[]} hosts */
async function refreshCharts(hosts) {
  const each = hosts.map(async (host) => {
    const history = await ask("history", host);
    if (history) histories.set(host, { history, received: Date.now() });
  });
  await Promise.all(each);
  if (histories.size === 0) return;
  const total = combine([...histories.values()], Date.now());
  showCharts(total, [[0, total]]);
}

/**
 * Adds up the rates, and takes the latencies of the slowest host. Samples are matched by their age, so the hosts' clocks
 * need not agree.
 * @param {{history: History, received: number}[]} all
 * @param {number} now
 * @returns {History}
 */
export function combine(all, now) {
  const { interval } = all[0].history;
  /** @type {(one: number | null, other: number | null) => number | null} */
  const slower = (one, other) => (one === null || other === null ? (one ?? other) : Math.max(one, other));
  /** @type {Map<number, Sample>} */
  const sums = new Map();
  for (const { history, received } of all) {
    const missed = Math.round((now - received) / interval);
    history.samples.forEach((sample, index) => {
      const at = now - (missed + history.samples.length - 1 - index) * interval;
      const sum = sums.get(at);
      sums.set(at, {
        at,
        entries_per_second: (sum?.entries_per_second ?? 0) + (sample.entries_per_second ?? 0),
        commit_p50: slower(sum?.commit_p50 ?? null, sample.commit_p50),
        commit_p99: slower(sum?.commit_p99 ?? null, sample.commit_p99),
      });
    });
  }
  return { now, interval, samples: [...sums.values()].sort((a, b) => a.at - b.at) };
}

/** @param {NodeId[]} hosts */
async function refreshRankings(hosts) {
  /** @type {Usage[]} */
  const all = (await Promise.all(hosts.map((host) => ask("usage", host)))).filter(Boolean);
  for (const { node, stored_bytes } of all) storedBytes.set(node, stored_bytes);
  const largest = all.flatMap((usage) => usage.largest);
  const busiest = all.flatMap((usage) => usage.busiest);
  fillTable($("largest"), ["Group", "Leader", "Size"], ranked(largest, "size_bytes", bytes));
  fillTable($("busiest"), ["Group", "Leader", "Entries per second"], ranked(busiest, "entries_per_second", compact));
  fill($("idle"), all.length && !busiest.length ? "All groups are idle" : "");
}

/**
 * @param {GroupUsage[]} groups
 * @param {"size_bytes" | "entries_per_second"} measure
 * @param {(value: number) => string} format
 */
function ranked(groups, measure, format) {
  // After a change of its leader, two hosts may list a group.
  const distinct = [...new Map(groups.map((group) => [group.id, group])).values()];
  const first = distinct.sort((a, b) => b[measure] - a[measure]).slice(0, GROUPS_SHOWN);
  return first.map((group) => ({
    className: "",
    cells: [searchButton(group.id, group.label), String(group.leader), bar(group[measure], first[0][measure], format(group[measure]))],
  }));
}
