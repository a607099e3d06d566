//! The four failure scenarios of `kv demo machines`, which run while the clients keep writing: a
//! replaced machine, a disk restored from an old copy, two replaced machines, and a lost majority
//! that returns after the recovery.

use std::sync::Arc;
use std::time::Duration;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::server::NodeReport;
use raft_admin::terminal::{say, thousands};
use tokio::time::{Instant, sleep};

use super::judge::Recovery;
use super::load::Load;
use super::operator::{Operator, copy, empty};
use crate::client::Client;
use crate::local::LocalCluster;

/// Three machines, their clients, and their operator.
pub(super) struct Scenarios {
    pub(super) cluster: LocalCluster,
    pub(super) client: Arc<Client>,
    pub(super) load: Arc<Load>,
    pub(super) operator: Operator,
    /// The number of writes that are acknowledged between two events.
    pub(super) writes: u64,
}

impl Scenarios {
    /// Gives each machine in turn an empty disk. The operator does nothing else.
    pub(super) async fn replace_each(&mut self) -> Result<(), Failure> {
        say(format_args!(
            "\n1. each machine in turn is replaced by an empty one with an unchanged configuration"
        ));
        let ids: Vec<u64> = self.cluster.ids().collect();
        for id in ids {
            let leader = self.leader().await?;
            let role = if leader.id == id {
                "the leader"
            } else {
                "a follower"
            };
            self.cluster.kill(id);
            empty(&self.cluster.data_directory(id))?;
            self.cluster.start(id)?;
            say(format_args!(
                "   node {id}, {role}, is killed (SIGKILL), and starts with an empty directory"
            ));
            self.vote_again(id, leader.committed).await?;
            self.load.acknowledge(self.writes).await?;
        }
        Ok(())
    }

    /// Restarts a follower on an older copy of its disk. Then stops the other follower, so that the
    /// quorum depends on the restored one.
    pub(super) async fn restore_old_copy(&mut self) -> Result<(), Failure> {
        say(format_args!(
            "\n2. a machine is restored from an older copy of its directory"
        ));
        let leader = self.leader().await?;
        let mut followers = self.cluster.ids().filter(|id| *id != leader.id);
        let (Some(restored), Some(other)) = (followers.next(), followers.next()) else {
            return Err(Failure::new("there are no two followers"));
        };
        drop(followers);
        let directory = self.cluster.data_directory(restored);
        let image = directory.with_extension("copy");
        self.cluster.kill(restored);
        copy(&directory, &image)?;
        self.cluster.start(restored)?;
        self.vote_again(restored, leader.committed).await?;
        self.load.acknowledge(self.writes).await?;

        let leader = self.leader().await?;
        self.cluster.kill(restored);
        empty(&directory)?;
        std::fs::rename(&image, &directory)
            .or_fail(|| format!("cannot use {}", image.display()))?;
        self.cluster.start(restored)?;
        say(format_args!(
            "   node {restored} is killed, and starts with a copy that lacks the last {} writes or more",
            thousands(self.writes)
        ));
        self.vote_again(restored, leader.committed).await?;

        self.cluster.kill(other);
        self.load.acknowledge(self.writes).await?;
        self.cluster.start(other)?;
        say(format_args!(
            "   node {other} was down meanwhile: the leader and node {restored} have acknowledged {} writes",
            thousands(self.writes)
        ));
        self.vote_again(other, leader.committed).await
    }

