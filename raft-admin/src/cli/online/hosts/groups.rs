//! Lists, creates, restarts and deletes groups.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::fleet::Fleet;
use crate::api::{Deleted, Extended, GroupList, GroupReport, NewGroup, NewMember};
use crate::cli::bulk::some_of;
use crate::cli::failure::Failure;
use crate::cli::online::client::{AdminClient, Session};
use crate::cli::terminal::{Table, complain};
use crate::health::listed::Listed;

/// The options of `groups`.
#[derive(Clone, Debug, Args)]
pub struct ListGroups {
    /// Only groups with a replica in this state.
    #[arg(long, value_parser = ["starting", "leader", "follower", "leaderless", "stopped", "deleting"])]
    state: Option<String>,
    /// Only groups with a replica that has this finding of the health verdict, such as degraded or no_tolerance.
    #[arg(long, value_name = "NAME")]
    finding: Option<String>,
    /// Only groups with a member that does not answer or is catching up.
    #[arg(long)]
    behind: bool,
    /// Only groups whose label contains this text.
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    /// Only groups with this member.
    #[arg(long, value_name = "ID")]
    member: Option<u64>,
    /// Only groups with this leader.
    #[arg(long, value_name = "ID")]
    leader: Option<u64>,
    /// Only the replicas on this host.
    #[arg(long, value_name = "ID")]
    host: Option<u64>,
    #[command(flatten)]
    client: AdminClient,
}

/// The options of `create-group`.
#[derive(Clone, Debug, Args)]
pub struct CreateGroup {
    /// A group id that was never used.
    id: u64,
    /// The voters, each with the address where the other hosts reach it.
    #[arg(required = true, value_name = "ID=HOST:PORT", value_parser = member)]
    voters: Vec<NewMember>,
    /// A text for lists, by which a service may also choose the state machine.
    #[arg(long, value_name = "TEXT")]
    label: Option<String>,
    /// Succeed if the group exists with this label, whatever members it has by now.
    #[arg(long)]
    if_absent: bool,
    #[command(flatten)]
    client: AdminClient,
}

/// The options of `restart-group`.
#[derive(Clone, Debug, Args)]
pub struct RestartGroup {
    /// The id or the name of the group.
    id: String,
    /// The host of the replica.
    #[arg(long, value_name = "ID")]
    host: u64,
    #[command(flatten)]
    client: AdminClient,
}

/// The options of `discard-group` and `destroy-group`.
#[derive(Clone, Debug, Args)]
pub struct DeleteGroup {
    /// The id or the name of the group.
    id: String,
    /// The host of the replica.
    #[arg(long, value_name = "ID")]
    host: Option<u64>,
    /// Confirm the command.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    client: AdminClient,
}

/// The replica that gets a request to delete.
struct Target {
    group: u64,
    host: u64,
    url: String,
    /// The group with its label, for people.
    name: String,
}

/// The host whose replica a row describes.
#[derive(serde::Serialize)]
struct Origin {
    host: u64,
}

impl ListGroups {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open_hosts()?;
        let fleet = survey_of(&session, self.host).await?;
        for host in fleet.silent() {
            let (id, error) = (host.id, host.error.as_deref().unwrap_or_default());
            complain(format_args!(
                "warning: the replicas of host {id} are not listed: {error}"
            ));
        }
        let groups = fleet.list(&session, &self.query()).await?;
        let rows = groups
            .into_values()
            .filter_map(|Listed { report, hosts, .. }| {
                let more = Origin {
                    host: *hosts.first()?,
                };
                Some(Extended { base: report, more })
            });
        let rows: Vec<_> = rows.collect();
        session.tell(&rows, &table(&rows))
    }

    fn query(&self) -> String {
        let encoded = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        let parts = [
            self.state.as_ref().map(|state| format!("state={state}")),
            self.finding
                .as_deref()
                .map(|name| format!("finding={}", encoded(name))),
            self.behind.then(|| "behind=true".to_owned()),
            self.label
                .as_deref()
                .map(|text| format!("label={}", encoded(text))),
            self.member.map(|id| format!("member={id}")),
            self.leader.map(|id| format!("leader={id}")),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join("&")
    }
}

