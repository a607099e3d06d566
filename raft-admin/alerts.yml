# Prometheus alerts for services on raft-core. The annotation `summary` says what is wrong, and `action` what to do: show both in your
# notifications. Paths that begin with `docs` are in the library's repository.
groups:
  - name: raft
    rules:
      - alert: RaftHasNoLeader
        expr: max by (job, group) (raft_has_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: No node of group {{ $labels.group }} of {{ $labels.job }} knows a leader, so nothing can be written.
          action: >-
            Start or reconnect a majority of the voters. If their disks are lost, recover. See docs/operate/recover.md.
      - alert: RaftHasNoMetrics
        expr: group by (job, group) (max_over_time(raft_has_leader[1d])) unless group by (job, group) (raft_has_leader)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No node of group {{ $labels.group }} of {{ $labels.job }} reports metrics any more.
          action: >-
            Start the nodes, or check the firewall, port and token. After a job is removed or renamed, the alert ends in a day.
      - alert: RaftIsUnavailable
        expr: min by (job, group) (raft_is_available) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.job }} has a leader, but no quorum can store a write, or no voter can serve.
          action: >-
            `raftctl status` names the voters. Free disk space, fix the stalled disks, or stop a second cluster. See
            docs/reference/rare-failures.md#two-clusters-of-one-name.
      - alert: RaftCannotLoseANode
        expr: min by (job, group) (raft_failure_tolerance) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.job }} loses its quorum if one more voter fails.
          action: >-
            `raftctl status` names the voter. Start, repair or replace it. With fewer than three voters, add some. See
            docs/operate/resize.md#replace-or-remove-a-node.
      - alert: RaftLeaderChangesOften
        # increase() extrapolates, so exactly 3 changes give a little more than 3.
        # A host's counter has no group label, and is the sum over its groups.
        expr: max by (job, group) (increase(raft_leader_changes_total{group!=""}[15m])) > 3.5
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.job }} has changed its leader more than 3 times in 15 minutes.
          action: >-
            Read the reasons in `raftctl events`. Fix a slow disk, or raise `election_timeout` for an unreliable network.
      - alert: RaftMemberIsSilent
        # The second condition is for a member that has a different fault too.
        expr: >-
          max without (fault) (raft_member_fault{fault="silent"}) == 1
          or raft_member_last_contact_seconds > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The leader of group {{ $labels.group }} of {{ $labels.job }} does not hear node {{ $labels.member }}.
          action: >-
            Start the node, fix its network connection, or replace it.
      - alert: RaftMemberLags
        # The second condition is for a member that has a different fault too.
        expr: >-
          raft_member_lag_entries and ignoring (fault) raft_member_fault{fault="behind"} == 1
          or raft_member_lag_entries > 100000
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.member }} is {{ $value }} entries behind.
          action: >-
            Compare its disk and network with those of the other nodes.
      - alert: RaftStatesDiffer
        # A diverged member has ten minutes to be healed.
        expr: >-
          raft_member_fault{fault="corrupt"} == 1
          or raft_host_member_faults{fault="corrupt"} > 0
          or (raft_member_fault{fault="diverged"} == 1 and raft_member_fault offset 10m == 1)
          or (raft_host_member_faults{fault="diverged"} > 0 and raft_host_member_faults offset 10m > 0)
        labels: { severity: critical }
        annotations:
          summary: The state of node {{ $labels.member }} of {{ $labels.job }} is {{ $labels.fault }}.
          action: >-
            Keep its data. `raftctl status` says why it is not healed, and names the remedy. See
            docs/operate/repair.md#after-a-mismatch.
      - alert: RaftStatesAreDisputed
        expr: >-
          raft_member_fault{fault="disputed"} == 1
          or raft_host_findings{finding="disputed"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The states of some members of {{ $labels.job }} differ, and serve as before.
          action: >-
            `raftctl status` names the members, and says why they are not healed. See
            docs/operate/repair.md#after-a-mismatch.
      - alert: RaftMemberWasHealed
        expr: raft_member_healed_index > 0
        labels: { severity: warning }
        annotations:
          summary: The state of node {{ $labels.member }} of {{ $labels.job }} differed at entry {{ $value | printf "%.0f" }}, and was replaced.
          action: >-
            Its copy is in the folder `replaced` of that node's data directory. `raftctl status` prints the command that brings it back.
            Find the cause, and then roll out a fix, or run `raftctl dismiss`. See docs/operate/repair.md#after-a-mismatch.
      - alert: RaftHostHasHealedGroups
        expr: raft_host_findings{finding="healed"} > 0
        labels: { severity: warning }
        annotations:
          summary: States differed and were replaced in {{ $value }} groups that host {{ $labels.node }} of {{ $labels.job }} leads.
          action: >-
            `raftctl groups --finding healed` lists them. `raftctl status --group GROUP` names the members, and prints the commands that
            bring their copies back. Find the cause, and then roll out a fix, or run `raftctl dismiss`. See
            docs/operate/repair.md#after-a-mismatch.
      - alert: RaftMemberWaitsForUpgrade
        expr: >-
          raft_member_fault{fault="outdated"} == 1
          or raft_host_findings{finding="outdated"} > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A member of {{ $labels.job }} cannot understand an entry, and serves nothing until it is upgraded.
          action: >-
            `raftctl status` names the member. Keep its data, and start the newer program there. See
            docs/operate/upgrade.md#a-member-that-waits-for-an-upgrade.
      - alert: RaftDiskIsFull
        expr: raft_disk_is_full == 1
        labels: { severity: critical }
        annotations:
          summary: Node {{ $labels.node }} has a nearly full disk. Writes fail when no quorum has space.
          action: >-
            Free some space, or enlarge the disk. The node continues by itself.
      - alert: RaftDiskIsStalled
        expr: raft_host_disk_is_stalled == 1 or raft_disk_waits_seconds > 10
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: The disk of node {{ $labels.node }} of {{ $labels.job }} completes no write.
          action: >-
            Fix the disk, or replace the node.
      - alert: RaftDiskFillsUp
        expr: predict_linear(raft_disk_free_bytes[6h], 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The disk of node {{ $labels.node }} of {{ $labels.job }} will be full within a day.
          action: >-
            Check whether `raft_store_bytes` or something else grows. Free some space, or enlarge the disk.
      - alert: RaftDiskIsSlow
        expr: histogram_quantile(0.99, sum by (le, node, job, group) (rate(raft_log_sync_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} has a p99 fsync latency of {{ $value }} s.
          action: >-
            Look for competing I/O and kernel errors. Meanwhile run `raftctl drain NODE`.
      - alert: RaftStateMachineLags
        expr: raft_apply_lag_seconds > 3
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: The state machine of node {{ $labels.node }} is {{ $value }} s behind.
          action: >-
            Look for slow commands and CPU contention.
      - alert: RaftRefusesProposals
        expr: rate(raft_proposals_refused_total[5m]) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} rejects {{ $value }} proposals per second.
          action: >-
            Reduce the load, or find the slow part: disk, state machine or followers.
      - alert: RaftSnapshotFails
        expr: increase(raft_snapshots_failed_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} could not take a snapshot, so its log grows.
          action: >-
            Read the reason in `raftctl events`, and check the free disk space.
      - alert: RaftIsRebuilding
        expr: raft_is_rebuilding == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} has been repairing corrupt data for half an hour.
          action: >-
            Wait if the node still receives data. Otherwise read the leader's log.
      - alert: RaftCertificateExpires
        expr: raft_certificate_expires_soon == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The certificate of node {{ $labels.node }} or a CA above it expires soon.
          action: >-
            Renew the certificate with `raftctl certs --renew`, or rotate the CA. See docs/operate/certificates.md.
      - alert: RaftBackupIsOld
        # Also fires if a schedule is configured and no node knows a backup.
        expr: >-
          max by (job, group) (raft_backup_interval_seconds)
          unless
          time() - max by (job, group) (raft_backup_last_success_timestamp_seconds) < 1.5 * max by (job, group) (raft_backup_interval_seconds)
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.job }} has no recent scheduled backup.
          action: >-
            Read the reason in `raftctl events`, and check that every voter has the `[backup]` section. Meanwhile run `raftctl backup`.
      - alert: RaftBackupFails
        expr: increase(raft_backups_failed_total[1h]) > 2.5
        labels: { severity: warning }
        annotations:
          summary: Scheduled backups fail repeatedly on node {{ $labels.node }} of {{ $labels.job }}.
          action: >-
            Read the reason in `raftctl events`. Check the destination's space, permissions and credentials.
      - alert: RaftHostHasLeaderlessGroups
        expr: raft_host_replicas{state="leaderless"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} has {{ $value }} replicas that know no leader.
          action: >-
            `raftctl groups --state leaderless` lists them, and `raftctl status` names the remedy.
      - alert: RaftHostsHaveNoMetrics
        expr: group by (job) (max_over_time(raft_host_is_draining[1d])) unless group by (job) (raft_host_is_draining)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No host of {{ $labels.job }} reports metrics any more.
          action: >-
            Start the hosts, or check the firewall, port and token. After a job is removed or renamed, the alert ends in a day.
      - alert: RaftHostHasStoppedReplicas
        expr: raft_host_replicas{state="stopped"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} has {{ $value }} stopped replicas.
          action: >-
            Read the reasons in `raftctl groups --state stopped`, fix them, and restart the host.
      - alert: RaftHostLinkIsDown
        expr: raft_host_peer_is_up == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The link from host {{ $labels.node }} of {{ $labels.job }} to host {{ $labels.peer }} is down.
          action: >-
            Start the host, fix its network connection, or replace it. See docs/operate/resize.md#replace-a-host.
      - alert: RaftTlsFilesAreRejected
        expr: raft_tls_files_are_rejected == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Node {{ $labels.node }} of {{ $labels.job }} rejects its changed TLS files, so a revocation may not apply, and its next start may fail.
          action: >-
            Read the reason in `raftctl status`, and fix the files.
      - alert: RaftHostHasUnavailableGroups
        expr: raft_host_findings{finding="unavailable"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} leads {{ $value }} groups in which no quorum can store a write, or no voter can serve.
          action: >-
            `raftctl status` names the voters. Free disk space, fix the stalled disks, or stop a second cluster. See
            docs/reference/rare-failures.md#two-clusters-of-one-name.
      - alert: RaftHostGroupsCannotLoseAHost
        expr: raft_host_findings{finding="no_tolerance"} > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} leads {{ $value }} groups that lose their quorum if one more voter fails.
          action: >-
            `raftctl groups --finding no_tolerance` lists them. Start, repair or replace the host that `raftctl status` names.
      - alert: RaftHostIsUnreliable
        expr: sum by (job, member, fault) (raft_host_member_faults{fault!~"diverged|disputed|corrupt|outdated"} > 0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.member }} of {{ $labels.job }} has the fault {{ $labels.fault }} in {{ $value }} groups.
          action: >-
            `raftctl groups --finding degraded` lists them, and `raftctl status --group NAME` names the remedy.
      - alert: RaftHostMembersLag
        expr: raft_host_groups_behind > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} leads {{ $value }} groups with a member that is behind.
          action: >-
            `raftctl groups --behind` names the member. Check its disk and its network.
      - alert: RaftHostHasConflictingGroups
        expr: raft_host_findings{finding="conflict"} > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} has {{ $value }} groups whose id a member uses for a different group.
          action: >-
            Check which volume the member has mounted, and follow `raftctl status`.
      - alert: RaftHostIsNotReady
        expr: raft_host_is_ready == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} fails its readiness probe.
          action: >-
            Read the reason at `/raft/readyz`, and the remedy in `raftctl status`.
      - alert: RaftHostLacksReplicas
        expr: >-
          raft_host_replicas_missing
          + sum without (finding) (raft_host_findings{finding=~"catching_up|unrepaired|old_disk"}) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} lacks the data or the vote of some replicas.
          action: >-
            Wait if the host still receives data. Otherwise follow `raftctl status`.
      - alert: RaftHostMayHaveLostGroups
        expr: raft_host_has_unnamed_loss == 1
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} has lost data to corruption, and cannot tell of which groups.
          action: >-
            Wait for the repair. If the alert outlasts that, restore any missing groups, and delete the file that `raftctl status` names.
            See docs/reference/rare-failures.md#a-host-with-a-corrupt-store.
      - alert: RaftHostHasGivenUpReplicas
        expr: raft_host_replicas_given_up > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} runs {{ $value }} replicas that a recovery has given up.
          action: >-
            Keep clients away from the host. Discard the replicas that `raftctl status` names. See docs/operate/repair.md#discard-a-replica.
      - alert: RaftHostStateMachinesLag
        expr: raft_host_findings{finding="slow_machine"} > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} has {{ $value }} state machines that are 3 s or more behind.
          action: >-
            `raftctl groups --finding slow_machine` lists them. Look for slow commands and CPU contention.
      - alert: RaftHostBackupIsOld
        # Each host backs up only the groups that it leads, so the success of one says nothing about the others.
        expr: >-
          raft_host_groups_without_backup > 0
          or time() - raft_backup_last_success_timestamp_seconds{group=""} > 1.5 * raft_backup_interval_seconds
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} leads groups without a recent scheduled backup.
          action: >-
            Read the reason in the host's log. Check the destination's space, permissions and credentials.
      - alert: RaftHostHasNoBackupSchedule
        expr: >-
          raft_host_replicas{state="leader"} > 0
          and on (job) raft_backup_interval_seconds
          unless on (job, node) raft_backup_interval_seconds
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Host {{ $labels.node }} of {{ $labels.job }} leads {{ $value }} groups, and lacks the backup schedule that other hosts have.
          action: >-
            Give every host the `[backup]` section.
      - alert: RaftClusterHasUnreachableGroups
        expr: min by (job) (raft_cluster_groups_unreachable) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} have too few voters that can be reached."
          action: >-
            Start the hosts that `raftctl status` names. Recover or restore lost groups, or give them up with `raftctl forget-group
            --unreachable`.
      - alert: RaftClusterHasConflictingGroups
        expr: max by (job) (raft_cluster_groups_in_conflict) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} share their id or name with a different group."
          action: >-
            Resolve the conflict as `raftctl status` says. Only the recorded group serves meanwhile. See
            docs/reference/rare-failures.md#resolve-a-conflict.
      - alert: RaftClusterHasSilentHosts
        expr: min by (job) (raft_cluster_hosts_silent) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} hosts of {{ $labels.job }} are silent and not retired."
          action: >-
            Start the host that `raftctl status` names, or run `raftctl hosts remove`.
      - alert: RaftClusterDirectoryIsNotReady
        expr: max by (job) (raft_cluster_directory_is_ready) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The directory of {{ $labels.job }} is not ready, so creations by name and moves wait.
          action: >-
            Start the silent hosts. If they are lost, follow `raftctl status`. Existing groups keep working.
      - alert: RaftClusterCannotLoseAZone
        expr: min by (job, zone) (raft_cluster_groups_needing_zone) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} lose their quorum if zone {{ $labels.zone }} fails."
          action: >-
            Start the silent hosts, add hosts in a third zone, or run `raftctl place` for pinned groups.
      - alert: RaftClusterZonesAreUnclear
        expr: max by (job) (raft_cluster_zones_are_unclear) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: A host of {{ $labels.job }} has no zone, or spells it differently than the others.
          action: >-
            Correct `placement.zone` on the host that `raftctl status` names.
      - alert: RaftClusterHasUnderReplicatedGroups
        expr: min by (job) (raft_cluster_groups_under_replicated) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} have fewer working voters than they should."
          action: >-
            Start or remove the silent hosts, and see `raftctl hosts plan`.
      - alert: RaftClusterMovesWait
        expr: max by (job) (raft_cluster_moves_waiting) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The moves of {{ $value }} groups of {{ $labels.job }} wait.
          action: >-
            Read the reasons and their remedies in `raftctl status`.
