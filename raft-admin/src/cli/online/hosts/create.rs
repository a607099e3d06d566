//! `create-group`: creates a named group on hosts that placement chooses, or a group with an id on
//! the voters that the operator lists.

use clap::{Args, value_parser};

use super::directory::DirectoryClient;
use super::fleet::Fleet;
use super::groups::replicas;
use crate::api::REPLICAS_MAX;
use crate::api::{GroupReport, NewGroup, NewMember};
use crate::cli::bulk::some_of;
use crate::cli::failure::Failure;
use crate::cli::online::client::{AdminClient, Session, for_node};
use crate::cli::terminal::complain;
use crate::cluster::{GroupRecord, NewPlacedGroup};
use crate::erased::sort_by_key;
use crate::group_ref::GroupRef;

/// The options of `create-group`.
#[derive(Clone, Debug, Args)]
pub(crate) struct CreateGroup {
    /// The name of the group. Or, with voters, an id that was never used.
    #[arg(value_name = "GROUP")]
    id: GroupRef,
    /// With an id: the voters, each with the address where the other hosts reach it.
    #[arg(value_name = "ID=HOST:PORT", value_parser = member)]
    voters: Vec<NewMember>,
    /// With a name: the number of voters. Default: the hosts' setting.
    #[arg(long, conflicts_with = "voters")]
    #[arg(value_parser = value_parser!(u8).range(1..=i64::from(REPLICAS_MAX)))]
    replicas: Option<u8>,
    /// With an id: a text for lists, by which a service may also choose the state machine.
    #[arg(
        long,
        value_name = "TEXT",
        requires = "voters",
        conflicts_with = "replicas"
    )]
    label: Option<String>,
    /// Succeed if the group exists with this name or label, whatever members it has by now.
    #[arg(long)]
    if_absent: bool,
    #[command(flatten)]
    client: AdminClient,
}

impl CreateGroup {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open()?;
        match (&self.id, self.voters.is_empty()) {
            (GroupRef::Name(name), true) => self.create_placed(&session, name).await,
            (GroupRef::Name(_), false) => Err(Failure::of_usage(
                "nothing was done: the cluster chooses the voters of a named group. Leave them out, or give an id".into(),
            )),
            (GroupRef::Id(id) | GroupRef::Number { id, .. }, false) => self.create_pinned(&session, *id).await,
            (number, true) => Err(Failure::of_usage(format!(
                "nothing was done: add the voters of group {number}, as ID=HOST:PORT. If that is a name, write name={number}"
            ))),
        }
    }

    async fn create_placed(&self, session: &Session<'_>, name: &str) -> Result<(), Failure> {
        let group = &self.id;
        let directory = DirectoryClient::require(session, &[]).await?;

        // Ignore an error from a directory that is not ready. The creation waits for it, and never
        // makes a second group.
        if let Ok(Some(existing)) = session.find_named(name).await {
            if self.if_absent {
                return session.tell(&existing, &format_args!("group {group} exists"));
            }
            return Err(Failure::new(format!(
                "nothing was done: group {group} exists. Choose a new name, or add --if-absent"
            )));
        }

        let mut new = NewPlacedGroup::named(name);
        new.replicas = self.replicas;
        let created: GroupRecord = directory.change("/groups", &new).await?;
        let hosts = some_of(&created.voters);
        session.tell(
            &created,
            &format_args!("group {group} is created on these hosts: {hosts}"),
        )
    }

    async fn create_pinned(&self, session: &Session<'_>, id: u64) -> Result<(), Failure> {
        let fleet = Fleet::survey(session).await?;

        // Check all hosts first, because the one that creates the group sees only its own replicas.
        let mut found = replicas(session, &fleet, id).await?;
        let is_named = |host: u64| self.voters.iter().any(|voter| voter.id == host);
        sort_by_key(&mut found, |(host, replica)| {
            (!is_named(*host), replica.leader.is_none())
        });
        let (creator, url) = match found.first() {
            Some((host, _)) if self.if_absent && is_named(*host) => fleet.host(*host)?,
            Some((_, replica)) if self.if_absent => return self.accept_moved(session, replica),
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
        let path = if self.if_absent {
            "/groups?if_absent=true"
        } else {
            "/groups"
        };

        for (host, _) in fleet.answering() {
            if found.is_empty() && is_named(host.id) && host.disk_is_full {
                complain(format_args!(
                    "warning: the disk of host {} is full, and the first election needs every voter: free some space",
                    host.id
                ));
            }
        }

        let created: GroupReport = match session.post(url, &for_node(creator.id, path), &new).await
        {
            Ok(created) => created,
            Err(failure) => return Err(self.with_declines(session, failure).await),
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
            let is_declined = host.verdict.declined_group == self.id.id();
            let reason = host
                .verdict
                .decline_reason
                .as_ref()
                .filter(|_| is_declined)?;
            Some(format!(
                ". Host {} has declined its replica: {reason}",
                host.id
            ))
        });
        Failure::new(format!("{failure}{}", String::from_iter(declines)))
    }

    /// `--if-absent` for a group that has moved away from all the listed voters. It is checked
    /// here, because a host that is not one of them would reject the request.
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

fn member(text: &str) -> Result<NewMember, String> {
    let parsed = text.split_once('=').and_then(|(id, address)| {
        let id = id.parse().ok()?;
        let address = address.to_owned();
        Some(NewMember { id, address })
    });
    parsed.ok_or_else(|| "write ID=HOST:PORT, for example 1=10.0.0.1:7000".to_owned())
}
