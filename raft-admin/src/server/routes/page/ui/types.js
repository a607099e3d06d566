// The JSON of the admin API, as far as the web UI reads it. Only the type checker loads this file.

/** @typedef {number | string} NodeId A string if a number cannot hold it: see `idOf`. */
/** @typedef {{index: number, term: number}} LogId */
/** @typedef {{counts: number[]}} Histogram */
/** @typedef {{log_sync: Histogram, commit: Histogram, round_trips: Record<NodeId, Histogram>}} Latencies */
/** @typedef {{matched: number, vote_counts: boolean}} Progress */
/** @typedef {{id: NodeId, voter: boolean, priority: number, progress: Progress | null}} Member */
/** @typedef {{at: number, node: NodeId, kind: string, text: string, link?: string}} NodeEvent */
/** @typedef {{allowed: boolean, tolerance: number, text: string}} Effect */
/** @typedef {{safe: boolean, message: string}} StopVerdict */
/** @typedef {{action: string, node: NodeId | null, warning?: Effect, result?: string}} Offer */
/** @typedef {{name: string, value: string | number | boolean | null, needs_restart: boolean}} Setting */
/** @typedef {{at: number, entries_per_second: number | null, commit_p50: number | null, commit_p99: number | null}} Sample */
/** @typedef {{now: number, interval: number, samples: Sample[]}} History */

/**
 * @typedef {object} Report
 * @property {NodeId} id
 * @property {string} cluster
 * @property {number} term
 * @property {number} last
 * @property {number} committed
 * @property {number} applied
 * @property {number | null} disk_free
 * @property {string | null} changing_to
 * @property {Latencies} latencies
 * @property {LogId} membership_at
 * @property {Member[]} members
 */

/**
 * @typedef {object} NodeView
 * @property {NodeId} id
 * @property {string} address
 * @property {string | null} url
 * @property {string | null} version
 * @property {number} [clock_ahead]
 * @property {Report | null} report
 * @property {NodeEvent[]} events
 * @property {"up" | "faulty" | "down" | "unknown"} condition
 * @property {string | null} fault
 */

/**
 * @typedef {object} Cluster
 * @property {string | null} cluster_name
 * @property {NodeId | null} leader
 * @property {{state: string, was_healed?: boolean, summary: string, troubles: string[]}} health
 * @property {NodeView[]} nodes
 * @property {{label: string, message: string}} [group]
 * @property {Offer[]} actions
 */

/** @typedef {Record<"starting" | "leader" | "follower" | "leaderless" | "stopped" | "deleting" | "behind", number>} GroupCounts */
/** @typedef {{id: NodeId, url: string | null, report: HostReport | null}} HostView */
/** @typedef {{health: HostHealth, hosts: HostView[], directory: Directory | null}} Hosts */
/** @typedef {number | string} GroupId */
/** @typedef {{groups: Group[], next: GroupId | null, silent: NodeId[]}} GroupList */
/** @typedef {{id: GroupId, label: string, leader: NodeId, size_bytes: number, entries_per_second: number}} GroupUsage */
/** @typedef {{node: NodeId, stored_bytes: number | null, largest: GroupUsage[], busiest: GroupUsage[]}} Usage */
/** @typedef {{name: string, hosts: NodeId[], at_risk: {count: number}, holds_directory: boolean}} Zone */
/** @typedef {{moves: {group: GroupId, label: string, from: NodeId[], to: NodeId[], waits: string | null}[]}} MoveList */

/**
 * @typedef {object} HostHealth
 * @property {string} state
 * @property {string} summary
 * @property {number | null} tolerance
 * @property {boolean | null} can_lose_zone
 * @property {string[]} needed_zones
 * @property {string[]} [down_zones]
 * @property {number} unavailable_groups
 * @property {number} under_replicated_groups
 * @property {boolean} [was_healed]
 * @property {string[]} troubles
 */

/**
 * @typedef {object} Directory
 * @property {NodeId[]} voters
 * @property {{id: NodeId, zone: string, state: string}[]} hosts
 * @property {{id: NodeId, replicas: number, target: number}[]} shares
 * @property {Zone[]} zones
 * @property {number} groups
 * @property {number} moves
 */

/**
 * @typedef {object} HostVerdict
 * @property {string | null} unready
 * @property {number | null} tolerance
 * @property {Record<string, number | undefined>} findings
 * @property {{member: NodeId, fault: string, groups: number}[]} faults
 * @property {number | null} without_backup
 * @property {number | null} backup_age
 */

/**
 * @typedef {object} HostReport
 * @property {string} cluster
 * @property {string | null} cluster_name
 * @property {string} version
 * @property {GroupCounts} groups
 * @property {HostVerdict | null} [verdict]
 * @property {{id: NodeId, link: string}[]} peers
 * @property {boolean} is_draining
 * @property {number | null} disk_free
 * @property {boolean} disk_is_full
 * @property {boolean} disk_is_stalled
 * @property {NodeEvent[]} events
 */

/**
 * @typedef {object} Group
 * @property {GroupId} id
 * @property {NodeId | null} host
 * @property {string} label
 * @property {string} state
 * @property {string | null} problem
 * @property {string | null} changing_to
 * @property {NodeId | null} leader
 * @property {number} term
 * @property {number} committed
 * @property {{id: NodeId, voter: boolean}[]} members
 * @property {NodeId[]} behind
 * @property {boolean} is_restoring
 * @property {{findings: string[]} | null} [verdict]
 */

export {};
