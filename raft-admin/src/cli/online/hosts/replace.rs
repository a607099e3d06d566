//! Moves all replicas of a host to a different one.
//!
//! It keeps no state of its own: the memberships say what is left, so it can be interrupted and repeated. Each change
//! names the membership that it was decided on, so it is also safe to retry after an unknown outcome.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::fleet::{Fleet, some_of};
use crate::api::{ChangeRequest, Changed, NewMember, NodeReport};
use crate::cli::failure::Failure;
use crate::cli::online::client::{LEADER_WITHIN, Miss, PAUSE, Session};
use crate::cli::terminal::{complain, progress, thousands};
use crate::health::listed::Listed;

/// The number of failures that are printed. The JSON has all.
const FAILURES_SHOWN: usize = 20;
/// A refusal may be due to a change of the leader or the membership, and then does not repeat itself.
const REFUSALS_MAX: usize = 3;

struct Replacement<'a> {
    session: &'a Session<'a>,
    fleet: Fleet,
    old: u64,
    new: NewMember,
}

#[derive(Default, Serialize)]
struct Outcome {
    /// The number of groups that the old host has left.
    moved: u64,
    /// The reason for each group that it has not left.
    failed: BTreeMap<u64, String>,
}

/// Replaces host `old` with host `new` in every group. An empty `address` is looked up.
pub(crate) async fn replace(
    session: &Session<'_>,
    (old, new): (u64, u64),
    address: &str,
) -> Result<(), Failure> {
    let fleet = Fleet::survey(session).await?;
    let new = check(&fleet, (old, new), address);
    let new = new.map_err(|reason| Failure::new(format!("nothing was done: {reason}")))?;
    let replacement = Replacement {
        session,
        fleet,
        old,
        new,
    };
    let outcome = replacement.run().await?;
    let (new, moved) = (replacement.new.id, thousands(outcome.moved));
    session.tell(
        &outcome,
        &format_args!("replicas moved from host {old} to host {new}: {moved}"),
    )?;
    if !outcome.failed.is_empty() {
        let failed = some_of(&Vec::from_iter(outcome.failed.into_keys()));
        return Err(Failure::new(format!(
            "host {old} is still a member of these groups: {failed}. Fix them, and repeat the command"
        )));
    }
    let silent = replacement.fleet.silent().map(|host| host.id);
    match Vec::from_iter(silent.filter(|id| *id != old)).as_slice() {
        [] => Ok(()),
        silent => Err(Failure::new(format!(
            "host {old} may still share groups with these hosts, which do not answer: {}. Repeat the command when they run or are replaced",
            some_of(silent)
        ))),
    }
}

/// Checks that the new host can take replicas, and finds its address.
fn check(fleet: &Fleet, (old, id): (u64, u64), address: &str) -> Result<NewMember, Failure> {
    if old == id {
        return Err(Failure::new("name two different hosts"));
    }
    let (new, _) = fleet.host(id)?;
    let peers = fleet.answering().flat_map(|(host, _)| &host.peers);
    let dialed = peers
        .filter(|peer| peer.id == id)
        .map(|peer| peer.address.as_str());
    let is_wildcard = |it: &str| {
        it.parse()
            .is_ok_and(|it: SocketAddr| it.ip().is_unspecified())
    };
    let listening = new.address.as_deref().filter(|it| !is_wildcard(it));
    let mut addresses = [address].into_iter().chain(dialed).chain(listening);
    let address = addresses.find(|it| !it.is_empty()).map(str::to_owned);
    let unknown =
        || format!("the address of host {id} is not known: use `replace {old} {id} HOST:PORT`");
    let address = address.ok_or_else(|| Failure::new(unknown()))?;
    Ok(NewMember { id, address })
}

