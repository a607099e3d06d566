//! Keeps results the same on members whose programs register different *extensions*: the functions,
//! collations and modules of `Options::on_connect`.
//!
//! Each entry lists the extensions of its proposer. A member that has more runs the entry without
//! them. A member that has fewer waits for an upgrade if the entry needs one. A name that the
//! proposer does not know either, such as a typo, is then an ordinary error on every member, and in
//! every later replay.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::Path;

use parking_lot::RwLock;
use raft_core::internal::program::not_understood;
use rusqlite::Connection;

use crate::connection::{self, Dialect};
use crate::error::{Error, Rejection};
use crate::options::Options;
use crate::schema::calls;

/// The extensions of this program. One that replaces a function of SQLite or of the library does
/// not count.
#[derive(Debug)]
pub(crate) struct Extensions {
    all: Vec<Extension>,
    /// For each one, the CRC-32C of its kind and name (4 bytes), and the number of its arguments
    /// (2). The log stores this.
    pub(crate) description: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Extension {
    kind: Kind,
    /// In lower case.
    name: String,
    arguments: i16,
}

/// The descriptions of this member's program, and of the one that has proposed an entry.
#[derive(Clone, Copy)]
pub(crate) struct Programs<'a> {
    own: &'static Extensions,
    proposer: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Function,
    Collation,
    Module,
}

/// The arguments of a function that takes any number, and those of the other kinds.
const ANY_NUMBER: i16 = -1;
const DESCRIPTION_BYTES: usize = 6;
const NAME_BYTES_MAX: usize = 255;

/// The texts that precede a missing name in SQLite's errors, which have no codes for this.
const ERRORS: [(&str, Kind); 7] = [
    ("no such function: ", Kind::Function),
    ("unknown function: ", Kind::Function),
    ("wrong number of arguments to function ", Kind::Function),
    ("no such collation sequence: ", Kind::Collation),
    ("no such module: ", Kind::Module),
    ("no such table: ", Kind::Module),
    ("no such table: main.", Kind::Module),
];

impl Extensions {
    /// Finds them once for each function `on_connect`, on a database in memory.
    pub(crate) fn of(options: &Options) -> Result<&'static Self, Error> {
        static KNOWN: RwLock<BTreeMap<usize, &'static Extensions>> = RwLock::new(BTreeMap::new());

        let address = options.on_connect as usize;
        let known = KNOWN.read();
        if let Some(extensions) = known.get(&address).copied() {
            return Ok(extensions);
        }
        drop(known);

        let found = Self::find(options)?;
        let mut known = KNOWN.write();
        Ok(*known
            .entry(address)
            .or_insert_with(|| Box::leak(Box::new(found))))
    }

    /// Whether one of them can run SQL of its own, and so change any table.
    pub(crate) fn may_write(&self) -> bool {
        self.all
            .iter()
            .any(|extension| extension.kind != Kind::Collation)
    }

    fn find(options: &Options) -> Result<Self, Error> {
        let of_library = list(&Options::new(""))?;
        let is_added = |extension: &Extension| {
            !of_library
                .iter()
                .any(|built_in| built_in.kind == extension.kind && built_in.name == extension.name)
        };
        let all: Vec<_> = list(options)?.into_iter().filter(is_added).collect();

        let mut description = Vec::new();
        for extension in &all {
            description.extend(extension.kind.hash(&extension.name));
            description.extend(extension.arguments.to_le_bytes());
        }
        Ok(Self { all, description })
    }
}

impl Extension {
    /// Makes `sql` like a connection that has never had this. A module cannot be removed, so the
    /// guard hides it.
    pub(crate) fn remove_from(&self, sql: &Connection) -> rusqlite::Result<()> {
        match self.kind {
            Kind::Function => sql.remove_function(self.name.as_str(), self.arguments.into()),
            Kind::Collation => sql.remove_collation(self.name.as_str()),
            Kind::Module => Ok(()),
        }
    }

    pub(crate) fn module(&self) -> Option<&str> {
        (self.kind == Kind::Module).then_some(self.name.as_str())
    }
}

impl<'a> Programs<'a> {
    pub(crate) fn new(options: &Options, proposer: &'a [u8]) -> Result<Self, Error> {
        Ok(Self {
            own: Extensions::of(options)?,
            proposer,
        })
    }

    pub(crate) fn are_same(self) -> bool {
        self.own.description == self.proposer
    }

    /// The extensions that only this member has.
    pub(crate) fn surplus(self) -> Vec<Extension> {
        if self.are_same() {
            return Vec::new();
        }

        let is_shared = |own: &Extension| {
            arguments_in(self.proposer, own.kind, &own.name)
                .any(|other| other == own.arguments || [other, own.arguments].contains(&ANY_NUMBER))
        };
        let all = self.own.all.iter();
        all.filter(|own| !is_shared(own)).cloned().collect()
    }

