//! `groups` and `restart-group`, and the look-ups of replicas that other commands share.

use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::fleet::Fleet;
use crate::api::{GroupList, GroupReport};
use crate::cli::bulk::some_of;
use crate::cli::failure::Failure;
use crate::cli::online::client::{AdminClient, Session, for_node};
use crate::cli::terminal::{Table, complain};
use crate::group_ref::{Candidate, GroupRef};
use crate::health::Listed;

/// The options of `groups`.
#[derive(Clone, Debug, Args)]
pub(crate) struct ListGroups {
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

/// The options of `restart-group`.
#[derive(Clone, Debug, Args)]
pub(crate) struct RestartGroup {
    /// The id or the name of the group.
    #[arg(value_name = "GROUP")]
    id: GroupRef,
    /// The host of the replica.
    #[arg(long, value_name = "ID")]
    host: u64,
    #[command(flatten)]
    client: AdminClient,
}

/// A group in the list.
#[derive(serde::Serialize)]
struct Row {
    #[serde(flatten)]
    group: GroupReport,
    /// The host whose replica the row describes.
    host: u64,
}

impl ListGroups {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let session = self.client.open()?;
        let fleet = survey_of(&session, self.host).await?;
        for host in fleet.silent() {
            let id = host.id;
            let error = host.error.as_deref().unwrap_or_default();
            complain(format_args!(
                "warning: the replicas of host {id} are not listed: {error}"
            ));
        }
        let groups = fleet.list(&session, &self.query()).await?;
        let rows = groups
            .into_values()
            .filter_map(|Listed { report, hosts, .. }| {
                let host = *hosts.first()?;
                Some(Row {
                    group: report,
                    host,
                })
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

fn table(rows: &[Row]) -> Table {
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

    for Row { group, host } in rows {
        let members = |votes| {
            let members = group.members.iter().filter(|it| it.voter == votes);
            some_of(&Vec::from_iter(members.map(|it| it.id)))
        };
        let changing = (group.changing_to.as_ref()).map(|goal| format!("changing to {goal}"));
        table.row([
            group.id.to_string(),
            host.to_string(),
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

impl RestartGroup {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let mut session = self.client.open()?;
        let id = session.id_of(&self.id).await?;
        let fleet = Fleet::survey(&session).await?;
        let (_, url) = fleet.host(self.host)?;

        let path = for_node(self.host, &format!("/groups/{id}/restart"));
        let replica: GroupReport = session.post(url, &path, &()).await?;
        let group = Candidate::new(id, &replica.label).reference();
        session.tell(
            &replica,
            &format_args!("the replica of group {group} on host {} runs", self.host),
        )
    }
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
        .each(async |host, url| session.look::<GroupList>(url, &for_node(host, &path)).await)
        .await
    {
        let own = page?.groups.into_iter().find(|it| it.id == group);
        found.extend(own.map(|replica| (host, replica)));
    }
    Ok(found)
}