impl Replacement<'_> {
    /// Lists the groups again until no further one turns up, because groups may be created meanwhile.
    async fn run(&self) -> Result<Outcome, Failure> {
        let (mut outcome, mut seen) = (Outcome::default(), BTreeSet::new());
        let within = self.session.within().unwrap_or(LEADER_WITHIN);
        loop {
            let query = format!("member={}", self.old);
            let groups = self.fleet.list(self.session, &query).await?;
            let groups = groups.into_iter().filter(|(id, _)| seen.insert(*id));
            let groups = groups.map(|(id, it)| (it.report.leader.is_none(), id, self.may_lead(it)));
            let mut groups: Vec<_> = groups.collect();
            if groups.is_empty() {
                return Ok(outcome);
            }
            // Groups without a leader come last and share one timeout, so that they delay no others.
            groups.sort_unstable();
            let (bar, listed) = (
                progress("replicas moved", groups.len() as u64),
                Instant::now(),
            );
            let moves = stream::iter(groups).map(async |(is_leaderless, group, hosts)| {
                let began = if is_leaderless {
                    listed
                } else {
                    Instant::now()
                };
                (
                    group,
                    self.move_replica(group, &hosts, (began, within)).await,
                )
            });
            let mut moves = moves.buffer_unordered(self.session.overrides().concurrency());
            while let Some((group, done)) = moves.next().await {
                bar.inc(1);
                let Err(failure) = done else {
                    outcome.moved += 1;
                    continue;
                };
                if outcome.failed.len() < FAILURES_SHOWN {
                    bar.suspend(|| complain(format_args!("group {group}: {failure}")));
                }
                outcome.failed.insert(group, failure.to_string());
            }
            bar.finish_and_clear();
        }
    }

    /// Returns when a membership without the old host is committed. Gives up `within` a time after it `began`, or after the
    /// move was last seen under way.
    async fn move_replica(
        &self,
        group: u64,
        hosts: &[u64],
        (mut began, within): (Instant, Duration),
    ) -> Result<(), Failure> {
        let mut refusals = 0;
        loop {
            let failure = match self.find_leader(group, hosts).await {
                None => Failure::new("no leader answers: see `status --group`"),
                Some((leader, _)) if is_changing(&leader) => {
                    // An interrupted run has left this change. A large replica may need hours for it.
                    let is_move = leader.members.iter().any(|it| it.id == self.new.id);
                    if is_move && self.session.within().is_none() {
                        began = Instant::now();
                    }
                    Failure::new(
                        "a membership change is in progress: see `status --group`, and `abort`",
                    )
                }
                Some((leader, url)) => {
                    let Some(change) = change_for(&leader, self.old, &self.new)? else {
                        return Ok(());
                    };
                    let sent = Instant::now();
                    match self
                        .session
                        .exchange::<Changed>(&url, "/members", &change)
                        .await
                    {
                        Ok(_) => return Ok(()),
                        Err(Miss::Refused(failure) | Miss::NoReplica(failure))
                            if refusals + 1 == REFUSALS_MAX =>
                        {
                            return Err(failure);
                        }
                        Err(miss) => {
                            let is_refusal = matches!(miss, Miss::Refused(_) | Miss::NoReplica(_));
                            if is_refusal && self.session.within().is_none() {
                                began += sent.elapsed();
                            }
                            refusals += usize::from(is_refusal);
                            miss.failure()
                        }
                    }
                }
            };
            if began.elapsed() >= within {
                return Err(failure);
            }
            sleep(PAUSE).await;
        }
    }

    /// The hosts that may lead a group, the likeliest first. The leader need not have listed it: it is the first member
    /// to learn that the old host has left.
    fn may_lead(&self, listed: Listed) -> Vec<u64> {
        let mut hosts = listed.hosts;
        let members = listed.report.members.iter().map(|it| it.id);
        for host in members.chain([self.new.id]) {
            if !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        hosts
    }

    /// The report of the group's leader, and the group's URL there.
    async fn find_leader(&self, group: u64, hosts: &[u64]) -> Option<(NodeReport, String)> {
        for (_, url) in hosts.iter().filter_map(|it| self.fleet.host(*it).ok()) {
            let url = format!("{url}/groups/{group}");
            let report = self.session.look::<NodeReport>(&url, "/status").await;
            if let Some(leader) = report.ok().filter(|it| it.role == "leader") {
                return Some((leader, url));
            }
        }
        None
    }
}

fn is_changing(leader: &NodeReport) -> bool {
    leader.changing_to.is_some()
        || leader.voter_sets.len() > 1
        || leader.membership_at.index.get() > leader.committed
}

/// The change that gives `new` the role of `old`. `None` if `old` is not a member.
fn change_for(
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
                new.id, leader.group
            )));
        }
    }
    Ok(Some(change))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{HostReport, HostView, PeerReport};

    #[test]
    fn the_new_host_is_never_added_at_a_wildcard_address() {
        let address = |given, dialed: &str, listening: &str| {
            let peer = PeerReport {
                id: 4,
                address: dialed.into(),
                ..PeerReport::default()
            };
            let hosts =
                [(1, "a:1", vec![peer]), (4, listening, vec![])].map(|(id, at, peers)| HostView {
                    id,
                    url: Some(String::new()),
                    report: Some(HostReport {
                        id,
                        address: Some(at.into()),
                        peers,
                        ..HostReport::default()
                    }),
                    error: None,
                });
            check(&Fleet(hosts.into()), (2, 4), given)
                .ok()
                .map(|new| new.address)
        };
        assert_eq!(address("given:1", "dialed:1", "own:1").unwrap(), "given:1");
        assert_eq!(address("", "dialed:1", "own:1").unwrap(), "dialed:1");
        assert_eq!(address("", "", "own:1").unwrap(), "own:1");
        assert_eq!(address("", "", "0.0.0.0:7000"), None);
        assert_eq!(address("", "", "[::]:7000"), None);
    }
}
