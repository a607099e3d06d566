//! Finds the cluster's directory and joins it, or bootstraps one.
//!
//! Hosts start in any order, and any of them may have lost its disk, yet they must end up with one
//! directory. So they exchange greetings. Every directory has its own id, and a host joins the
//! greatest, so a rebuilt directory supersedes the former one. The host that it joins through is
//! its *guide*.
//!
//! Two rules prevent split brain: no host leaves an established cluster (see `Ties` in `messages`)
//! for a different one, and a disk that has had a directory never bootstraps a second. A host that
//! must not serve, because a greater directory has rejected it or not admitted it yet, records an
//! `Exclusion`.

use std::collections::{BTreeMap, BTreeSet};
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use raft_base::erased::join_all;
use raft_core::membership::Membership;
use tokio::time::{Instant, sleep};

use super::orphans::peer;
use super::task::{Round, Task};
use crate::api::Problem;
use crate::api::directory::{HostRecord, HostState};
use crate::cluster::contacts::{DiskRecord, Exclusion};
use crate::cluster::current::CurrentReplica;
use crate::cluster::errors::{invalid, rejected};
use crate::cluster::inbox::{Inbox, Inboxes};
use crate::cluster::local::{ANSWER_WITHIN, AWAITS_OPERATOR, LocalContext};
use crate::cluster::messages::{Answer, Hello, Question};
use crate::cluster::state::{Command, HostChange};
use crate::directory_id::{self, are_related};

/// The pause between greetings doubles between these bounds.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// A host that knows no other host waits this long before it bootstraps. It may have lost its disk,
/// and its cluster needs time to reach it.
const ALONE_AFTER: Duration = Duration::from_secs(2);
/// If all hosts are set to join, and their configurations list exactly each other, they bootstrap
/// only if there are this many. Two may list each other by mistake, for instance through a load
/// balancer.
const MUTUAL_HOSTS_MIN: usize = 3;

pub(super) struct Formation {
    started: Instant,
    pause: Duration,
    /// The host that has last answered at each URL.
    answered: BTreeMap<String, u64>,
    /// The message that the last round has for operators, if this host has never had a directory,
    /// found two clusters, and joined neither.
    choice: Option<String>,
}

impl Task for Formation {
    fn inbox(all: &Inboxes) -> &Inbox {
        &all.formation
    }

    async fn round(&mut self, local: &Arc<LocalContext>) -> Round {
        read_disk(local).await?;
        suggest_addresses(local).await?;
        let is_settled = self.greet(local).await;
        suggest_addresses(local).await?;

        let own = local.hello();
        let hellos = Vec::from_iter(local.contacts.lock().hellos.values().cloned());
        let guide = hellos
            .iter()
            .filter(|it| it.is_led)
            .max_by_key(|it| it.rank());
        ask_foreign_cluster(local, &own).await;
        advise_operator(local, &[hellos.as_slice(), from_ref(&own)].concat());

        let choice = guide.and_then(|guide| choice_of_clusters(&own, guide, &hellos));
        if let Some(reason) = choice.as_ref().filter(|_| choice != self.choice) {
            local.environment.tell("directory", reason.clone());
        }
        self.choice = choice;

        match guide {
            Some(_) if self.choice.is_some() => {}
            Some(guide) if guide.rank() > own.rank() => follow(local, own, guide).await?,
            _ if own.is_led => {
                // Lift the exclusion only if this host's directory is greater than the excluding
                // one, or is of the same cluster. A host of an unrelated second cluster stays out
                // of service even while the first cluster is unreachable.
                local.contacts.lock().exclusion.take_if(|it| {
                    own.directory
                        .is_some_and(|own| own > it.directory || are_related(own, it.directory))
                });

                let register = Command::Host(local.id, HostChange::Register(own.profile));
                local.current()?.update(vec![register]).await?;
                if is_settled {
                    self.pause = PAUSE_MIN;
                    return Ok(None);
                }
            }
            _ => {
                if may_bootstrap(local, &own, &hellos) {
                    if hellos.is_empty() && self.started.elapsed() < ALONE_AFTER {
                        return Ok(Some(PAUSE_MIN));
                    }

                    // Read the disk again: the host may have deleted a replica of a directory
                    // during the greetings.
                    if read_disk(local).await?.former.is_none() {
                        begin(local).await?;
                    }
                }
            }
        }

        self.pause = PAUSE_MAX.min(2 * self.pause);
        Ok(Some(self.pause))
    }
}

impl Formation {
    pub(super) fn new() -> Self {
        Self {
            started: Instant::now(),
            pause: PAUSE_MIN,
            answered: BTreeMap::new(),
            choice: None,
        }
    }