    /// Fails if the proposer's program would not have had this rejection.
    pub(crate) fn check_rejection(
        self,
        subject: &dyn Display,
        rejection: &Rejection,
    ) -> Result<(), Error> {
        if self.are_same() {
            return Ok(());
        }

        let text = rejection.to_string().to_ascii_lowercase();
        for (before, kind) in ERRORS {
            let mut names = text.split(before).skip(1).flat_map(possible_names);
            if let Some(name) = names.find(|name| self.lacks_a_form(kind, name)) {
                return Err(kind.lacked_by(subject, name));
            }
        }
        Ok(())
    }

    /// Fails if a script calls a function that only the proposer has. SQLite would accept it in a
    /// trigger, a view or a default, and this member's own commands would then be rejected.
    pub(crate) fn check_script(self, subject: &dyn Display, script: &str) -> Result<(), Error> {
        if self.are_same() {
            return Ok(());
        }

        let has = |program: &[u8], name: &str| {
            arguments_in(program, Kind::Function, name).next().is_some()
        };
        let lacked = calls::find(script)
            .into_iter()
            .find(|call| has(self.proposer, &call.name) && !has(&self.own.description, &call.name));
        match lacked {
            Some(call) => Err(Kind::Function.lacked_by(subject, &call.name)),
            None => Ok(()),
        }
    }

    fn lacks_a_form(self, kind: Kind, name: &str) -> bool {
        arguments_in(self.proposer, kind, name).any(|needed| {
            !arguments_in(&self.own.description, kind, name)
                .any(|own| own == needed || own == ANY_NUMBER)
        })
    }
}

impl Kind {
    /// Part of the stored hash, so it must never change.
    fn word(self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Collation => "collation",
            Self::Module => "module",
        }
    }

    fn hash(self, name: &str) -> [u8; 4] {
        let of_kind = crc32c::crc32c(self.word().as_bytes());
        crc32c::crc32c_append(of_kind, name.as_bytes()).to_le_bytes()
    }

    fn lacked_by(self, subject: &dyn Display, name: &str) -> Error {
        let cause = format!(
            "{subject} needs the SQL {} {name:?}: start a program that registers it in `Options::on_connect`, as the proposer's does",
            self.word()
        );
        Error::Failed(not_understood(cause).into())
    }
}

/// Lets a member wait for an upgrade if it cannot load a state, because an index there needs an
/// extension that it lacks.
pub(crate) fn of_other_program(error: Error) -> Error {
    let Error::Rejected(reason) = &error else {
        return error;
    };

    let text = reason.to_string();
    let is_missing = |(before, kind): &(&str, Kind)| *kind != Kind::Module && text.contains(before);
    if !ERRORS.iter().any(is_missing) {
        return error;
    }

    let cause = format!("{text}: start a program that registers it in `Options::on_connect`");
    Error::Failed(not_understood(cause).into())
}

/// Everything that a connection for writes has.
fn list(options: &Options) -> Result<BTreeSet<Extension>, Error> {
    let sql = connection::for_writes(Path::new(":memory:"), options, Dialect::Stamped)?;
    let mut all = BTreeSet::new();

    for kind in [Kind::Function, Kind::Collation, Kind::Module] {
        sql.pragma_query(None, &format!("{}_list", kind.word()), |row| {
            let name = row.get::<_, String>("name")?.to_ascii_lowercase();
            let arguments = match kind {
                Kind::Function => row.get("narg")?,
                Kind::Collation | Kind::Module => ANY_NUMBER,
            };

            // SQLite lists these modules of its own only after their first use.
            let is_lazy = ["pragma_", "json_", "jsonb_"].map(|start| name.starts_with(start));
            if kind != Kind::Module || !is_lazy.contains(&true) {
                all.insert(Extension {
                    kind,
                    name,
                    arguments,
                });
            }
            Ok(())
        })?;
    }
    Ok(all)
}

/// The numbers of arguments with which a program has registered a name.
fn arguments_in<'a>(
    description: &'a [u8],
    kind: Kind,
    name: &str,
) -> impl Iterator<Item = i16> + use<'a> {
    let hash = kind.hash(name);
    description
        .chunks_exact(DESCRIPTION_BYTES)
        .filter_map(move |extension| extension.strip_prefix(&hash)?.try_into().ok())
        .map(i16::from_le_bytes)
}

/// The beginnings of `text` that end before a delimiter. A name such as `de-DE` may contain one.
fn possible_names(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices(|character: char| !character.is_alphanumeric() && character != '_')
        .map(|(end, _)| end)
        .chain([text.len()])
        .take_while(|end| *end <= NAME_BYTES_MAX)
        .filter_map(move |end| text.get(..end))
}
