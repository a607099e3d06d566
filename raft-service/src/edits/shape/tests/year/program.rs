//! A state and a command that behave like derived ones with the types of the [running](run) release.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;

use serde::de::{self, EnumAccess, IgnoredAny, MapAccess, SeqAccess, VariantAccess as _, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::release::{Item, Meaning, NULL, Release, VERBS_MAX};
use crate::{ByName, EntryMeta, Replicated};

#[derive(Default, Serialize, Deserialize)]
pub(super) struct State {
    bookings: BTreeMap<u64, Row<0, false>>,
    guests: BTreeMap<String, Row<1, false>>,
    /// The verb and the kind of each command.
    pub(super) journal: BTreeMap<u64, [Meaning; 2]>,
}

pub(super) struct Command {
    verb: Meaning,
    request: ByName<Request>,
}

#[derive(Serialize, Deserialize)]
struct Request {
    id: u64,
    kind: Kind,
    change: Change,
}

#[derive(Serialize, Deserialize)]
enum Change {
    Book(Row<0, true>),
    Greet { guests: Vec<Row<1, true>> },
}

/// The meaning of a command in any release.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) id: u64,
    pub(super) verb: Meaning,
    pub(super) kind: Meaning,
    pub(super) table: usize,
    pub(super) values: Values,
    /// The fields that have the default of their proposer.
    pub(super) defaults: Vec<Meaning>,
}

pub(super) type Values = BTreeMap<Meaning, u64>;

struct Row<const TABLE: usize, const IS_SENT: bool>(Values);

struct Kind(Meaning);

/// The position of a verb. The reader of shapes tells identifiers apart by their discriminants.
#[derive(Clone, Copy)]
enum Verb {
    First,
    Second,
    Third,
    Fourth,
}

/// The identifier of a field or a variant.
#[derive(Deserialize)]
#[serde(untagged)]
enum Identifier {
    Index(usize),
    Name(String),
}

struct Reader<T>(PhantomData<T>);

thread_local! {
    static RUNNING: Cell<Option<&'static Release>> = const { Cell::new(None) };
    static NAMES: RefCell<BTreeSet<&'static [&'static str]>> = RefCell::default();
}

/// Gives the types of this release to all later calls.
pub(super) fn run(release: &'static Release) {
    RUNNING.set(Some(release));
}

fn running() -> &'static Release {
    RUNNING.get().unwrap()
}

/// Serde needs static lists, so each different one is leaked once.
fn names(items: &[Item]) -> &'static [&'static str] {
    let names = Vec::from_iter(items.iter().map(|item| item.name));

    NAMES.with_borrow_mut(|known| {
        let list = known
            .get(names.as_slice())
            .copied()
            .unwrap_or_else(|| names.leak());
        known.insert(list);
        list
    })
}

impl State {
    pub(super) fn row(&self, write: &Write) -> &Values {
        match write.table {
            0 => &self.bookings[&write.id].0,
            _ => &self.guests[&write.id.to_string()].0,
        }
    }

    pub(super) fn execute(&mut self, command: Command) {
        let Request { id, kind, change } = command.request.into_inner();
        self.journal.insert(id, [command.verb, kind.0]);

        match change {
            Change::Book(row) => self.bookings.extend([(id, Row(row.0))]),
            Change::Greet { guests } => self
                .guests
                .extend(guests.into_iter().map(|row| (id.to_string(), Row(row.0)))),
        }
    }
}

impl Replicated for State {
    type Command = Command;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, command: Command) {
        self.execute(command);
    }
}

impl Write {
    pub(super) fn command(&self) -> Command {
        let values = self.values.clone();
        let change = match self.table {
            0 => Change::Book(Row(values)),
            _ => Change::Greet {
                guests: vec![Row(values.clone()), Row(values)],
            },
        };

        let request = Request {
            id: self.id,
            kind: Kind(self.kind),
            change,
        };
        Command {
            verb: self.verb,
            request: request.into(),
        }
    }
}

impl Identifier {
    fn position_in<E: de::Error>(&self, items: &[Item]) -> Result<usize, E> {
        let position = match self {
            Self::Index(index) => Some(*index).filter(|index| *index < items.len()),
            Self::Name(name) => items.iter().position(|item| item.name == name),
        };
        position.ok_or_else(|| E::custom("unknown variant"))
    }
}