    /// Greets the hosts that are not known to work in the same directory. Returns `true` if no host
    /// needed a greeting.
    async fn greet(&mut self, local: &LocalContext) -> bool {
        let mut urls = all_urls(local);
        self.answered.retain(|url, _| urls.contains(url));
        let own = local.hello();
        let settled = settled_hosts(local);
        urls.retain(|url| {
            let is_there = |it: &HostRecord| {
                it.url.as_ref() == Some(url) || self.answered.get(url) == Some(&it.id)
            };
            own.profile.url.as_ref() != Some(url) && !settled.iter().any(is_there)
        });
        let former = local.contacts.lock().hellos.clone();
        let former_foreign = local.contacts.lock().foreign.clone();
        let ask = |url| local.ask_at(url, None, Question::Hello(own.clone()), ANSWER_WITHIN);
        let questions = Vec::from_iter(urls.iter().map(String::as_str).map(ask));
        let answers = join_all(questions).await;
        let configured = local.environment.configured_urls();
        let known = local.known_hosts();

        let mut contacts = local.contacts.lock();
        // Drop the old greetings, but keep any that arrived during this round.
        contacts
            .hellos
            .retain(|id, hello| former.get(id) != Some(hello));
        contacts
            .foreign
            .retain(|address, hello| former_foreign.get(address) != Some(hello));

        let mut silent_urls = Vec::new();
        for (url, answer) in urls.iter().zip(answers) {
            if let Answer::Hello(hello) = answer {
                if !own.is_foreign_to(&hello) {
                    self.answered.insert(url.clone(), hello.id);
                }
                contacts.hear(&own, &hello);
            } else if configured.contains(url) {
                silent_urls.push(url.clone());
            }
        }

        contacts.listed = configured
            .iter()
            .filter_map(|url| self.answered.get(url).copied())
            .chain([local.id])
            .collect();

        let silent = known.iter().filter(|id| !contacts.hellos.contains_key(id));
        let silent = Vec::from_iter(silent.map(|id| format!("host {id}")));
        let unanswered = if silent.is_empty() {
            silent_urls
        } else {
            silent
        };
        if own.directory.is_none() && unanswered.is_empty() != own.reaches_all {
            // This host's `reaches_all` has changed. Greet again at once, because the host that
            // will bootstrap is waiting for it.
            local.inboxes.formation.wake();
        }
        contacts.unanswered = Some(unanswered);
        urls.is_empty()
    }
}

/// Reads the disk's history from the catalog's tombstones, and stores it in the contacts.
async fn read_disk(local: &LocalContext) -> Result<DiskRecord, Problem> {
    let deleted = local
        .layer
        .former_replicas(directory_id::OF_TOMBSTONES)
        .await?;
    let newest = deleted.into_iter().max_by_key(|it| it.group);
    let groups = local.host.status().await?.groups;

    let disk = DiskRecord {
        former: newest.map(|it| it.group),
        was_removed: newest.is_some_and(|it| it.was_removed),
        has_groups: groups.total() > 0,
        is_in_use: groups.leader + groups.follower > 0,
    };
    local.contacts.lock().disk = Some(disk);
    Ok(disk)
}

/// Whether this host should bootstrap the cluster: it has the lowest id among the hosts that may,
/// all hosts reach each other, and none has had a directory.
fn may_bootstrap(local: &LocalContext, own: &Hello, others: &[Hello]) -> bool {
    let all = || others.iter().chain([own]);
    let are_new = all().all(|it| it.recorded_directory().is_none() && it.reaches_all);

    let mut first = all().filter(|it| !it.ties.only_joins).map(|it| it.id).min();
    if first.is_none() && (list_each_other(own, all()) || share_groups(local, others)) {
        // All hosts are set to join, but there is evidence that they are themselves the cluster.
        first = all().map(|it| it.id).min();
    }

    are_new && first == Some(own.id)
}

/// Whether enough hosts have answered at the URLs in the configuration of `host`, and they all list
/// the same hosts, as the `[peers]` of a cluster's first hosts do.
fn list_each_other<'a>(host: &Hello, all: impl Iterator<Item = &'a Hello>) -> bool {
    let listed = &host.ties.listed;
    let agreeing = all.filter(|it| it.ties.listed == *listed).count();
    agreeing == listed.len() && agreeing >= MUTUAL_HOSTS_MIN
}

/// Whether there are several new hosts that are all set to join, and every address in their
/// configuration leads to one of them. That happens when all name the first host.
///
/// It does not prove that the cluster is new: its other hosts may be down, or hidden by a load
/// balancer.
fn join_only_each_other(all: &[Hello]) -> bool {
    let ids = BTreeSet::from_iter(all.iter().map(|it| it.id));
    let is_waiting = |host: &Hello| {
        let is_new = host.ties.only_joins && host.recorded_directory().is_none();
        is_new && host.reaches_all && host.ties.listed.is_subset(&ids)
    };
    ids.len() > 1 && all.iter().all(is_waiting)
}

