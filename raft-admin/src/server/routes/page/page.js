// The web UI of a cluster: polls the node that serves it, and shows the responses.

/** @import { Cluster, History } from "./ui/types.js" */
import { act, askForMissingToken, follow, offerOf } from "./ui/actions.js";
import { GROUP, explain, headlineOf, idOf, needsToken, poll, sleep, token } from "./ui/api.js";
import { showCharts } from "./ui/charts.js";
import { $, fill, make, offerOthers, timeOfDay } from "./ui/dom.js";
import { showEvents } from "./ui/events.js";
import { showMembers } from "./ui/members.js";
import { message, nameOf, sentence, shownState } from "./ui/message.js";
import { refreshAdvice } from "./ui/result.js";

/** In milliseconds. */
const [POLL_EVERY, CHARTS_EVERY] = [1000, 5000];

/**
 * The last response, and its time.
 * @type {{cluster: Cluster, at: number, name: string} | undefined}
 */
let last;

if (GROUP) {
  $("hosted").hidden = false;
  fill($("group"), `Group ${GROUP}`);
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
  if (GROUP) fill($("group"), "Group ", make("bdi", { title: GROUP }, nameOfGroup(GROUP)));
  $("placement").hidden = !cluster.group;
  fill($("placement"), ...(cluster.group ? message(sentence(cluster.group.message)) : []));
  showHealth(shownState(health), health.summary, health.troubles);
  fill($("progress"), report ? `Term ${report.term} · entry ${report.committed.toLocaleString()} is committed` : "");
  $("elsewhere").hidden = true;
  showMembers(nodes, leader);
  showEvents(nodes);
  follow(cluster);
  for (const action of ["found", "add", "abort", "restore"]) $(action).hidden = !offerOf(action, null);
  $("change").hidden = !report?.changing_to;
  fill($("goal"), report?.changing_to ? `The membership is changing to ${report.changing_to}.` : "");
  $("token").hidden = !token.get();
}

/** @param {string} id */
const nameOfGroup = (id) => last?.cluster.group?.label || nameOf(id);

/**
 * @param {string} state
 * @param {string} summary
 * @param {string[]} troubles
 */
function showHealth(state, summary, troubles) {
  document.title = [...(GROUP ? [nameOfGroup(GROUP)] : []), last?.name ?? "Raft cluster", state].join(" · ");
  document.body.dataset.state = state;
  fill($("health"), summary);
  fill($("troubles"), ...troubles.map((trouble) => make("li", {}, ...message(trouble))));
}

/**
 * Says that this node has failed, which tells nothing about the group, and links to the other nodes.
 * @param {unknown} failure
 */
function showFailure(failure) {
  showHealth("unknown", headlineOf(failure, "node"), explain(failure));
  follow(undefined);
  if (!last) return;
  fill($("progress"), `The data below is from ${timeOfDay(last.at)}.`);
  offerOthers(last.cluster.nodes, "node");
}

async function pollCluster() {
  for (;;) {
    refreshAdvice();
    try {
      const isFirst = !last;
      show(await poll("cluster"));
      if (isFirst && !GROUP) pollHistory();
    } catch (failure) {
      showFailure(failure);
      if (needsToken(failure)) await askForMissingToken("node");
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
  if (action) act(action, idOf(member));
});
$("filter").addEventListener("change", () => showEvents(last?.cluster.nodes ?? []));
pollCluster();
