//! `replace` for hosts: moves all replicas of a host to another one.
//!
//! The cluster moves the placed groups by itself, once this command has changed the list of hosts.
//! This command moves the pinned groups, because each must get exactly the new host in the old
//! one's role, and there may be no directory. Each change names the membership that it is based on,
//! so it is safe to repeat.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::address::AddressHost;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::directory::DirectoryClient;
use super::each::{Attempt, TELL_AFTER, for_each};
use super::fleet::Fleet;
use super::inventory::{Group, Leader};
use super::roster::RosterChange;
use crate::api::{ChangeRequest, Changed, HostReport, NewMember, NodeReport};
use crate::cli::bulk::{Outcome, Tally, some_of};
use crate::cli::failure::Failure;
use crate::cli::online::client::{Miss, Session, for_node};
use crate::cli::online::options::DryRun;
use crate::cli::terminal::{complain, thousands};
use crate::cluster::{DirectoryState, GroupRecord, NewHost, RecordState};
use crate::erased::sort_by_key;
use crate::health::{Fault, Verdict};

/// How often a group's change may be rejected before it fails. A rejection may be caused by a
/// concurrent change of the leader or the membership, and then a retry succeeds.
const REJECTIONS_MAX: usize = 3;
const LOOK_EVERY: Duration = Duration::from_secs(1);

struct Replacement<'a> {
    session: &'a Session<'a>,
    tally: &'a Tally,
    old: u64,
    new: NewMember,
    dry_run: DryRun,
    /// The last time at which a replica on the new host was seen to work.
    last_progress: Cell<Instant>,
    /// Why this run last gave up on a move.
    last_stall: RefCell<Option<String>>,
}

struct Move {
    group: Group,
    rejections: Cell<usize>,
}

/// Replaces host `old` with host `new` in every group. Without `address`, that of the new host is looked up.
pub(crate) async fn replace(
    session: &Session<'_>,
    old: u64,
    new: u64,
    address: Option<&str>,
    dry_run: DryRun,
) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let member = check(&fleet, old, new, address);
    let member = member.map_err(|reason| Failure::new(format!("nothing was done: {reason}")))?;
    let directory = DirectoryClient::find(session, &fleet, &[old]).await;
    let directory = directory.filter(|it| it.report.hosts.iter().any(|host| host.id == old));

    let tally = Tally::new("replicas moved", 0);
    let replacement = Replacement {
        session,
        tally: &tally,
        old,
        new: member,
        dry_run,
        last_progress: Cell::new(Instant::now()),
        last_stall: RefCell::default(),
    };
    let pinned = replacement.move_pinned(&fleet, directory.as_ref()).await?;

    let is_whole = match &directory {
        Some(_) if tally.has_failures() => Ok(()),
        Some(directory) => {
            let mut host = NewHost::new(new);
            host.address = Some(replacement.new.address);
            let change = RosterChange {
                added: Some(host),
                removed: vec![old],
                handled: pinned,
                is_dry_run: dry_run.is_set,
                ..RosterChange::default()
            };
            change_roster(directory, &fleet, &change, old, &tally).await
        }
        None => check_others_answer(&fleet, old, &[]),
    };

    let summary = tally.finish();
    let moved = summary.done + summary.already;
    let text = if dry_run.is_set {
        summary.to_string()
    } else {
        format!(
            "replicas moved from host {old} to host {new}: {}",
            thousands(moved)
        )
    };
    let result = summary.with("moved", json!(moved));
    session.tell(&result, &text)?;
    summary.check().and(is_whole)
}

/// Changes the list of hosts, and waits for the result. While a census waits for a silent host, no
/// host is retired. That is not a failure if the old host has no replica left.
async fn change_roster(
    directory: &DirectoryClient<'_>,
    fleet: &Fleet,
    change: &RosterChange,
    old: u64,
    tally: &Tally,
) -> Result<(), Failure> {
    let report = &directory.report;
    let is_held_up = report.state == DirectoryState::Incomplete && fleet.silent().next().is_some();
    if !is_held_up || change.is_dry_run {
        return change.carry_out(directory, tally).await;
    }
    let is_left = |group: &GroupRecord| {
        let has_old = group.voters.contains(&old) || group.learners.contains(&old);
        has_old && group.state == RecordState::Live && !change.handled.contains(&group.id)
    };
    if directory.records().await?.groups.values().any(is_left) {
        return change.carry_out(directory, tally).await;
    }
    change.record(directory).await?;
    let problem = report.problem.as_deref().unwrap_or_default();
    let warning = format!("host {old} is not retired yet: {problem}");
    tally.warn(&warning);
    if !directory.session.is_for_program() {
        complain(format_args!("warning: {warning}"));
    }
    let removed = report.hosts.iter().filter(|host| host.state.is_removed());
    check_others_answer(fleet, old, &Vec::from_iter(removed.map(|host| host.id)))
}