/// The message for operators if this host has never had a directory, and sees both the cluster of
/// `guide` and a second one. Nothing shows which is the right one, so the host joins neither.
fn choice_of_clusters(own: &Hello, guide: &Hello, others: &[Hello]) -> Option<String> {
    if own.recorded_directory().is_some() {
        return None;
    }

    // Retired and outranked hosts do not serve, so they do not count as a second cluster.
    let serves =
        |host: &Hello| host.is_led && !host.ties.is_retired && host.ties.outranked_at.is_none();
    let second = others
        .iter()
        .find(|host| serves(host) && host.is_foreign_to(guide))?;

    Some(format!(
        "host {} joins no cluster yet, because two have the same name: host {} at {} and host {} at {} have different cluster \
         directories. Stop the hosts of the wrong cluster, and this host then joins the other one",
        own.id, guide.id, guide.profile.address, second.id, second.profile.address
    ))
}

/// Logs the fix, once, if the hosts are all waiting to join each other.
fn advise_operator(local: &LocalContext, all: &[Hello]) {
    let will_bootstrap = all.iter().any(|host| list_each_other(host, all.iter()));
    let awaits_operator = join_only_each_other(all) && !will_bootstrap;

    let was_told = std::mem::replace(&mut local.contacts.lock().awaits_operator, awaits_operator);
    if awaits_operator && !was_told {
        local
            .environment
            .tell("directory", AWAITS_OPERATOR.to_owned());
    }
}

/// Whether this host runs groups that a program has bootstrapped with some of `others`, and knows
/// no host beyond `others`.
fn share_groups(local: &LocalContext, others: &[Hello]) -> bool {
    let is_in_use = local.contacts.lock().disk.is_some_and(|it| it.is_in_use);
    let view = local.view();
    let known = local.known_hosts();

    is_in_use
        && known.iter().any(|id| view.hears(*id))
        && known.iter().all(|id| others.iter().any(|it| it.id == *id))
}

/// Asks to join the directory of `guide`.
async fn follow(local: &LocalContext, own: Hello, guide: &Hello) -> Result<(), Problem> {
    // The directory was recovered without this host's replica. Erase the replica, and the leader
    // will send a new one.
    if let Some(id) = own
        .directory
        .filter(|_| guide.directory == own.directory && guide.epoch > own.epoch)
    {
        local.host.erase(id).await?;
    }

    let question = Question::Join(own.profile);
    let answer = local
        .ask(guide.id, question, 2 * local.quorum_within())
        .await;

    let is_superseded =
        guide.ties.is_complete && own.directory.is_some() && own.directory < guide.directory;
    let reason = match answer {
        Answer::Rejected(reason) => Some(reason),
        _ if is_superseded => Some(format!(
            "host {} gives its own cluster directory up for that of host {}: if that lasts, check that the others reach it at {}",
            local.id, guide.id, local.options.address
        )),
        _ => None,
    };

    // The guide may belong to this host's own, superseded directory. Being admitted there must not
    // lift the exclusion.
    if reason.is_some() || local.outranked().is_none() {
        set_exclusion(local, guide, reason);
    }
    Ok(())
}

/// Asks a higher-ranking foreign cluster to take this host back. That cluster may know the host
/// from before it lost its disk, and may have retired it.
async fn ask_foreign_cluster(local: &LocalContext, own: &Hello) {
    let guide = local
        .contacts
        .lock()
        .foreign
        .values()
        .filter(|it| it.is_led && it.directory > own.directory)
        .max_by_key(|it| it.rank())
        .cloned();

    if let Some(guide) = guide
        && let Some(url) = &guide.profile.url
    {
        let question = Question::Rejoin(own.profile.clone());
        let answer = local
            .ask_at(url, Some(guide.id), question, 2 * local.quorum_within())
            .await;
        if let Answer::Rejected(reason) = answer {
            set_exclusion(local, &guide, Some(reason));
        }
    }
}

fn set_exclusion(local: &LocalContext, guide: &Hello, reason: Option<String>) {
    let exclusion = guide.directory.zip(reason);
    local.contacts.lock().exclusion = exclusion.map(|(directory, reason)| Exclusion {
        directory,
        url: guide.profile.url.clone(),
        reason,
    });
}

