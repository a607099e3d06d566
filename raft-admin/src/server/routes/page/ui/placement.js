// The headline of a cluster of hosts, its counts of groups, its zones, and its moves.

/** @import { Directory, HostReport, Hosts, MoveList, Zone } from "./types.js" */
import { messageOf, poll } from "./api.js";
import { $, age, counted, fill, fillTable, make, namedHosts } from "./dom.js";
import { searchButton } from "./groups.js";
import { condition, shownState } from "./message.js";

const MOVES_SHOWN = 10;

/**
 * The first problem without its details, which is the cause of the others, any further zone that is down, and then the verdict.
 * @param {Hosts["health"]} health
 */
export function headline(health) {
  const first = health.troubles.slice(0, 1).map((trouble) => trouble.replace(/^warning: /, "").split(/: | \(|, (?:such as|because|so|with) /)[0]);
  // A host of 0.1.8 lacks the field.
  const zones = health.down_zones ?? [];
  const cause = [...new Set([...first, ...zones.map((zone) => `zone ${zone} is down`)])].join(", ");
  return cause ? `${cause} · ${verdict(health)}` : verdict(health);
}

/** @param {Hosts["health"]} health */
function verdict(health) {
  const { state, summary, tolerance, can_lose_zone, unavailable_groups } = health;
  if (state === "unavailable") return `${summary.split(":")[0]}${unavailable_groups ? `: ${counted(unavailable_groups, "group")}` : ""}`;
  const word = state === "healthy" ? shownState(health) : "works";
  if (tolerance === null) return word;
  if (tolerance === 0) return `${word}, cannot lose another host`;
  const hosts = `${word}, can lose ${counted(tolerance, "more host")}`;
  if (can_lose_zone === null) return hosts;
  return can_lose_zone ? `${hosts} or any zone` : `${hosts}, but not every zone`;
}

/** @param {Hosts} all */
export function showPlacement({ health, hosts, directory }) {
  const reports = hosts.flatMap((host) => host.report ?? []);
  const led = reports.reduce((sum, report) => sum + report.groups.leader, 0);
  fill($("progress"), `${reports.length} of ${hosts.length} hosts answer, and lead ${counted(led, "group")}${aboutDirectory(directory)}`);
  const groups = Math.max(led, directory?.groups ?? 0);
  showCount("all-groups", groups, "");
  fill($("groups-noun"), groups === 1 ? "group" : "groups");
  showCount("unavailable-groups", health.unavailable_groups, "unavailable");
  showCount("under-replicated-groups", health.under_replicated_groups, "degraded");
  showBackups(reports, health.unavailable_groups);
  const zones = directory?.zones ?? [];
  $("zoned").hidden = zones.length === 0;
  fillTable($("zones"), ["Zone", "Hosts", "Answering", "Replicas", "If it is lost"], zones.map((zone) => describeZone(zone, { health, hosts, directory })));
}

/**
 * Each host backs up the groups that it leads, so the oldest round counts.
 * @param {HostReport[]} reports
 * @param {number} unavailable The number of groups for which no leader may answer.
 */
function showBackups(reports, unavailable) {
  const isScheduled = reports.some(({ verdict }) => typeof verdict?.without_backup === "number");
  const leading = reports.filter(({ groups }) => groups.leader > 0);
  const ages = leading.flatMap(({ verdict }) => verdict?.backup_age ?? []);
  const lacking = leading.reduce((sum, { groups, verdict }) => sum + (verdict?.without_backup ?? groups.leader), 0);

  const parts = [];
  if (!isScheduled) parts.push("No backups are scheduled");
  else if (ages.length === 0 || ages.length < leading.length) parts.push("The age of the backups is not known");
  else parts.push(`Backups${unavailable ? " of the available groups" : ""} are at most ${age(Math.max(...ages))} old`);
  if (isScheduled && lacking) parts.push(`${counted(lacking, "group")} without a recent one`);

  fill($("backups"), parts.join(" · "));
  $("backups").className = isScheduled && lacking ? "degraded" : "";
}

/** @param {Directory | null} directory */
function aboutDirectory(directory) {
  if (!directory?.voters.length) return "";
  return ` · directory voters: ${directory.voters.join(", ")}`;
}

/**
 * @param {string} id
 * @param {number} count
 * @param {string} className Applies unless the count is zero.
 */
function showCount(id, count, className) {
  fill($(id), count.toLocaleString());
  $(id).className = count ? className : "";
}

/**
 * @param {Zone} zone
 * @param {Hosts} all
 */
function describeZone(zone, { health, hosts, directory }) {
  const answering = hosts.filter(({ id, report }) => report && zone.hosts.includes(id)).length;
  const shares = (directory?.shares ?? []).filter(({ id }) => zone.hosts.includes(id));
  const isNeeded = health.needed_zones.includes(zone.name);
  const harm = zone.at_risk.count ? `${counted(zone.at_risk.count, "group")} without a quorum` : "some groups may lose their quorum";
  const harmless = health.state === "unavailable" ? "no further group loses its quorum" : "every group keeps its quorum";
  const state = isNeeded ? "faulty" : "up";
  return {
    className: answering ? state : "down",
    cells: [
      make("bdi", {}, zone.name || "(none)"),
      namedHosts(zone.hosts),
      `${answering} of ${zone.hosts.length}`,
      shares.reduce((sum, { replicas }) => sum + replicas, 0).toLocaleString(),
      answering ? condition(isNeeded ? harm : harmless, zone.holds_directory ? "creations and moves wait" : "") : condition("it is already down"),
    ],
  };
}

/** @param {number} count The number of groups that are not where they belong. */
export async function refreshMoves(count) {
  $("moving").hidden = count === 0;
  if (count === 0) return;
  try {
    /** @type {MoveList} */
    const { moves } = await poll(`directory/moves?limit=${MOVES_SHOWN}`);
    fill($("moves-left"), count > MOVES_SHOWN ? `The first ${moves.length} of ${count.toLocaleString()}` : `${moves.length} left`);
    const rows = moves.map(({ group, label, from, to, waits }) => ({
      className: waits ? "faulty" : "up",
      cells: [searchButton(group, label), namedHosts(from), namedHosts(to), condition(waits ? "waits" : "under way", waits ?? "")],
    }));
    fillTable($("moves"), ["Group", "From", "To", "State"], rows);
  } catch (failure) {
    fill($("moves-left"), messageOf(failure));
  }
}
