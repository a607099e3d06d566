// The list of events.

/** @import { NodeEvent, NodeId, NodeView } from "./types.js" */
import { $, fill, make, timeOfDay } from "./dom.js";
import { message } from "./message.js";

const FAULTS = /(full|lost|loss|superseded|failed|panicked|unreadable|unreachable|silent|obstructed|stopped|leaderless|not_sent|invalid|duplicate|differ|healed|faulty)/;
/** These events repeat while all is well. Without a filter, only the latest of each kind is listed. */
const ROUTINE = ["backup_written", "snapshot_taken"];

/** @param {NodeEvent} event */
const isFault = ({ kind, link }) => FAULTS.test(kind) || link === "down";

/** @type {Record<string, ((event: NodeEvent) => boolean) | undefined>} */
const FILTERS = {
  leader: ({ kind }) => /^leader/.test(kind),
  member: ({ kind }) => /^(member|removed|rebuil)/.test(kind),
  backup: ({ kind }) => /^(backup|snapshot)/.test(kind),
  fault: isFault,
};
/** Reports that are closer than this many milliseconds are about the same event. */
const SAME_WITHIN = 5000;
/** These events name an entry of the log. A node that restarts or catches up reports them again, long after the fact. */
const OF_AN_ENTRY = ["membership_changed", "backup_restored"];
/** The texts of these events do not say what has happened. */
const NEEDS_KIND = /^(snapshot|backup|settings|rebuilding|invalid|tls)/;
const LINES_MAX = 200;

/**
 * Gives the reports of one event a single line, with the time of the first. The latest line comes first.
 * @param {NodeEvent[]} events
 */
function merged(events) {
  /** @type {(NodeEvent & {nodes: Set<NodeId>})[]} */
  const lines = [];
  for (const event of events.sort((a, b) => a.at - b.at)) {
    const same = lines.findLast((line) => line.text === event.text && line.kind === event.kind);
    const isSame = same && (OF_AN_ENTRY.includes(event.kind) || (event.at - same.at < SAME_WITHIN && !same.nodes.has(event.node)));
    if (isSame) same.nodes.add(event.node);
    else lines.push({ ...event, nodes: new Set([event.node]) });
  }
  return lines.reverse();
}

/**
 * Keeps the first line of each routine kind, so that those do not bury an outage.
 * @param {ReturnType<typeof merged>} lines
 */
function withoutRepeats(lines) {
  const latest = ROUTINE.map((kind) => lines.find((line) => line.kind === kind));
  return lines.filter((line) => !ROUTINE.includes(line.kind) || latest.includes(line));
}

/**
 * The date and the time in the browser's time zone. The tooltip has UTC.
 * @param {number} at
 */
function time(at) {
  const date = new Date(at);
  const day = [date.getFullYear(), date.getMonth() + 1, date.getDate()].map((part) => String(part).padStart(2, "0")).join("-");
  return make("time", { dateTime: date.toJSON(), title: date.toJSON() }, `${day} ${timeOfDay(at)}`);
}

$("zone").textContent = `Times in ${new Intl.DateTimeFormat().resolvedOptions().timeZone}, by the clock of the node that serves this page`;

/**
 * @param {Pick<NodeView, "events" | "clock_ahead">[]} nodes
 * @param {string} noun
 */
export function showEvents(nodes, noun = "node") {
  const wanted = FILTERS[/** @type {HTMLInputElement} */ ($("filter").querySelector(":checked")).value];
  // With one clock for all, a cause comes before its effect, and reports of one event share a line.
  const all = nodes.flatMap(({ events, clock_ahead = 0 }) => events.map((event) => ({ ...event, at: event.at - clock_ahead })));
  const lines = wanted ? merged(all.filter(wanted)) : withoutRepeats(merged(all));
  const items = lines.slice(0, LINES_MAX).map((line) =>
    make(
      "li",
      { className: isFault(line) ? "fault" : "" },
      time(line.at),
      make("span", { className: "node" }, `${noun} ${[...line.nodes].sort((a, b) => Number(BigInt(a) - BigInt(b))).join(", ")}`),
      make("span", { className: "text" }, ...message(NEEDS_KIND.test(line.kind) ? `${line.kind.replaceAll("_", " ")}: ${line.text}` : line.text)),
    ),
  );
  fill($("events"), ...items);
}