/// The admin URLs of all hosts that this one knows: from the configuration, announcements,
/// greetings, and its copies of directories.
fn all_urls(local: &LocalContext) -> BTreeSet<String> {
    let mut urls = BTreeSet::from_iter(local.environment.configured_urls());
    urls.extend(local.environment.announced_urls());
    urls.extend(
        local
            .contacts
            .lock()
            .hellos
            .values()
            .flat_map(|it| it.profile.url.iter().chain(&it.ties.outranked_at))
            .cloned(),
    );
    urls.extend(
        local
            .contacts
            .lock()
            .foreign
            .values()
            .filter_map(|it| it.profile.url.clone()),
    );
    for (_, copy) in local.options.copies.all() {
        let state = copy.read();
        let hosts = state
            .hosts
            .values()
            .filter(|it| it.state != HostState::Retired);
        urls.extend(hosts.filter_map(|it| it.profile.url.clone()));
    }
    urls
}

/// The hosts that need no greeting, because they are reachable, have joined this host's working
/// directory, and have not announced a higher-ranking one.
fn settled_hosts(local: &LocalContext) -> Vec<HostRecord> {
    let own = local.hello();
    let is_ready = own.is_led && local.current().is_ok_and(|it| it.check_complete().is_ok());
    let mut hosts = local.roster();
    let contacts = local.contacts.lock();
    let has_newer = |id| {
        contacts
            .hellos
            .get(&id)
            .is_some_and(|it| it.rank() > own.rank())
    };
    hosts.retain(|it| {
        is_ready && !it.is_silent && it.state != HostState::Joining && !has_newer(it.id)
    });
    hosts
}

/// Gives the transport further addresses to try for unreachable hosts, because those in the
/// memberships may be outdated. The last suggestion is tried first.
async fn suggest_addresses(local: &LocalContext) -> Result<(), Problem> {
    let mut peers = Vec::from_iter(local.roster().iter().map(|it| peer(it.id, &it.address)));
    peers.extend(
        local
            .options
            .peers
            .iter()
            .map(|(id, address)| peer(*id, address)),
    );
    peers.extend(
        local
            .contacts
            .lock()
            .hellos
            .values()
            .map(|it| peer(it.id, &it.profile.address)),
    );
    let view = local.view();
    peers.retain(|it| !it.address.is_empty() && !view.hears(it.id.get()));
    Ok(local.layer.suggest_addresses(peers).await?)
}

/// Starts a new directory at an operator's request, and returns when this host has reported its
/// groups to it.
pub(in crate::cluster) async fn rebuild(local: &LocalContext) -> Result<(), Problem> {
    read_disk(local).await?;
    Formation::new().greet(local).await;
    let mut hellos = Vec::from_iter(local.contacts.lock().hellos.values().cloned());
    hellos.push(local.hello());
    let newest = hellos.iter().max_by_key(|it| it.rank());
    if let Some(witness) = newest.filter(|it| it.is_led) {
        return Err(rejected(&format!(
            "the directory needs no rebuild, because host {} knows its leader: see `raftctl status`",
            witness.id
        )));
    }

    // No reachable host belongs to the cluster, so a new directory would not know whose groups to
    // wait for. It would bootstrap a second cluster.
    if hellos.iter().all(Hello::is_outsider) && !join_only_each_other(&hellos) {
        return Err(rejected(&format!(
            "host {} was removed from its cluster or has never joined it, and reaches none of its hosts: rebuild the directory \
             at one of those. For a new cluster, start all its hosts with empty data directories, so that every address in \
             `join` answers. A single host needs no `join`",
            local.id
        )));
    }

    begin(local).await?;
    let has_reported = |current: CurrentReplica| {
        current
            .copy
            .read()
            .hosts
            .get(&local.id)
            .is_some_and(|it| it.has_reported)
    };
    wait_until(local, || local.current().is_ok_and(has_reported)).await;
    Ok(())
}

/// Creates a directory with this host as its only voter. The directory decides nothing until every
/// host has reported its groups.
async fn begin(local: &LocalContext) -> Result<(), Problem> {
    let copied = local.options.copies.all().first().map(|(id, _)| *id);
    let greeted = local
        .contacts
        .lock()
        .hellos
        .values()
        .filter_map(Hello::recorded_directory)
        .max();
    let former = local.hello().recorded_directory().max(copied).max(greeted);

    let date = local.environment.date();
    let id = match former {
        Some(former) => directory_id::successor(former, date, local.id),
        None => directory_id::first(date, local.id),
    };
    let membership = Membership::of_voters([(local.id, &local.options.address)])
        .map_err(|error| invalid(&error))?;
    local
        .layer
        .create_internal(id, membership, local.quorum_within())
        .await?;
    local.environment.tell(
        "directory",
        format!("host {} has begun the cluster's directory", local.id),
    );
    wait_until(local, || local.view().directory_id() >= Some(id)).await;
    Ok(())
}

/// Waits for `is_done`, but only for a limited time. The background tasks carry on regardless.
async fn wait_until(local: &LocalContext, is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + 2 * local.quorum_within();
    while !is_done() && Instant::now() < deadline {
        sleep(PAUSE_MIN).await;
    }
}