fn check_others_answer(fleet: &Fleet, old: u64, removed: &[u64]) -> Result<(), Failure> {
    let silent = fleet.silent().map(|host| host.id);
    match Vec::from_iter(silent.filter(|id| *id != old && !removed.contains(id))).as_slice() {
        [] => Ok(()),
        silent => Err(Failure::new(format!(
            "host {old} may still share groups with these hosts, which do not answer: {}. Repeat the command when they run or are replaced",
            some_of(silent)
        ))),
    }
}

/// Checks that the new host can take replicas, and finds its address.
fn check(fleet: &Fleet, old: u64, id: u64, address: Option<&str>) -> Result<NewMember, Failure> {
    if old == id {
        return Err(Failure::new("name two different hosts"));
    }
    let (new, _) = fleet.host(id)?;
    let peers = fleet.answering().flat_map(|(host, _)| &host.peers);
    // An address whose link is down may be a typo in an earlier run.
    let dialed = peers
        .filter(|peer| peer.id == id && peer.link != "down")
        .map(|peer| peer.address.as_str());
    let is_wildcard = |address: &str| AddressHost::of(address).is_ok_and(AddressHost::is_wildcard);
    let listening = new.address.as_deref().filter(|it| !is_wildcard(it));
    let mut addresses = address.into_iter().chain(dialed).chain(listening);
    let address = addresses.find(|it| !it.is_empty()).map(str::to_owned);
    let unknown =
        || format!("the address of host {id} is not known: use `replace {old} {id} HOST:PORT`");
    let address = address.ok_or_else(|| Failure::new(unknown()))?;
    Ok(NewMember { id, address })
}

