//! The commands for many keys. `kv list` prints them page by page, and `kv watch` prints their
//! changes as they happen.

use std::io::{ErrorKind, Write as _};
use std::process::ExitCode;

use clap::Args;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::escaped;
use serde::Serialize;

use super::servers::ServersOptions;
use crate::api::{Made, MadeChange, PageEntry, ReadOptions};
use crate::kv::Freshness;

/// The arguments of `kv list`.
#[derive(Debug, Args)]
pub(super) struct List {
    #[command(flatten)]
    keys: Keys,
    /// The consistency: linearizable, lease, bounded=LAG (for example bounded=2s) or local.
    #[arg(long, default_value_t)]
    read: Freshness,
}

/// The arguments of `kv watch`.
#[derive(Debug, Args)]
pub(super) struct Watch {
    #[command(flatten)]
    keys: Keys,
    /// Begin with the changes after this entry, instead of those from now on.
    #[arg(long, value_name = "ENTRY")]
    after: Option<u64>,
}

#[derive(Debug, Args)]
struct Keys {
    /// Only keys that begin with this text.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Print one JSON object on each line, for programs.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    servers: ServersOptions,
}

impl List {
    pub(super) async fn run(self) -> Result<ExitCode, Failure> {
        let (keys, client) = (&self.keys, self.keys.servers.client()?);
        let mut options = ReadOptions {
            prefix: keys.prefix.clone(),
            read: self.read,
            ..ReadOptions::default()
        };
        loop {
            let page = client.list(&options, keys.servers.within()).await;
            let page = page.map_err(|error| Failure::of(&error))?;
            let is_open = keys.print(&page.entries, entry_line)?;
            match page.next {
                Some(next) if is_open => options.after = next,
                _ => return Ok(ExitCode::SUCCESS),
            }
        }
    }
}

impl Watch {
    pub(super) async fn run(self) -> Result<ExitCode, Failure> {
        let (keys, client) = (&self.keys, self.keys.servers.client()?);
        let within = keys.servers.within();
        let after = match self.after {
            Some(after) => after,
            None => {
                let no_keys = ReadOptions {
                    limit: Some(0),
                    ..ReadOptions::default()
                };
                let page = client.list(&no_keys, within).await;
                page.map_err(|error| Failure::of(&error))?.index
            }
        };
        let mut watch = client.watch(&keys.prefix, after);
        loop {
            let made = watch.next(within).await;
            let made = made.map_err(|error| Failure::of(&error))?;
            if !keys.print(&[made], change_lines)? {
                return Ok(ExitCode::SUCCESS);
            }
        }
    }
}

impl Keys {
    /// Prints items as JSON or as `text`. Returns false if the output is closed, as by `head`.
    fn print<T: Serialize>(&self, items: &[T], text: fn(&T) -> String) -> Result<bool, Failure> {
        let mut out = std::io::stdout().lock();
        let written = items.iter().try_for_each(|item| match self.json {
            true => writeln!(out, "{}", serde_json::to_string(item)?),
            false => writeln!(out, "{}", text(item)),
        });
        match written {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
            written => written
                .map(|()| true)
                .or_fail(|| "cannot write the output".into()),
        }
    }
}

fn entry_line(entry: &PageEntry) -> String {
    let (key, value) = (escaped(&entry.key), shown(entry.value.as_deref()));
    format!("{key}\t{}\t{value}", entry.changed_by)
}

fn change_lines(Made { index, changes }: &Made) -> String {
    let line = |MadeChange { key, value, exists }: &MadeChange| match exists {
        true => format!(
            "{index}\tput\t{}\t{}",
            escaped(key),
            shown(value.as_deref())
        ),
        false => format!("{index}\tdel\t{}", escaped(key)),
    };
    changes.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn shown(value: Option<&str>) -> String {
    value.map_or("(not UTF-8)".into(), escaped)
}
