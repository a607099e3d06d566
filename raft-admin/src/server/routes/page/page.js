// The web UI of a cluster: polls the node that serves it, and shows the responses.

/** @import { Cluster, History } from "./ui/types.js" */
import { act, askForMissingToken, follow } from "./ui/actions.js";
import { Problem, explain, idOf, needsToken, poll, sleep, token } from "./ui/api.js";
import { showCharts } from "./ui/charts.js";
import { $, fill, make, offerOthers, timeOfDay } from "./ui/dom.js";
import { showEvents } from "./ui/events.js";
import { showMembers } from "./ui/members.js";
import { message, nameOf, shownState } from "./ui/message.js";

/** In milliseconds. */
const [POLL_EVERY, CHARTS_EVERY] = [1000, 5000];

/**
 * The last response, and its time.
 * @type {{cluster: Cluster, at: number, name: string} | undefined}
 */
let last;

/** The id of the group, if a host serves this page. */
const hosted = /\/groups\/(\d+)\/page$/.exec(location.pathname)?.[1];
if (hosted) {
  $("hosted").hidden = false;
  fill($("group"), `Group ${hosted}`);
  // A host keeps no history and no events for each group.
  $("charts").hidden = $("past").hidden = true;
}

/** @param {Cluster} cluster */
function show(cluster) {
  const { health, nodes } = cluster;
  const reports = nodes.flatMap((node) => node.report ?? []);
  const leader = reports.find((report) => report.id === cluster.leader);
  const report = leader ?? reports.at(0);
  const name = cluster.cluster_name ?? (report ? `Cluster ${report.cluster.slice(0, 8)}` : (last?.name ?? "Raft cluster"));
  last = { cluster, at: Date.now(), name };
  fill($("cluster"), name);
  if (hosted) fill($("group"), "Group ", make("bdi", { title: hosted }, nameOf(hosted)));
  showHealth(shownState(health), health.summary, health.troubles);
  fill($("progress"), report ? `Term ${report.term} · entry ${report.committed.toLocaleString()} is committed` : "");
  $("elsewhere").hidden = true;
  showMembers(nodes, leader);
  showEvents(nodes);
  follow(cluster);
  // A group of one node does not bootstrap itself. Nodes that wait to be added know no members.
  const members = reports.map((report) => report.members.length).filter(Boolean);
  $("found").hidden = Boolean(leader) || members.length !== 1 || members[0] !== 1;
  $("change").hidden = !report?.changing_to;
  fill($("goal"), report?.changing_to ? `The membership is changing to ${report.changing_to}.` : "");
  $("token").hidden = !token.get();
}

/**
 * @param {string} state
 * @param {string} summary
 * @param {string[]} troubles
 */
function showHealth(state, summary, troubles) {
  document.title = `${last?.name ?? "Raft cluster"} · ${state}`;
  document.body.dataset.state = state;
  fill($("health"), summary);
  fill($("troubles"), ...troubles.map((trouble) => make("li", {}, ...message(trouble))));
}

/**
 * Says that this node has failed, which tells nothing about the group, and links to the other nodes.
 * @param {unknown} failure
 */
function showFailure(failure) {
  showHealth("unknown", failure instanceof Problem ? "This node rejects the request" : "This node does not answer", explain(failure));
  if (!last) return;
  fill($("progress"), `The data below is from ${timeOfDay(last.at)}.`);
  offerOthers(last.cluster.nodes, "node");
}

async function pollCluster() {
  for (;;) {
    try {
      const isFirst = !last;
      show(await poll("cluster"));
      if (isFirst && !hosted) pollHistory();
    } catch (failure) {
      if (needsToken(failure)) await askForMissingToken("node");
      else showFailure(failure);
    }
    await sleep(POLL_EVERY);
  }
}

async function pollHistory() {
  for (;;) {
    // The header reports failures.
    /** @type {(query: string) => Promise<History | null>} */
    const ask = (query) => poll(`history${query}`).catch(() => null);
    const members = (last?.cluster.nodes ?? []).filter((node) => node.report?.members.length);
    const [own, ...all] = await Promise.all([ask(""), ...members.map(({ id }) => ask(`?node=${id}`))]);
    if (own) showCharts(own, all.flatMap((history, index) => (history ? [[members[index].id, history]] : [])));
    await sleep(CHARTS_EVERY);
  }
}

document.addEventListener("click", (event) => {
  const { action, member = "" } = /** @type {HTMLElement} */ (event.target).dataset;
  // The link stores a large backup piece by piece, but cannot send a token. Only a client certificate does without one.
  if (!action || (action === "backup" && !token.get() && location.protocol === "https:")) return;
  event.preventDefault();
  act(action, idOf(member));
});
$("filter").addEventListener("change", () => showEvents(last?.cluster.nodes ?? []));
pollCluster();