impl Replacement<'_> {
    /// Moves the pinned groups, and returns their ids. Lists the groups again until no new one
    /// turns up, because groups may be created meanwhile.
    async fn move_pinned(
        &self,
        fleet: &Fleet,
        directory: Option<&DirectoryClient<'_>>,
    ) -> Result<BTreeSet<u64>, Failure> {
        let mut seen = BTreeSet::new();
        loop {
            let mut listed = fleet
                .list(self.session, &format!("member={}", self.old))
                .await?;
            if let Some(directory) = directory {
                let records = directory.records().await?.groups;
                listed.retain(|id, _| records.get(id).is_none_or(|it| it.replicas.is_none()));
            }
            listed.retain(|id, _| seen.insert(*id));
            if listed.is_empty() {
                return Ok(seen);
            }

            let mut listed = Vec::from_iter(listed.into_values());
            // Start with the groups that already have the new host. A host dials one address for
            // each peer, so a wrong one from an earlier run could block every move.
            sort_by_key(&mut listed, |it| {
                it.report
                    .members
                    .iter()
                    .all(|member| member.id != self.new.id)
            });

            let moves = listed.iter().map(Group::of_list).map(|group| {
                self.tally.expect(group.candidate());
                (
                    group.id,
                    Move {
                        group,
                        rejections: Cell::new(0),
                    },
                )
            });
            let step = async |fleet: &Fleet, it: &Move| {
                self.attempt(fleet, it).await.map_err(|miss| it.count(miss))
            };
            for_each(self.session, fleet, self.tally, moves, step).await;
        }
    }

    async fn attempt(&self, fleet: &Fleet, job: &Move) -> Attempt {
        let Leader { report, url } = job.group.leader(self.session, fleet).await?;
        let new = report.members.iter().find(|it| it.id == self.new.id);
        let must_wait = is_changing(&report) && !is_urgent(&report, self.old, self.new.id);
        let change = match must_wait {
            true => None,
            false => {
                match change_for(&job.group, &report, self.old, &self.new)
                    .map_err(Miss::Rejected)?
                {
                    None => return Ok(Outcome::Already),
                    change => change,
                }
            }
        };

        if self.dry_run.is_set {
            return Ok(Outcome::Planned(format!(
                "would move to host {} at {}",
                self.new.id, self.new.address
            )));
        }

        if new.is_some_and(|it| !it.voter && it.address != self.new.address)
            && !is_heard(&report, self.new.id)
        {
            return Err(self.correct_address(&url, &report).await);
        }

        let Some(change) = change else {
            if new.is_some() {
                self.watch(fleet, job, report.id, &url)
                    .await
                    .map_err(|reason| job.give_up(reason))?;
            }
            let text = "a membership change is in progress: see `status --group`, and `abort`";
            return Err(Miss::Elsewhere(Failure::new(text)));
        };

        if let Some(reason) = self.general_stall() {
            return Err(job.give_up(format!("not begun, because {reason}")));
        }

        let stalled = async {
            let sent = Instant::now();
            loop {
                if let Err(reason) = self.watch(fleet, job, report.id, &url).await {
                    return reason;
                }
                if self
                    .session
                    .within()
                    .is_some_and(|within| sent.elapsed() >= within)
                {
                    return "the leader has not completed the change in time".to_owned();
                }
            }
        };

        // No request timeout: it would hide the reason for the stall.
        let session = self.session.without_timeout();
        tokio::select! {
            changed = session.exchange::<Changed>(&url, "/members", &change) => {
                changed?;
                self.last_progress.set(Instant::now());
                Ok(Outcome::Done)
            }
            reason = stalled => {
                self.last_stall.replace(Some(reason.clone()));
                Err(job.give_up(reason))
            }
        }
    }

    /// The reason for the last stall, if no move at all has made progress for a while. Starting
    /// further moves would only leave more changes to abort.
    fn general_stall(&self) -> Option<String> {
        let is_general = self.last_progress.get().elapsed() >= self.session.wait_max() / 2;
        self.last_stall.borrow().clone().filter(|_| is_general)
    }

    /// Corrects the new host's address in the group's membership. Returns the error that makes the
    /// group wait for the next round.
    async fn correct_address(&self, url: &str, leader: &NodeReport) -> Miss {
        let change = ChangeRequest {
            set_address: vec![self.new.clone()],
            unchanged_since: Some(leader.membership_at),
            ..ChangeRequest::default()
        };
        // The change takes effect at once, but its response comes only when the running move has
        // ended. So do not wait for it.
        match timeout(
            LOOK_EVERY,
            self.session.exchange::<Changed>(url, "/members", &change),
        )
        .await
        {
            Ok(Err(miss)) => miss,
            Ok(Ok(_)) | Err(_) => Miss::Elsewhere(Failure::new(
                "the address of the new host is being corrected",
            )),
        }
    }

    /// Waits while the leader on `host` changes the membership. A large replica may need hours, so
    /// without `--within` this fails only if the new replica is stuck.
    async fn watch(&self, fleet: &Fleet, job: &Move, host: u64, url: &str) -> Result<(), String> {
        let path = for_node(host, "/status");
        let mut since = Instant::now();
        loop {
            sleep(LOOK_EVERY).await;
            let leader = match self.session.look::<NodeReport>(url, &path).await {
                Ok(report) if report.role == "leader" && is_changing(&report) => report,
                Ok(_) | Err(_) => return Ok(()),
            };
            let obstacle = self.obstacle(fleet, &leader).await;
            if obstacle.is_none() {
                self.last_progress.set(Instant::now());
                if self.session.within().is_none() {
                    since = Instant::now();
                }
            }
            if since.elapsed() >= self.session.wait_max() {
                return Err(
                    obstacle.unwrap_or_else(|| "the new replica is still catching up".into())
                );
            }
            if let Some(reason) = obstacle.filter(|_| since.elapsed() >= TELL_AFTER) {
                self.tally.waits(job.group.id, &reason);
            }
        }
    }

    /// The reason why the new replica does not catch up. `None` if it does.
    async fn obstacle(&self, fleet: &Fleet, leader: &NodeReport) -> Option<String> {
        let NewMember { id, address } = &self.new;
        let look = async {
            self.session
                .look::<HostReport>(fleet.host(*id)?.1, &for_node(*id, "/host"))
                .await
        };
        let host = look.await.unwrap_or_default();
        if host.disk_is_full {
            return Some(format!("the disk of host {id} is full: free some space"));
        }
        if is_heard(leader, *id) {
            return None;
        }
        Some(match host.verdict.decline_reason {
            Some(reason) => format!("host {id} declines replicas: {reason}"),
            None => format!(
                "host {id} does not respond at {address}: check the address, and that it runs and has room for more groups"
            ),
        })
    }
}

