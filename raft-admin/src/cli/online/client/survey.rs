//! Finds out what is behind the given URLs: one group or a cluster of hosts, and its members.
//!
//! Any one node may be down or know little, so all given nodes are asked, and their answers are
//! merged.

use std::collections::BTreeMap;

use futures_util::StreamExt as _;
use futures_util::future::join;
use futures_util::stream::FuturesUnordered;

use super::routes::Gateway;
use super::{Miss, Session};
use crate::api::{HostReport, HostView};
use crate::cli::failure::Failure;
use crate::erased::{join_all, sort_by_key};
use crate::health::overview::Overview;
use crate::health::{ClusterReport, HostsReport, second_cluster};

/// The group as all the given nodes see it.
pub(crate) struct Survey<'a> {
    pub(crate) report: ClusterReport,
    /// The URLs that have not answered.
    pub(crate) failures: Vec<(&'a str, Failure)>,
}

impl Survey<'_> {
    /// Whether no member of any group has answered. A mistyped host or port looks the same as a group that is down.
    pub(crate) fn is_unknown(&self) -> bool {
        let mut reports = self.report.nodes.iter().flat_map(|node| &node.report);
        reports.all(|report| report.members.is_empty())
    }

    pub(crate) fn overview(&self) -> Overview {
        Overview::new(&self.report)
    }
}

impl Session<'_> {
    /// The group as all these nodes see it, and the nodes that have not answered. Fails as [`Self::survey`] does.
    pub(crate) async fn cluster(&self) -> Result<(ClusterReport, Vec<(&str, Failure)>), Failure> {
        let survey = self.survey().await?;
        Ok((survey.report, survey.failures))
    }

    /// Asks all the given nodes for their view of the group.
    ///
    /// Fails if there is no report although something responds: the URL, the token or a certificate is wrong. That
    /// says nothing about the group.
    pub(crate) async fn survey(&self) -> Result<Survey<'_>, Failure> {
        let nodes = self.nodes.iter();
        let asked = nodes.map(async |node| {
            let report = self.get::<ClusterReport>(node, "/cluster").await;
            (node.as_str(), report)
        });
        let answers = join_all(asked).await;

        let is_known = answers.iter().any(|(_, it)| it.is_ok());
        let mut views = Vec::new();
        let mut failures = Vec::new();
        for (node, answer) in answers {
            match answer {
                Ok(report) => views.extend(report.nodes),
                Err(Miss::Elsewhere(it) | Miss::Rejected(it)) if !is_known => return Err(it),
                Err(miss) => failures.push((node, miss.failure())),
            }
        }

        let mut survey = Survey {
            report: ClusterReport::new(views),
            failures,
        };

        if survey.is_unknown() {
            let has_answer = survey.report.newest().is_some();
            let health = &mut survey.report.health;
            health.summary = "UNKNOWN".to_owned();
            if has_answer {
                let trouble =
                    "the nodes that answer belong to no group yet: name a member in --nodes";
                health.troubles.insert(0, trouble.to_owned());
            }
        }

        self.name_groups(&mut survey.report.health.troubles).await;
        Ok(survey)
    }

    /// As [`Self::is_for_hosts`], but fails if the answer is no and `only_for_hosts` names an
    /// option that was given. Ignoring that option could turn a dry run into a real one.
    pub(crate) async fn is_for_many_groups(
        &self,
        only_for_hosts: Option<&str>,
    ) -> Result<bool, Failure> {
        match (self.is_for_hosts().await, only_for_hosts) {
            (false, Some(flag)) => {
                self.require_answer().await?;
                Err(Failure::new(format!(
                    "nothing was done: {flag} needs hosts with many groups, and no --group"
                )))
            }
            (is_for_hosts, _) => Ok(is_for_hosts),
        }
    }

    /// Fails with the reason if none of the given nodes answers.
    pub(crate) async fn require_answer(&self) -> Result<(), Failure> {
        let failures = self.survey().await?.failures;
        match failures.first() {
            Some((_, failure)) if failures.len() == self.nodes.len() => Err(Failure::new(format!(
                "nothing was done: {failure}. Check --nodes or RAFT_NODES"
            ))),
            _ => Ok(()),
        }
    }

    /// Whether the command addresses whole hosts, as opposed to one group. The first node that
    /// responds decides, so a frozen one delays nothing.
    pub(crate) async fn is_for_hosts(&self) -> bool {
        let asked = self.nodes.iter().filter(|_| self.group.is_none());
        let asked = asked.map(|node| self.get::<HostReport>(node, "/host"));
        let mut answers = FuturesUnordered::from_iter(asked);
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(host) => return !host.cluster.is_empty(),
                Err(Miss::Down(_)) => {}
                Err(_) => return false,
            }
        }
        false
    }

    /// All hosts that the given ones know, by id. Fails if none of the given ones answers.
    pub(crate) async fn hosts(&self) -> Result<Vec<HostView>, Failure> {
        Ok(self.reach_hosts().await?.hosts)
    }

    /// As [`Self::hosts`], with their health and the directory.
    pub(crate) async fn reach_hosts(&self) -> Result<HostsReport, Failure> {
        let (mut report, gateways) = self.ask_for_hosts().await?;

        let each = report.hosts.iter_mut().filter_map(|host| {
            let gateway = gateways.get(&host.id)?;
            Some(self.find_route(host, gateway))
        });
        join_all(each).await;
        Ok(report)
    }

    /// As [`Self::reach_hosts`], but without testing the URLs, for a caller that only shows them.
    pub(crate) async fn hosts_report(&self) -> Result<HostsReport, Failure> {
        let (mut report, gateways) = self.ask_for_hosts().await?;

        for host in &mut report.hosts {
            if let Some(gateway) = gateways.get(&host.id).filter(|it| it.is_own) {
                host.url = Some(gateway.url.clone());
            }
        }
        Ok(report)
    }

    /// Merges the reports of the given hosts. Also returns, for each host that answers, the given
    /// URL through which it was found.
    pub(super) async fn ask_for_hosts(
        &self,
    ) -> Result<(HostsReport, BTreeMap<u64, Gateway>), Failure> {
        let asked = self.nodes.iter().map(async |url| {
            let own = self.look::<HostReport>(url, "/host");
            let (own, all) = join(own, self.look::<HostsReport>(url, "/hosts")).await;
            Ok((url.trim_end_matches('/'), own?.id, all?))
        });

        let mut views = Vec::new();
        let mut directories = Vec::new();
        let mut failure = Failure::new("name a host in --nodes");
        for answer in join_all(asked).await {
            match answer {
                Ok((url, own, all)) => {
                    views.extend(all.hosts.into_iter().map(|view| {
                        let gateway = Gateway {
                            url: url.to_owned(),
                            is_own: view.id == own,
                        };
                        (gateway, view)
                    }));
                    directories.extend(all.directory);
                }
                Err(error) => failure = error,
            }
        }
        if views.is_empty() {
            return Err(Failure::new(format!("no host answers: {failure}")));
        }

        sort_by_key(&mut views, |(gateway, _)| !gateway.is_own);
        let mut gateways = BTreeMap::new();
        let mut hosts = Vec::new();
        for (gateway, view) in views {
            if view.report.is_some() {
                gateways.entry(view.id).or_insert(gateway);
            }
            hosts.push(view);
        }

        self.second_cluster.get_or_init(|| second_cluster(&hosts));
        Ok((HostsReport::new(hosts, directories), gateways))
    }
}
