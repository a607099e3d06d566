// The charts of throughput and commit latency.

/** @import { History, NodeId, Sample } from "./types.js" */
import { $, compact, duration, fill, timeOfDay } from "./dom.js";

/** @typedef {"entries_per_second" | "commit_p50" | "commit_p99"} Measure */
/** @typedef {{name: Measure, points: [at: number, value: number][]}} Series */
/** @typedef {{from: number, to: number, interval: number}} Period */

const MINUTE = 60_000;
/** The time axis grows with the history, between these lengths. */
const [SPAN_MIN, SPAN_MAX] = [2 * MINUTE, 30 * MINUTE];
/** In pixels. */
const [HEIGHT, TOP, RIGHT, BOTTOM, LEFT] = [150, 10, 18, 22, 58];

/**
 * The last history of each node. Only a leader measures commits, so that of a failed leader is kept.
 * @type {Map<NodeId, History>}
 */
const histories = new Map();
/** @type {History | undefined} */
let own;

/**
 * @param {History} history The history of the node that serves the web UI.
 * @param {[id: NodeId, history: History][]} all Those of all nodes that have answered.
 */
export function showCharts(history, all) {
  own = history;
  for (const [id, one] of all) histories.set(id, one);
  draw();
}

addEventListener("resize", draw);

function draw() {
  if (!own) return;
  const all = [...histories.values()].flatMap((history) => history.samples).sort((a, b) => a.at - b.at);
  const span = Math.min(SPAN_MAX, Math.max(SPAN_MIN, own.now - (all[0]?.at ?? own.now)));
  const period = { from: own.now - span, to: own.now, interval: own.interval };
  const rate = series("entries_per_second", own.samples, period);
  const latencies = [series("commit_p99", all, period), series("commit_p50", all, period)];
  chart($("throughput"), [rate], period, compact);
  chart($("latency"), latencies, period, duration);
  for (const { name, points } of [rate, ...latencies]) {
    const last = points.findLast(([at]) => period.to - at < 2 * period.interval);
    fill($(name), last ? (name === rate.name ? compact : duration)(last[1]) : "–");
  }
}

/**
 * @param {Measure} name
 * @param {Sample[]} samples
 * @param {Period} period
 * @returns {Series}
 */
function series(name, samples, { from, to }) {
  // The clock of a different node may be ahead.
  return { name, points: samples.flatMap(({ at, [name]: value }) => (value === null || at < from ? [] : [[Math.min(at, to), value]])) };
}

/**
 * Draws in pixels, so that the labels have the same size on every screen.
 * @param {HTMLElement} place
 * @param {Series[]} lines
 * @param {Period} period
 * @param {(value: number) => string} format
 */
function chart(place, lines, { from, to, interval }, format) {
  const width = place.clientWidth;
  const most = Math.max(0, ...lines.flatMap(({ points }) => points.map(([, value]) => value))) || 1;
  const unit = 10 ** Math.floor(Math.log10(most / 4));
  const step = unit * ([1, 2, 5].find((factor) => factor * unit * 4 >= most) ?? 10);
  const steps = Math.ceil(most / step);
  /** @param {number} at */
  const x = (at) => Math.round(LEFT + ((at - from) / (to - from)) * (width - LEFT - RIGHT));
  /** @param {number} value */
  const y = (value) => Math.round(HEIGHT - BOTTOM - (value / (steps * step)) * (HEIGHT - BOTTOM - TOP));

  const parts = [];
  for (let line = 0; line <= steps; line++) {
    parts.push(svg("path", { class: "grid", d: `M${LEFT},${y(line * step)}H${width - RIGHT}` }));
    parts.push(svg("text", { class: "y", x: LEFT - 6, y: y(line * step) + 4 }, format(line * step)));
  }
  const tick = MINUTE * ([1, 2, 5].find((minutes) => x(from + minutes * MINUTE) - LEFT >= 60) ?? 10);
  for (let at = Math.ceil(from / tick) * tick; at <= to; at += tick) {
    parts.push(svg("path", { class: "grid", d: `M${x(at)},${TOP}V${HEIGHT - BOTTOM + 4}` }));
    parts.push(svg("text", { class: "x", x: x(at), y: HEIGHT - 4 }, timeOfDay(at).slice(0, 5)));
  }
  for (const { name, points } of lines) {
    // A line has a gap where nothing was measured. `h0` makes a lone point visible.
    const moves = points.map(([at, value], index) =>
      index > 0 && at - points[index - 1][0] < 1.9 * interval ? `L${x(at)},${y(value)}` : `M${x(at)},${y(value)}h0`,
    );
    parts.push(svg("path", { class: `line ${name}`, d: moves.join("") }));
  }
  fill(place, svg("svg", { width, height: HEIGHT }, ...parts));
}

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {(Node | string)[]} children
 */
function svg(tag, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}