impl Move {
    /// Counts a rejection, and turns the first few into transient errors.
    fn count(&self, miss: Miss) -> Miss {
        if miss.is_transient() {
            return miss;
        }
        self.rejections.set(self.rejections.get() + 1);
        if self.rejections.get() < REJECTIONS_MAX {
            Miss::Elsewhere(miss.failure())
        } else {
            miss
        }
    }

    fn give_up(&self, reason: String) -> Miss {
        self.rejections.set(REJECTIONS_MAX);
        Miss::Rejected(Failure::new(reason))
    }
}

/// Whether the leader has recently heard the replica on this host.
fn is_heard(leader: &NodeReport, host: u64) -> bool {
    const RECENT_MILLIS: u64 = 10_000;
    let member = leader.members.iter().find(|it| it.id == host);
    let progress = member.and_then(|it| it.progress.as_ref());
    progress.is_some_and(|it| it.incarnation.is_some() && it.last_contact < RECENT_MILLIS)
}

fn is_changing(leader: &NodeReport) -> bool {
    leader.changing_to.is_some()
        || leader.voter_sets.len() > 1
        || leader.membership_at.index.get() > leader.committed
}

/// Whether `old` is a dead voter whose replacement supersedes the change in progress, and is not that change itself.
fn is_urgent(leader: &NodeReport, old: u64, new: u64) -> bool {
    let verdict = Verdict::new(leader, &[]);
    let is_dead = matches!(verdict.fault(old), Some(Fault::Silent(_)));
    let is_voter = matches!(leader.voter_sets.as_slice(), [voters] if voters.contains(&old));
    let is_member = leader.members.iter().any(|it| it.id == new);

    is_dead && is_voter && (!is_member || verdict.is_moving())
}

/// The change that gives `new` the role of `old`. `None` if `old` is not a member.
fn change_for(
    group: &Group,
    leader: &NodeReport,
    old: u64,
    new: &NewMember,
) -> Result<Option<ChangeRequest>, Failure> {
    let votes = |id| {
        leader
            .members
            .iter()
            .find(|it| it.id == id)
            .map(|it| it.voter)
    };
    let mut change = ChangeRequest {
        remove: vec![old],
        unchanged_since: Some(leader.membership_at),
        ..ChangeRequest::default()
    };

    match (votes(old), votes(new.id)) {
        (None, _) => return Ok(None),
        (Some(true), None) => change.add.push(new.clone()),
        (Some(false), None) => change.add_learners.push(new.clone()),
        (Some(true), Some(false)) => change.promote.push(new.id),
        (Some(_), Some(_)) => {
            return Err(Failure::new(format!(
                "host {} is already a member, so the group would lose a replica: replace host {old} with a different host, \
                 or use `remove {old} --group {}`",
                new.id,
                group.candidate().reference()
            )));
        }
    }
    Ok(Some(change))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{HostView, PeerReport};

    #[test]
    fn the_new_host_is_never_added_at_a_wildcard_address() {
        let address = |given, dialed: &str, listening: &str| {
            let mut peer = PeerReport::default();
            peer.id = 4;
            peer.address = dialed.into();
            let hosts = [(1, "a:1", vec![peer]), (4, listening, vec![])].map(|(id, at, peers)| {
                let mut report = HostReport::default();
                report.id = id;
                report.address = Some(at.into());
                report.peers = peers;

                let mut view = HostView::default();
                view.id = id;
                view.url = Some(String::new());
                view.report = Some(report);
                view
            });
            check(&Fleet(hosts.into()), 2, 4, given)
                .ok()
                .map(|new| new.address)
        };
        assert_eq!(
            address(Some("given:1"), "dialed:1", "own:1").unwrap(),
            "given:1"
        );
        assert_eq!(address(None, "dialed:1", "own:1").unwrap(), "dialed:1");
        assert_eq!(address(None, "", "own:1").unwrap(), "own:1");
        assert_eq!(address(None, "", "0.0.0.0:7000"), None);
        assert_eq!(address(None, "", "[::]:7000"), None);
    }
}
