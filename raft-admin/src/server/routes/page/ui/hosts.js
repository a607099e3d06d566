// The web UI of a cluster of hosts: polls the host that serves it, and shows the responses.

/** @import { Directory, Hosts, HostView, NodeId } from "./types.js" */
import { askForMissingToken, askForToken, tellFailure } from "./actions.js";
import { call, explain, headlineOf, idOf, needsToken, poll, sleep, token } from "./api.js";
import { ask } from "./dialog.js";
import { $, actionButton, bar, bytes, counted, fill, fillTable, linkToNode, make, offerOthers, timeOfDay } from "./dom.js";
import { showEvents } from "./events.js";
import { offerHosts, refreshGroups, select } from "./groups.js";
import { condition, message, shownState } from "./message.js";
import { headline, refreshMoves, showPlacement } from "./placement.js";
import { refreshAdvice, tell, tellDrained, tellProgress, wordsOf } from "./result.js";
import { refreshUsage, storedBytes } from "./usage.js";

/** In milliseconds. A search may look at every group of a host. */
const POLL_EVERY = 2000;
const USAGE_EVERY = 5000;
const COLUMNS = ["Host", "Zone", "State", "Can lose", "Replicas", "Leaders", "Problems", "Stored", "Disk free", "Version", ""];
/** The faults of a member that lacks entries. */
const LAGS = ["silent", "probing", "behind"];

/** @type {HostView[]} */
let hosts = [];
/** The time of the last response, or zero. */
let answeredAt = 0;

/** @param {Hosts} all */
function show(all) {
  hosts = all.hosts;
  answeredAt = Date.now();
  $("elsewhere").hidden = true;
  const reports = hosts.flatMap((host) => host.report ?? []);
  fill($("cluster"), reports[0]?.cluster_name ?? `Cluster ${reports[0]?.cluster.slice(0, 8)}`);
  showHealth(shownState(all.health), headline(all.health), all.health.troubles);
  showPlacement(all);
  const most = Math.max(1, ...reports.map((report) => report.groups.leader));
  fillTable($("hosts"), COLUMNS, hosts.map((host) => describe(host, most, all.directory)));
  showEvents(reports, "host");
  $("token").hidden = !token.get();
}

/**
 * @param {string} state
 * @param {string} summary
 * @param {string[]} troubles
 */
function showHealth(state, summary, troubles) {
  document.title = `${$("cluster").textContent} · ${state}`;
  document.body.dataset.state = state;
  fill($("health"), summary);
  fill($("troubles"), ...troubles.map((trouble) => make("li", {}, ...message(trouble))));
}

/**
 * Says that this host has failed, which tells nothing about the cluster, and links to the other hosts.
 * @param {unknown} failure
 */
function showFailure(failure) {
  showHealth("unknown", headlineOf(failure, "host"), explain(failure));
  if (answeredAt) fill($("progress"), `The data below is from ${timeOfDay(answeredAt)}.`);
  offerOthers(hosts, "host");
}

/**
 * Links to the groups in which a host is behind, if there are any. Their leaders count them, so a host that is down has them too.
 * @param {NodeId} id
 */
function lag(id) {
  const faults = hosts.flatMap(({ report }) => report?.verdict?.faults ?? []);
  const count = faults.filter(({ member, fault }) => member === id && LAGS.includes(fault)).reduce((sum, { groups }) => sum + groups, 0);
  return count ? [make("div", {}, actionButton(`behind in ${counted(count, "group")}`, { action: "list", host: String(id), state: "behind" }, "link"))] : [];
}

/** @param {Node[]} problems */
const cellOf = (problems) => (problems.length ? make("div", { className: "problems" }, ...problems) : "");

/**
 * @param {HostView} view
 * @param {number} most The largest number of leaders on a host.
 * @param {Directory | null} directory
 */
