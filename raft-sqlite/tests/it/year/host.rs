//! A machine that runs one release, as a lone node or as a host.

use std::cell::RefCell;
use std::collections::BTreeMap;

use raft_conformance::directory;
use raft_core::host::{GroupInfo, StateMachines as _};
use raft_core::id::GroupId;
use raft_core::typed::Durable;
use raft_core::{EntryMeta, StateMachine};
use raft_sqlite::rusqlite::Connection;
use raft_sqlite::{Command, Database, Databases, Error, Reader};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::release::Release;
use crate::log::Replica;

pub(super) struct Host {
    pub(super) release: Release,
    /// Those that were used since the start, by group.
    replicas: BTreeMap<u64, OpenReplica>,
    /// `None` on a lone node.
    databases: Option<Databases<AddNote>>,
    disk: TempDir,
}

pub(super) struct OpenReplica {
    machine: Box<dyn StateMachine>,
    reader: Reader,
}

/// A value for the table `notes`.
#[derive(Serialize, Deserialize)]
struct AddNote(String);

thread_local! {
    /// The SQL of the program whose replica is in use.
    static INSERT: RefCell<String> = RefCell::default();
}

impl Command for AddNote {
    type Response = ();

    fn apply(&self, sql: &mut Connection, _: EntryMeta) -> Result<(), Error> {
        INSERT.with_borrow(|insert| sql.execute(insert, [&self.0]))?;
        Ok(())
    }
}

impl Host {
    pub(super) fn on_empty_disk(release: Release, is_hosted: bool) -> Self {
        let disk = directory();
        Self {
            replicas: BTreeMap::new(),
            databases: is_hosted.then(|| Databases::new(disk.path(), release.options())),
            release,
            disk,
        }
    }

    pub(super) fn restart(&mut self, release: Release) {
        self.replicas.clear();
        if let Some(databases) = &mut self.databases {
            *databases = Databases::new(self.disk.path(), release.options());
        }
        self.release = release;
    }

    pub(super) fn replica(&mut self, group: u64) -> &mut OpenReplica {
        INSERT.set(self.release.insert());

        if !self.replicas.contains_key(&group) {
            let replica = self.open(GroupId::new(group));
            // A database rejects commands until a node has asked for this.
            replica.machine.command_versions();
            self.replicas.insert(group, replica);
        }
        self.replicas.get_mut(&group).unwrap()
    }

    pub(super) fn delete(&mut self, group: u64) {
        self.replicas.remove(&group);

        let group = GroupInfo::new(GroupId::new(group), "");
        match &self.databases {
            Some(databases) => databases.delete(&group).unwrap(),
            None => self.disk = directory(),
        }
    }

    fn open(&self, group: GroupId) -> OpenReplica {
        if let Some(databases) = &self.databases {
            return OpenReplica {
                machine: databases.open(&GroupInfo::new(group, "")).unwrap(),
                reader: databases.reader(group).unwrap(),
            };
        }

        let file = self.disk.path().join("db");
        let database = Database::<AddNote>::open(file, self.release.options()).unwrap();
        OpenReplica {
            reader: database.reader(),
            machine: Box::new(Durable::open(database).unwrap()),
        }
    }
}

impl OpenReplica {
    pub(super) fn numbers(&self, query: &str) -> Vec<i64> {
        let numbers = self.reader.blocking_read(|sql| {
            let mut select = sql.prepare_cached(query)?;
            let rows = select.query_map([], |row| row.get(0))?;
            Ok(rows.collect::<Result<_, _>>()?)
        });
        numbers.unwrap()
    }

    pub(super) fn digest(&mut self) -> u128 {
        let view = self.machine.digest_view().unwrap().unwrap();
        view.compute().unwrap()
    }
}

impl Replica for OpenReplica {
    fn machine(&self) -> &dyn StateMachine {
        self.machine.as_ref()
    }

    fn machine_mut(&mut self) -> &mut dyn StateMachine {
        self.machine.as_mut()
    }
}
