//! The types of one release as data, and the edits between releases.

use std::fmt;

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A program with two tables. A command has a row for one of them in `ByName`, and the state keeps it.
#[derive(Clone, Debug)]
pub(super) struct Release {
    pub(super) build: u64,
    /// The fields of each table's rows in the state.
    pub(super) stored: [Vec<Item>; 2],
    /// The same in commands.
    pub(super) sent: [Vec<Item>; 2],
    /// The variants of an enum inside `ByName`.
    pub(super) kinds: Vec<Item>,
    /// The variants of the command.
    pub(super) verbs: Vec<Item>,
    /// The position of a further variant of the command that has `#[serde(skip)]`.
    pub(super) skipped: Option<usize>,
    /// Whether the command has `#[serde(tag)]`.
    pub(super) is_tagged: bool,
    pub(super) retired: Vec<&'static str>,
    /// The meanings that the programmer has wanted to delete.
    pub(super) given_up: Vec<Meaning>,
}

/// A field or a variant.
#[derive(Clone, Copy)]
pub(super) struct Item {
    pub(super) meaning: Meaning,
    pub(super) name: &'static str,
    /// `None` for a required field, and for a variant.
    pub(super) default: Option<u64>,
    /// Whether the field has `#[serde(skip_serializing)]`.
    pub(super) is_hidden: bool,
}

/// Identifies an item through its renames. It is the build that has added it.
pub(super) type Meaning = u64;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Edit {
    Rebuild,
    AddField { default: Option<u64> },
    ChangeDefault,
    ReorderFields,
    AddKind,
    AppendVerb,
    RenameVerb,
    Retire { is_bare: bool },
    RemoveField,
    RenameStored,
    RenameSent,
    HideStored,
    RemoveKind,
    RenameKind,
    RemoveVerb,
    SwapVerbs,
    SkipVerb,
    Tag,
}

/// Seeded random numbers.
pub(super) struct Dice(pub(super) u64);

pub(super) const TABLES: [&str; 2] = ["bookings", "guests"];
pub(super) const VERBS_MAX: usize = 4;
/// Stands for `None`. A field with this default is an `Option`.
pub(super) const NULL: u64 = u64::MAX;

pub(super) const SAFE_EDITS: &[Edit] = &[
    Edit::Rebuild,
    Edit::AddField { default: Some(0) },
    Edit::AddField { default: Some(1) },
    Edit::AddField {
        default: Some(NULL),
    },
    Edit::ChangeDefault,
    Edit::ReorderFields,
    Edit::AddKind,
    Edit::AppendVerb,
    Edit::RenameVerb,
    Edit::Retire { is_bare: false },
    Edit::Retire { is_bare: true },
];

pub(super) const UNSAFE_EDITS: &[Edit] = &[
    Edit::AddField { default: None },
    Edit::RemoveField,
    Edit::RenameStored,
    Edit::RenameSent,
    Edit::HideStored,
    Edit::RemoveKind,
    Edit::RenameKind,
    Edit::RemoveVerb,
    Edit::SwapVerbs,
    Edit::SkipVerb,
    Edit::Tag,
];

impl Release {
    /// Both tables have the same names, so that an entry for one can be mistaken for the other.
    pub(super) fn first() -> Self {
        let item = |meaning, name, default| Item {
            meaning,
            name,
            default,
            is_hidden: false,
        };
        let fields = [1, 4].map(|first| {
            vec![
                item(first, "note", Some(0)),
                item(first + 1, "enabled", Some(1)),
                item(first + 2, "mails", Some(NULL)),
            ]
        });

        Self {
            build: 20,
            stored: fields.clone(),
            sent: fields,
            kinds: vec![item(7, "Small", None), item(8, "Large", None)],
            verbs: vec![item(9, "Open", None), item(10, "Archive", None)],
            skipped: None,
            is_tagged: false,
            retired: Vec::new(),
            given_up: Vec::new(),
        }
    }

    /// An edit that does not fit this release is a rebuild.
    pub(super) fn edited(&self, edit: Edit, build: u64, dice: &mut Dice) -> Self {
        let mut next = Self {
            build,
            ..self.clone()
        };
        let table = dice.below(2);
        let name = format!("n{build}").leak();
        let new = Item {
            meaning: build,
            name,
            default: None,
            is_hidden: false,
        };

        match edit {
            Edit::AddField { default } => {
                next.stored[table].push(Item { default, ..new });
                next.sent[table].push(Item { default, ..new });
            }
            Edit::ReorderFields => {
                next.stored[table].reverse();
                next.sent[table].reverse();
            }
            Edit::AddKind => next.kinds.insert(0, new),
            Edit::RemoveKind if next.kinds.len() > 1 => drop(next.kinds.remove(0)),
            Edit::RenameKind => next.kinds[0].name = new.name,
            Edit::AppendVerb if next.verbs.len() < VERBS_MAX => next.verbs.push(new),
            Edit::RenameVerb => next.verbs[0].name = new.name,
            Edit::RemoveVerb => next.verbs.truncate(next.verbs.len().max(2) - 1),
            Edit::SwapVerbs => next.verbs.reverse(),
            Edit::SkipVerb => next.skipped = Some(dice.below(next.verbs.len() + 1)),
            Edit::Tag => next.is_tagged = true,
            _ if next.stored[table].is_empty() => {} // The other edits need a field.
            _ => next.edit_field(edit, table, dice.below(self.stored[table].len()), new.name),
        }
        next
    }

    fn edit_field(&mut self, edit: Edit, table: usize, position: usize, name: &'static str) {
        let stored = &mut self.stored[table][position];
        let sent = &mut self.sent[table][position];

        match edit {
            Edit::RenameStored => stored.name = name,
            Edit::RenameSent => sent.name = name,
            Edit::HideStored if stored.default.is_some() => stored.is_hidden = true,
            Edit::ChangeDefault if !sent.is_option() => {
                sent.default = sent.default.map(|default| 1 - default);
            }
            Edit::Retire { is_bare } => {
                let entry = if is_bare && !self.retired.contains(&stored.name) {
                    stored.name
                } else {
                    format!("{}.*.{}", TABLES[table], stored.name).leak()
                };

                self.retired.push(entry);
                self.given_up.push(stored.meaning);
                self.edit_field(Edit::RemoveField, table, position, name);
            }
            Edit::RemoveField => {
                self.stored[table].remove(position);
                self.sent[table].remove(position);
            }
            _ => {} // A rebuild.
        }
    }
}

impl Item {
    pub(super) fn is_option(&self) -> bool {
        self.default == Some(NULL)
    }
}

impl fmt::Debug for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.meaning, self.name)?;
        if self.is_hidden {
            f.write_str("(hidden)")?;
        }

        match self.default {
            Some(NULL) => f.write_str("=null"),
            Some(default) => write!(f, "={default}"),
            None => Ok(()),
        }
    }
}

impl Dice {
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = xxh3_64_with_seed(b"year", self.0);
        usize::try_from(self.0 % end as u64).unwrap()
    }

    pub(super) fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}