impl<const TABLE: usize, const IS_SENT: bool> Row<TABLE, IS_SENT> {
    fn fields() -> &'static [Item] {
        if IS_SENT {
            &running().sent[TABLE]
        } else {
            &running().stored[TABLE]
        }
    }
}

impl<const TABLE: usize, const IS_SENT: bool> Serialize for Row<TABLE, IS_SENT> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let entries: Vec<_> = Self::fields()
            .iter()
            .filter(|field| !field.is_hidden)
            .map(|field| {
                (
                    field.name,
                    Some(self.0[&field.meaning]).filter(|value| *value != NULL),
                )
            })
            .collect();
        to.collect_map(entries)
    }
}

impl<'de, const TABLE: usize, const IS_SENT: bool> Deserialize<'de> for Row<TABLE, IS_SENT> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_struct("Row", names(Self::fields()), Self(Values::new()))
    }
}

impl<'de, const TABLE: usize, const IS_SENT: bool> Visitor<'de> for Row<TABLE, IS_SENT> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a row")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut from: A) -> Result<Self, A::Error> {
        for field in Self::fields() {
            self.0.insert(field.meaning, from.next_element()?.unwrap());
        }
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut from: A) -> Result<Self, A::Error> {
        while let Some(name) = from.next_key::<String>()? {
            let Some(field) = Self::fields().iter().find(|field| field.name == name) else {
                from.next_value::<IgnoredAny>()?;
                continue;
            };

            let value = if field.is_option() {
                from.next_value::<Option<u64>>()?.unwrap_or(NULL)
            } else {
                from.next_value()?
            };
            self.0.insert(field.meaning, value);
        }

        for field in Self::fields() {
            let value = self.0.get(&field.meaning).copied().or(field.default);
            self.0.insert(
                field.meaning,
                value.ok_or_else(|| de::Error::missing_field(field.name))?,
            );
        }
        Ok(self)
    }
}

impl Serialize for Kind {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let kind = running().kinds.iter().find(|kind| kind.meaning == self.0);
        to.serialize_unit_variant("Kind", 0, kind.unwrap().name)
    }
}

impl<'de> Deserialize<'de> for Kind {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_enum("Kind", names(&running().kinds), Reader::<Self>(PhantomData))
    }
}

impl<'de> Visitor<'de> for Reader<Kind> {
    type Value = Kind;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a kind")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, from: A) -> Result<Kind, A::Error> {
        let kinds = &running().kinds;
        let (identifier, content) = from.variant::<Identifier>()?;

        content.unit_variant()?;
        Ok(Kind(kinds[identifier.position_in(kinds)?].meaning))
    }
}

impl<'de> Deserialize<'de> for Verb {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        const ALL: [Verb; VERBS_MAX] = [Verb::First, Verb::Second, Verb::Third, Verb::Fourth];
        Ok(ALL[Identifier::deserialize(from)?.position_in(&running().verbs)?])
    }
}

impl Serialize for Command {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Release { verbs, skipped, .. } = running();
        let position = verbs
            .iter()
            .position(|verb| verb.meaning == self.verb)
            .unwrap();

        let follows_skipped = skipped.is_some_and(|skipped| skipped <= position);
        let index = u32::try_from(position).unwrap() + u32::from(follows_skipped);
        to.serialize_newtype_variant("Command", index, verbs[position].name, &self.request)
    }
}

impl<'de> Deserialize<'de> for Command {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let reader = Reader::<Self>(PhantomData);
        if running().is_tagged {
            return from.deserialize_any(reader);
        }
        from.deserialize_enum("Command", names(&running().verbs), reader)
    }
}

impl<'de> Visitor<'de> for Reader<Command> {
    type Value = Command;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a command")
    }

    fn visit_enum<A: EnumAccess<'de>>(self, from: A) -> Result<Command, A::Error> {
        let (verb, content) = from.variant::<Verb>()?;

        Ok(Command {
            verb: running().verbs[verb as usize].meaning,
            request: content.newtype_variant()?,
        })
    }
}