fn table(rows: &[Extended<GroupReport, Origin>]) -> Table {
    let mut table = Table::new([
        "group",
        "host",
        "state",
        "leader",
        "term",
        "committed",
        "voters",
        "learners",
        "behind",
        "label",
        "",
    ]);
    for Extended { base: group, more } in rows {
        let members = |votes| {
            let members = group.members.iter().filter(|it| it.voter == votes);
            some_of(&Vec::from_iter(members.map(|it| it.id)))
        };
        let changing = (group.changing_to.as_ref()).map(|goal| format!("changing to {goal}"));
        table.row([
            group.id.to_string(),
            more.host.to_string(),
            group.state.clone(),
            group.leader.map_or("-".into(), |id| id.to_string()),
            group.term.to_string(),
            group.committed.to_string(),
            members(true),
            members(false),
            some_of(&group.behind),
            group.label.clone(),
            group.problem.clone().or(changing).unwrap_or_default(),
        ]);
    }
    table
}

impl CreateGroup {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open_hosts()?;
        let (fleet, id) = (Fleet::survey(&session).await?, self.id);
        // The host that creates it sees only its own replicas.
        let mut found = replicas(&session, &fleet, id).await?;
        let is_named = |host: u64| self.voters.iter().any(|voter| voter.id == host);
        found.sort_by_key(|(host, replica)| (!is_named(*host), replica.leader.is_none()));
        let (_, url) = match found.first() {
            Some((host, _)) if self.if_absent && is_named(*host) => fleet.host(*host)?,
            Some((_, replica)) if self.if_absent => return self.accept_moved(&session, replica),
            Some((host, _)) => {
                let text = format!(
                    "nothing was done: group {id} exists on host {host}. Choose a new id, or add --if-absent"
                );
                return Err(Failure::new(text));
            }
            None => {
                let hosts = self.voters.iter().map(|voter| fleet.host(voter.id));
                let hosts: Vec<_> = hosts.collect::<Result<_, _>>()?;
                *hosts.first().ok_or_else(|| Failure::new("name a voter"))?
            }
        };
        let mut new = NewGroup::default();
        new.id = id;
        new.label = self.label.clone().unwrap_or_default();
        new.voters = self.voters.clone();
        let path = match self.if_absent {
            true => "/groups?if_absent=true",
            false => "/groups",
        };
        for (host, _) in fleet.answering() {
            if found.is_empty() && is_named(host.id) && host.disk_is_full {
                complain(format_args!(
                    "warning: the disk of host {} is full, and the first election needs every voter: free some space",
                    host.id
                ));
            }
        }
        let created: GroupReport = match session.post(url, path, &new).await {
            Ok(created) => created,
            Err(failure) => return Err(self.with_declines(&session, failure).await),
        };
        let outcome = if found.is_empty() {
            "is created"
        } else {
            "exists"
        };
        session.tell(&created, &format_args!("group {id} {outcome}"))
    }

    /// Adds the reasons of the hosts that have declined their replica. The host that creates the group does not learn them.
    async fn with_declines(&self, session: &Session<'_>, failure: Failure) -> Failure {
        let Ok(fleet) = Fleet::survey(session).await else {
            return failure;
        };
        let declines = fleet.answering().filter_map(|(host, _)| {
            let verdict = host
                .verdict
                .as_ref()
                .filter(|it| it.declined_group == Some(self.id))?;
            let reason = verdict.decline_reason.as_ref()?;
            Some(format!(
                ". Host {} has declined its replica: {reason}",
                host.id
            ))
        });
        Failure::new(format!("{failure}{}", String::from_iter(declines)))
    }

    /// The group has left all the named voters, and a host that is not one of them would reject the request.
    fn accept_moved(&self, session: &Session<'_>, replica: &GroupReport) -> Result<(), Failure> {
        let GroupReport { id, label, .. } = replica;
        if label != self.label.as_deref().unwrap_or_default() {
            return Err(Failure::new(format!(
                "group {id} exists with the label {label:?}: use that label, or choose a new id"
            )));
        }
        session.tell(replica, &format_args!("group {id} exists"))
    }
}

impl RestartGroup {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open_hosts()?;
        let id = session.id_of(&self.id).await?;
        let host = self.host;
        let (fleet, path) = (
            Fleet::survey(&session).await?,
            format!("/groups/{id}/restart"),
        );
        let replica: GroupReport = session.post(fleet.host(host)?.1, &path, &()).await?;
        session.tell(
            &replica,
            &format_args!("the replica of group {id} on host {host} runs"),
        )
    }
}

impl DeleteGroup {
    pub(super) async fn discard(&self) -> Result<(), Failure> {
        let session = self.client.open_hosts()?;
        let target = self.find(&session).await?;
        let replica = format!("the replica on host {} of {}", target.host, target.name);
        self.confirm(&format!("this deletes {replica}"))?;
        let done = self.send(&session, &target, "discard").await?;
        session.tell(
            &done,
            &format_args!("deleted {replica}: {}", fate_of_data(&done)),
        )
    }

