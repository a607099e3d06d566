//! `events` for hosts. A host keeps one list of events for all its groups, so it is filtered here.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::EventReport;
use crate::cli::bulk::{Selection, some_of};
use crate::cli::failure::Failure;
use crate::cli::online::client::Session;
use crate::cli::online::hosts::fleet::Fleet;
use crate::cli::online::hosts::inventory::Inventory;
use crate::cli::terminal::complain;
use crate::erased::IntoTree as _;

pub(super) struct HostEvents<'a> {
    session: &'a Session<'a>,
    /// `None` for all events, also those of the hosts themselves.
    groups: Option<BTreeSet<u64>>,
    /// The hosts that did not answer the last time.
    silent: Vec<u64>,
}

impl<'a> HostEvents<'a> {
    /// Selects the events of `group`, or else those of `selection`. `session` must address whole
    /// hosts.
    pub(super) async fn new(
        session: &'a Session<'a>,
        group: Option<u64>,
        selection: &Selection,
    ) -> Result<Self, Failure> {
        let groups = match group {
            Some(group) => Some(BTreeSet::from([group])),
            None if !selection.is_given() => None,
            None => {
                let selected = Inventory::selected(session, selection).await?.groups;
                (!selection.is_all()).then(|| selected.into_keys().collect())
            }
        };
        Ok(Self {
            session,
            groups,
            silent: Vec::new(),
        })
    }

    /// The last events of each host that answers.
    pub(super) async fn read(&mut self) -> Result<BTreeMap<u64, Vec<EventReport>>, Failure> {
        let fleet = Fleet::survey(self.session).await?;
        let silent = Vec::from_iter(fleet.silent().map(|host| host.id));
        if !silent.is_empty() && silent != self.silent {
            complain(format_args!(
                "warning: these hosts do not answer, so their events are missing: {}",
                some_of(&silent)
            ));
        }
        self.silent = silent;
        let is_selected = |event: &&EventReport| {
            self.groups
                .as_ref()
                .is_none_or(|groups| event.groups.iter().any(|id| groups.contains(id)))
        };
        let hosts = fleet.answering().map(|(host, _)| {
            (
                host.id,
                host.events.iter().filter(is_selected).cloned().collect(),
            )
        });
        Ok(hosts.into_map())
    }
}