    /// Gives two machines empty disks at once, and recovers the cluster as `kv status` says.
    pub(super) async fn replace_majority(&mut self) -> Result<(), Failure> {
        say(format_args!(
            "\n3. two machines at once are replaced by empty ones"
        ));
        let survivor = self.kill_all_followers().await?;
        let replaced: Vec<u64> = self.cluster.ids().filter(|id| *id != survivor).collect();
        for id in &replaced {
            empty(&self.cluster.data_directory(*id))?;
            self.cluster.start(*id)?;
        }
        say(format_args!(
            "   nodes {replaced:?} are killed, and start with empty directories; node {survivor} has its data"
        ));
        let names_remedy = |node: &NodeReport| node.obstacle.as_deref().is_some_and(is_remedy);
        let waited = self
            .cluster
            .wait_for(survivor, &self.client, EVENT_WITHIN, names_remedy);
        waited.await?;
        let acknowledged = self.load.acknowledged();
        self.load.give_up().await?;
        if self.load.acknowledged() != acknowledged {
            return Err(Failure::new(
                "writes were acknowledged without a majority of the disks",
            ));
        }
        say(format_args!(
            "   no write is acknowledged any more, and each client has seen a write time out"
        ));
        let config = self.cluster.config_path(survivor).display().to_string();
        // The command fails, because the cluster is unavailable. Its output is in the error.
        let status = self.operator.kv(&["status", "--config", &config]).await;
        let status = status.unwrap_or_else(|failure| failure.to_string());
        let remedy = status.lines().find(|line| is_remedy(line));
        let remedy = remedy.ok_or_else(|| {
            Failure::new(format!("`kv status` does not say what to do: {status}"))
        })?;
        say(format_args!(" {remedy}"));

        self.cluster.stop_all().await?;
        let members: Vec<u64> = self.cluster.ids().collect();
        let plan = self
            .operator
            .recover(&self.cluster, survivor, &members, &replaced)
            .await?;
        let last = plan.found.last.id.index.get();
        self.cluster.start_all()?;
        for id in members {
            self.vote_again(id, last).await?;
        }
        self.load.acknowledge(self.writes).await?;
        for id in self.cluster.ids() {
            let keys = self
                .load
                .read_all(&self.client, &self.cluster.url(id))
                .await?;
            say(format_args!(
                "   {} keys are read back through node {id}",
                thousands(keys)
            ));
        }
        Ok(())
    }

    /// Loses two machines while the third is off. The third continues alone, without the writes
    /// that it has missed.
    pub(super) async fn lose_majority(&mut self) -> Result<Recovery, Failure> {
        say(format_args!(
            "\n4. a majority is lost, and comes back after the recovery"
        ));
        let leader = self.leader().await?.id;
        let survivor = self.cluster.ids().find(|id| *id != leader);
        let survivor = survivor.ok_or_else(|| Failure::new("there is no follower"))?;
        self.cluster.kill(survivor);
        self.load.acknowledge(self.writes).await?;
        let lost: Vec<u64> = self.cluster.ids().filter(|id| *id != survivor).collect();
        lost.iter().for_each(|id| self.cluster.kill(*id));
        say(format_args!(
            "   nodes {lost:?} are killed while node {survivor} is off, {} writes later",
            thousands(self.writes)
        ));
        // Wait until each client has timed out, so that no response of the killed nodes is still in
        // flight.
        self.load.give_up().await?;
        let at = self.load.history.now();

        let plan = self
            .operator
            .recover(&self.cluster, survivor, &[survivor], &[])
            .await?;
        let last = plan.found.last.id;
        self.cluster.start(survivor)?;
        self.load.acknowledge(self.writes).await?;
        say(format_args!(
            "   node {survivor} continues alone. Its recovery plan discards everything after entry {}",
            thousands(last.index.get())
        ));
        self.bring_back(&lost, survivor).await?;
        let address = self.cluster.url(survivor);
        self.load.read_all(&self.client, &address).await?;
        Ok(Recovery { at, last })
    }

    /// Starts the lost majority again, with all its data, beside the recovered cluster.
    async fn bring_back(&mut self, lost: &[u64], survivor: u64) -> Result<(), Failure> {
        // Stop the survivor first, because the lost nodes would reject writes as soon as they heard
        // of the recovery.
        self.cluster.kill(survivor);
        lost.iter().try_for_each(|id| self.cluster.start(*id))?;
        let astray = Client::new(lost.iter().map(|id| self.cluster.url(*id)));
        for key in Load::shared_keys() {
            // This value is not in the history, so reading it is a violation.
            let value = self.load.history.new_value().to_string();
            let written = astray.put(&key, value.as_bytes(), EVENT_WITHIN).await;
            written.or_fail(|| "the lost majority does not elect a leader of its own".into())?;
        }
        say(format_args!(
            "   nodes {lost:?} are back with their data while node {survivor} is off, and acknowledge writes to a client that knows only them (split brain)"
        ));
        self.cluster.start(survivor)?;
        self.load.turn_down().await?;
        self.load.acknowledge(self.writes).await?;
        say(format_args!(
            "   each client of the recovered cluster has rejected a response from them"
        ));
        Ok(())
    }