    pub(super) async fn destroy(&self) -> Result<(), Failure> {
        let session = self.client.open_hosts()?;
        let target = self.find(&session).await?;
        let Target { host, name, .. } = &target;
        self.confirm(&format!(
            "this deletes the data on every host of {name}. If the group cannot commit that, host {host} acts alone"
        ))?;
        let done = self.send(&session, &target, "destroy").await?;
        let text = match done.committed {
            Some(false) => format!(
                "host {host} has acted alone, because {name} could not commit its destruction: {}\n\
                 the other members set their replicas aside when they hear of it, and may serve the group until then",
                fate_of_data(&done)
            ),
            Some(true) | None => format!(
                "deleted the data on every host of {name}. A host that is down deletes its replica when it returns"
            ),
        };
        session.tell(&done, &text)
    }

    async fn find(&self, session: &Session<'_>) -> Result<Target, Failure> {
        let id = session.id_of(&self.id).await?;
        let fleet = survey_of(session, self.host).await?;
        let mut found = replicas(session, &fleet, id).await?;
        // A replica that runs can tell the other members.
        found.sort_by_key(|(_, replica)| replica.members.is_empty());
        let Some((host, GroupReport { label, .. })) = found.first() else {
            return Err(not_found(session, &fleet, id).await);
        };
        Ok(Target {
            group: id,
            host: *host,
            url: fleet.host(*host)?.1.to_owned(),
            name: format!("group {id} (label {label:?})"),
        })
    }

    fn confirm(&self, effect: &str) -> Result<(), Failure> {
        match self.yes {
            true => Ok(()),
            false => Err(Failure::new(format!(
                "nothing was done: {effect}. To confirm, add --yes"
            ))),
        }
    }

    async fn send(
        &self,
        session: &Session<'_>,
        target: &Target,
        route: &str,
    ) -> Result<Deleted, Failure> {
        let path = format!(
            "/groups/{}/{route}{}",
            target.group,
            session.overrides().query()
        );
        session.post(&target.url, &path, &()).await
    }
}

fn fate_of_data(done: &Deleted) -> String {
    match done.copy {
        Some(copy) => format!(
            "the data is set aside as copy {copy}. See `copies {}`",
            done.group
        ),
        None => "no copy is kept".to_owned(),
    }
}

/// The failure for a group without replicas, with the reasons of the hosts that know that it does not exist.
async fn not_found(session: &Session<'_>, fleet: &Fleet, group: u64) -> Failure {
    let path = format!("/groups/{group}/status");
    let answers = fleet
        .each(async |url| session.look::<Value>(url, &path).await)
        .await;

    let reasons: BTreeSet<&str> = answers
        .iter()
        .filter_map(|(_, answer)| answer.as_ref().err()?.problem())
        .filter(|problem| problem.status() == StatusCode::NOT_FOUND)
        .map(|problem| problem.message.as_str())
        .collect();
    let reason = if reasons.is_empty() {
        "see `groups`".to_owned()
    } else {
        Vec::from_iter(reasons).join("; ")
    };
    Failure::new(format!("no replica of group {group} was found: {reason}"))
}

/// All hosts, or only one, which must answer.
pub(super) async fn survey_of(session: &Session<'_>, only: Option<u64>) -> Result<Fleet, Failure> {
    let mut fleet = Fleet::survey(session).await?;
    if let Some(id) = only {
        fleet.host(id)?;
        fleet.0.retain(|host| host.id == id);
    }
    Ok(fleet)
}

/// The replicas of one group, in any state, with their hosts.
pub(super) async fn replicas(
    session: &Session<'_>,
    fleet: &Fleet,
    group: u64,
) -> Result<Vec<(u64, GroupReport)>, Failure> {
    let after = group.checked_sub(1).map(|last| format!("&after={last}"));
    let path = format!("/groups?limit=1{}", after.unwrap_or_default());
    let mut found = Vec::new();
    for (host, page) in fleet
        .each(async |url| session.look::<GroupList>(url, &path).await)
        .await
    {
        let own = page?.groups.into_iter().find(|it| it.id == group);
        found.extend(own.map(|replica| (host, replica)));
    }
    Ok(found)
}

fn member(text: &str) -> Result<NewMember, String> {
    let parsed = text.split_once('=').and_then(|(id, address)| {
        let (id, address) = (id.parse().ok()?, address.to_owned());
        Some(NewMember { id, address })
    });
    parsed.ok_or_else(|| "write ID=HOST:PORT, for example 1=10.0.0.1:7000".to_owned())
}
