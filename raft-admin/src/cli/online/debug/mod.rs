//! `debug`: collects everything that the admin APIs show into one file, for a bug report.

mod many_groups;

use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use futures_util::future::join3;
use serde_json::{Value, json};

use self::many_groups::or_error;
use super::client::{Session, block_on, for_node};
use super::options::BulkClient;
use crate::api::now;
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::private_file;
use crate::cli::terminal::say_text;
use crate::erased::join_all;

/// Write a JSON file for a bug report.
///
/// It has the status, and each node's events, settings, metrics and history.
///
/// The file has no token, key, certificate, log entry or application data. It has host names and addresses. The
/// command needs only the read permission, and works without a quorum.
///
/// On hosts, without --group: the hosts and all groups, with their names and labels. The single replicas are described for
/// up to 100 groups with a problem, or for those of --groups.
#[derive(Clone, Debug, Args)]
pub(crate) struct DebugBundle {
    /// The file, which must not exist yet, or - for the standard output.
    file: PathBuf,
    #[command(flatten)]
    client: BulkClient,
}

/// The content of the file.
#[derive(serde::Serialize)]
struct Bundle {
    /// In milliseconds since 1970.
    created: u64,
    raftctl_version: &'static str,
    #[serde(flatten)]
    parts: Value,
}

impl DebugBundle {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        block_on(|| self.write())?
    }

    async fn write(&self) -> Result<(), Failure> {
        let session = self.client.open().await?;
        if !session
            .is_for_many_groups(self.client.only_for_hosts())
            .await?
        {
            return self.save(&session, collect(&session).await?);
        }
        let (parts, summary) = many_groups::collect(&session, &self.client.selection()).await?;
        self.save(&session, parts)?;
        summary.check()
    }

    fn save(&self, session: &Session<'_>, parts: Value) -> Result<(), Failure> {
        let bundle = json!(Bundle {
            created: now(),
            raftctl_version: env!("CARGO_PKG_VERSION"),
            parts,
        });
        let bundle = without_credentials(&format!("{bundle:#}"));
        if self.file.as_os_str() == "-" {
            say_text(&bundle);
            return Ok(());
        }
        let name = self.file.display();
        let written = private_file::create(&self.file).and_then(|mut it| writeln!(it, "{bundle}"));
        written.or_fail(|| format!("cannot write {name}"))?;
        let text = format!("wrote {name}: it has host names and addresses, but no secrets");
        session.tell(&json!({ "file": name.to_string() }), &text)
    }
}

async fn collect(session: &Session<'_>) -> Result<Value, Failure> {
    let survey = session.survey().await?;
    let errors: Vec<String> = (survey.failures.iter().map(|(_, it)| it.to_string())).collect();
    if survey.report.nodes.is_empty() {
        let errors = errors.join("; ");
        return Err(Failure::new(format!("no node answers: {errors}")));
    }

    let nodes = survey.report.nodes.iter().map(async |node| {
        // The errors of a node that cannot be reached belong in the file.
        let url = session.url_of_node(node).await.or(node.url.clone())?;
        Some(of_node(session, node.id, &url).await)
    });
    let nodes = Vec::from_iter(join_all(nodes).await.into_iter().flatten());

    Ok(json!({
        "nodes": nodes,
        "status": survey.overview(),
        "errors": errors,
    }))
}

async fn of_node(session: &Session<'_>, id: u64, url: &str) -> Value {
    let (settings, history, metrics) = join3(
        session.look(url, &for_node(id, "/settings")),
        session.look(url, &for_node(id, "/history")),
        session.look_at_text(url, &for_node(id, "/metrics")),
    )
    .await;
    json!({
        "id": id,
        "url": url,
        "settings": or_error(settings),
        "history": or_error(history),
        "metrics": or_error(metrics.map(|text| text.lines().collect())),
    })
}

/// Removes `user:password@` from every URL in a JSON text. A node may announce such a URL, and errors quote it.
fn without_credentials(json: &str) -> String {
    let mut parts = json.split("://");
    let first = parts.next();
    let rest = parts.map(|part| {
        let authority = part.split(['/', '"']).next().unwrap_or_default();
        let host = authority.rfind('@').map_or(0, |at| at + 1);
        part.get(host..).unwrap_or_default()
    });
    let parts: Vec<&str> = first.into_iter().chain(rest).collect();
    parts.join("://")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_url_keeps_its_password() {
        let json = r#"["http://ann:p@ss@a/raft: see https://b:c@d", "http://e", "f@g"]"#;
        let clean = r#"["http://a/raft: see https://d", "http://e", "f@g"]"#;
        assert_eq!(without_credentials(json), clean);
    }
}
