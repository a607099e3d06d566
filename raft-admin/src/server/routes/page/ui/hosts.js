// The web UI of a cluster of hosts: polls the host that serves it, and shows the responses.

/** @import { Hosts, HostView } from "./types.js" */
import { askForToken } from "./actions.js";
import { Problem, call, messageOf, poll, sleep, token } from "./api.js";
import { ask, tell } from "./dialog.js";
import { $, fill, fillTable, linkToNode, make } from "./dom.js";
import { showEvents } from "./events.js";
import { offerHosts, refreshGroups, select } from "./groups.js";

/** In milliseconds. A search may look at every group of a host. */
const POLL_EVERY = 2000;
const COLUMNS = ["Host", "State", "Can lose", "Replicas", "Leaders", "Leaderless", "Behind", "Stopped", "Link down to", "Version", ""];

/** @type {HostView[]} */
let hosts = [];

/** @param {Hosts} all */
function show(all) {
  hosts = all.hosts;
  const reports = hosts.flatMap((host) => host.report ?? []);
  fill($("cluster"), reports[0]?.cluster_name ?? `Cluster ${reports[0]?.cluster.slice(0, 8)}`);
  showHealth(all.health.state, all.health.summary, all.health.troubles);
  const most = Math.max(1, ...reports.map((report) => report.groups.leader));
  fillTable($("hosts"), COLUMNS, hosts.map((host) => describe(host, most)));
  showEvents(reports);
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
  fill($("troubles"), ...troubles.map((trouble) => make("li", {}, trouble)));
}

/**
 * @param {string} text
 * @param {DOMStringMap} data
 */
function button(text, data) {
  const made = make("button", { type: "button" }, text);
  Object.assign(made.dataset, data);
  return made;
}

/**
 * @param {HostView} view
 * @param {number} most The largest number of leaders on a host.
 */
function describe({ id, url, report }, most) {
  const host = String(id);
  /** @param {string} text */
  const condition = (text) => make("span", { className: "condition" }, text);
  if (!report) return { className: "down", cells: [linkToNode(url, host), condition("does not answer")] };
  const { starting, leader, follower, leaderless, stopped, deleting, behind } = report.groups;
  /** @type {(count: number, state: string) => Node | string} */
  const listed = (count, state) => (count ? button(count.toLocaleString(), { action: "list", host, state }) : "0");
  const down = report.peers.filter((peer) => peer.link === "down").map((peer) => peer.id);
  const { verdict } = report;
  return {
    className: verdict?.unready || verdict?.findings.unready || leaderless || stopped ? "faulty" : "up",
    cells: [
      linkToNode(url, host),
      condition(verdict?.unready ? "unready" : report.is_draining ? "drained" : "up"),
      verdict?.tolerance === 0 ? button("0", { action: "list", host, state: "finding=no_tolerance" }) : String(verdict?.tolerance ?? ""),
      (starting + leader + follower + leaderless + stopped + deleting).toLocaleString(),
      make("span", {}, make("meter", { max: most, value: leader, ariaHidden: "true" }), ` ${leader.toLocaleString()}`),
      listed(leaderless, "state=leaderless"),
      listed(behind, "behind"),
      listed(stopped, "state=stopped"),
      down.length ? `host ${down.join(", ")}` : "",
      report.version,
      report.is_draining ? button("Resume", { action: "resume", host }) : button("Drain…", { action: "drain", host }),
    ],
  };
}

/**
 * Each returns the text of its result, if it has one.
 * @type {Record<string, (data: DOMStringMap) => Promise<string | void>>}
 */
const actions = {
  list: ({ host = "", state = "" }) => select(host, state),
  token: () => askForToken("Use a different token"),
  async drain({ host }) {
    if (!(await ask(`Transfer all leaderships away from host ${host}?`, { confirm: "Drain" }))) return;
    tell("Transferring the leaderships…");
    const { leading } = await call(`drain?node=${host}`, {});
    return `Host ${host} is drained${leading ? `, but no other voter was ready in ${leading} of its groups` : ""}.`;
  },
  async resume({ host }) {
    await call(`resume?node=${host}`, {});
    return `Host ${host} may lead again. Rebalance to give it leaderships.`;
  },
  async rebalance() {
    tell("Transferring the leaderships…");
    const each = await Promise.all(hosts.filter((host) => host.report).map(({ id }) => call(`rebalance?node=${id}`, {})));
    return `Leadership transfers: ${each.reduce((sum, { transfers }) => sum + transfers, 0)}.`;
  },
};

async function pollHosts() {
  /** @type {number | undefined} */
  let own;
  for (;;) {
    try {
      own ??= Number((await poll("host")).id);
      show(await poll("hosts"));
      offerHosts(hosts, own);
      await refreshGroups();
    } catch (failure) {
      if (failure instanceof Problem && failure.status === 401) await askForToken(`This host asks for a token, or for a certificate: ${failure.message}`);
      else showHealth("unknown", failure instanceof Problem ? "This host rejects the request" : "This host does not answer", [messageOf(failure)]);
    }
    await sleep(POLL_EVERY);
  }
}

document.addEventListener("click", async (event) => {
  const data = /** @type {HTMLElement} */ (event.target).dataset;
  if (!data.action) return;
  try {
    const done = await actions[data.action](data);
    if (done) tell(done);
  } catch (failure) {
    tell(messageOf(failure), true);
  }
});
$("filter").addEventListener("change", () => showEvents(hosts.flatMap((host) => host.report ?? [])));
fill($("zone"), `Times in ${new Intl.DateTimeFormat().resolvedOptions().timeZone}, by the clock of each host`);
pollHosts();