    /// Kills all nodes but the leader, at a moment at which the leader has every acknowledged
    /// write.
    async fn kill_all_followers(&mut self) -> Result<u64, Failure> {
        let deadline = Instant::now() + EVENT_WITHIN;
        loop {
            let leader = self.leader().await?.id;
            let followers: Vec<u64> = self.cluster.ids().filter(|id| *id != leader).collect();
            followers.iter().for_each(|id| self.cluster.kill(*id));
            let address = self.cluster.url(leader);
            let now = self.client.status_of(&address, EVENT_WITHIN).await;
            let now = now.or_fail(|| format!("node {leader} does not report its status"))?;
            if now.last >= self.load.history.last_acknowledged() {
                return Ok(leader);
            }
            // A different node has led meanwhile, so this one lacks acknowledged writes. Restart
            // the others, and try again.
            followers
                .iter()
                .try_for_each(|id| self.cluster.start(*id))?;
            if Instant::now() > deadline {
                return Err(Failure::new("no leader lasts long enough"));
            }
        }
    }

    /// Waits until a node has applied the entry `through`, and the leader counts its vote.
    async fn vote_again(&mut self, id: u64, through: u64) -> Result<(), Failure> {
        let began = Instant::now();
        let is_back = |node: &NodeReport| node.applied >= through && node.rebuilding.is_none();
        let waited = self
            .cluster
            .wait_for(id, &self.client, EVENT_WITHIN, is_back);
        waited.await?;
        loop {
            let leader = self.leader().await?;
            if has_vote(&leader, id) {
                break;
            }
            if began.elapsed() > EVENT_WITHIN {
                return Err(Failure::new(format!(
                    "node {id} has no vote after {EVENT_WITHIN:?}: {:?}",
                    leader.members
                )));
            }
            sleep(LOOK_AGAIN).await;
        }
        say(format_args!(
            "   node {id} has caught up and votes again, after {:.1} s; {} writes are acknowledged so far",
            began.elapsed().as_secs_f64(),
            thousands(self.load.acknowledged())
        ));
        Ok(())
    }

    /// The state of the leader, on which all nodes agree.
    async fn leader(&self) -> Result<NodeReport, Failure> {
        let deadline = Instant::now() + EVENT_WITHIN;
        loop {
            let mut reports = Vec::new();
            for id in self.cluster.ids() {
                let address = self.cluster.url(id);
                reports.extend(self.client.status_of(&address, LOOK_WITHIN).await);
            }
            let leader = reports.iter().find(|node| node.leader == Some(node.id));
            if let Some(leader) = leader
                && reports.len() == self.cluster.ids().count()
                && reports
                    .iter()
                    .all(|node| (node.leader, node.term) == (leader.leader, leader.term))
            {
                return Ok(leader.clone());
            }
            if Instant::now() > deadline {
                return Err(Failure::new(format!(
                    "the nodes had no common leader within {EVENT_WITHIN:?}: {reports:?}"
                )));
            }
            sleep(LOOK_AGAIN).await;
        }
    }
}

/// Whether the vote of this node counts, according to the leader.
fn has_vote(leader: &NodeReport, id: u64) -> bool {
    let mut voters = leader.members.iter().filter(|member| member.voter);
    voters.any(|voter| {
        voter.id == id
            && voter
                .progress
                .as_ref()
                .is_some_and(|progress| progress.vote_counts)
    })
}

/// Whether this text says that the cluster has to be recovered, and how.
fn is_remedy(words: &str) -> bool {
    words.contains("`recover` command")
}

/// Much longer than any event takes, even on a busy machine.
const EVENT_WITHIN: Duration = Duration::from_secs(60);
const LOOK_WITHIN: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_millis(10);