function describe({ id, url, report }, most, directory) {
  const host = String(id);
  const record = directory?.hosts.find((one) => one.id === id);
  const share = directory?.shares.find((one) => one.id === id);
  const zone = record?.zone ? make("bdi", {}, record.zone) : "";
  const stage = record?.state === "active" ? undefined : record?.state;
  const target = share && share.target !== share.replicas ? ` → ${share.target.toLocaleString()}` : "";
  if (!report) {
    const replicas = share ? share.replicas.toLocaleString() + target : "";
    return { className: "down", cells: [linkToNode(url, host), zone, condition("does not answer", stage), "", replicas, "", cellOf(lag(id))] };
  }
  const { starting, leader, follower, leaderless, stopped, deleting } = report.groups;
  const { verdict } = report;
  /** @type {(text: string, state: string) => Node} */
  const listed = (text, state) => actionButton(text, { action: "list", host, state }, "link");
  /** @type {(count: number, word: string, state: string) => Node[]} */
  const problem = (count, word, state) => (count ? [make("div", {}, listed(`${count.toLocaleString()} ${word}`, state))] : []);
  const problems = [...problem(leaderless, "leaderless", "state=leaderless"), ...lag(id), ...problem(stopped, "stopped", "state=stopped")];
  const down = report.peers.filter((peer) => peer.link === "down").map((peer) => peer.id);
  const notes = [stage, verdict?.unready, down.length && `no link to host ${down.join(", ")}`];
  const stored = storedBytes.get(id);
  return {
    className: verdict?.unready || verdict?.findings.unready || leaderless || stopped ? "faulty" : "up",
    cells: [
      linkToNode(url, host),
      zone,
      condition(verdict?.unready ? "unready" : report.is_draining ? "drained" : "up", notes.filter(Boolean).join("; ")),
      verdict?.tolerance === 0 ? listed("0", "finding=no_tolerance") : String(verdict?.tolerance ?? ""),
      (starting + leader + follower + leaderless + stopped + deleting).toLocaleString() + target,
      bar(leader, most, leader.toLocaleString()),
      cellOf(problems),
      stored ? bytes(stored) : "",
      report.disk_free === null ? "" : make("span", { className: report.disk_is_full ? "unavailable" : "" }, bytes(report.disk_free)),
      report.version,
      report.is_draining ? actionButton("Resume", { action: "resume", host }) : actionButton("Drain…", { action: "drain", host }),
    ],
  };
}

/**
 * Each returns the text of its result, if it has one.
 * @type {Record<string, (data: DOMStringMap) => Promise<string | void>>}
 */
const actions = {
  list: select,
  token: () => askForToken("Use a different token"),
  async drain({ host = "" }) {
    if (!(await ask(`Transfer all leaderships away from host ${host}?`, { confirm: "Drain" }))) return;
    tellProgress("Transferring the leaderships…");
    await tellDrained(wordsOf(await call(`drain?node=${host}`, {})), idOf(host));
  },
  resume: async ({ host }) => wordsOf(await call(`resume?node=${host}`, {})),
  async rebalance() {
    tellProgress("Transferring the leaderships…");
    return wordsOf(await call("hosts/rebalance", {}));
  },
};

async function pollHosts() {
  /** @type {NodeId | undefined} */
  let own;
  for (;;) {
    refreshAdvice();
    try {
      own ??= /** @type {NodeId} */ ((await poll("host")).id);
      /** @type {Hosts} */
      const all = await poll("hosts");
      const isFirst = !answeredAt;
      show(all);
      if (isFirst) pollUsage();
      offerHosts(hosts, own);
      await Promise.all([refreshGroups(), refreshMoves(all.directory?.moves ?? 0)]);
    } catch (failure) {
      showFailure(failure);
      if (needsToken(failure)) await askForMissingToken("host");
    }
    await sleep(POLL_EVERY);
  }
}

async function pollUsage() {
  for (;;) {
    await refreshUsage(hosts.flatMap(({ id, report }) => (report ? id : [])));
    await sleep(USAGE_EVERY);
  }
}

document.addEventListener("click", async (event) => {
  const data = /** @type {HTMLElement} */ (event.target).closest("button")?.dataset;
  if (!data?.action) return;
  try {
    const done = await actions[data.action](data);
    if (done) tell(done);
  } catch (failure) {
    await tellFailure(failure);
  }
});
$("filter").addEventListener("change", () => showEvents(hosts.flatMap((host) => host.report ?? []), "host"));
fill($("zone"), `Times in ${new Intl.DateTimeFormat().resolvedOptions().timeZone}, by the clock of each host`);
pollHosts();
