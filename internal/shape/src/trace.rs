//! Reads the shape of a type from its `Deserialize`, with one [probe](super::probe) for each question.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::form::{DEPTH_MAX, Definition, Field, Form, TypeShape, Variant, VariantId, Variants};
use super::gaps::Gaps;
use super::panics::{filter_panic_hook, try_made_up};
use super::probe::{Content, Probe, Seen, Step, TypeKey};
use super::sample::{MAY_SAMPLE, Names, RealSamples, Samples};
use super::shifted::{Trial, shifted_variants, trial};
use crate::codec;

/// The `Deserialize` of one type, from which its shape can be read again.
#[derive(Clone, Copy, Debug)]
pub struct TypeReader {
    deserialize: fn(&mut Probe<'_, '_>),
    /// `None` unless the type's `Serialize` is known too.
    writer: Option<Writer>,
}

#[derive(Clone, Copy, Debug)]
struct Writer {
    rewrite: fn(&[u8]) -> Option<Vec<u8>>,
    trial: Trial,
}

#[derive(Clone, Copy, PartialEq)]
enum Detail {
    /// A wrapper is only bytes, and a type that needs one is only opaque.
    Positions,
    Names,
    /// Also tells a gap from other opaque parts.
    Gaps,
}

struct Tracer<'de> {
    deserialize: fn(&mut Probe<'_, '_>),
    path: Vec<Step>,
    samples: Samples<'de>,
    given: Vec<&'static str>,
    detail: Detail,
    /// Whether the path leads into a wrapper.
    is_by_name: bool,
    shape: TypeShape,
    /// A type has one definition inside wrappers, and one outside.
    indexes: BTreeMap<((TypeKey, Content), bool), usize>,
    runs_left: usize,
}

const RUNS_MAX: usize = 200_000;
/// The time to trace a tuple or an array grows with the square of its length.
const ELEMENTS_MAX: usize = 256;
/// The deepest nesting of options, lists and tuples. A transparent type can contain itself without ever telling its name.
const UNNAMED_DEPTH_MAX: usize = 8;

impl TypeShape {
    /// Reads the shape of `T`. The parts that cannot be read are opaque.
    pub fn of<T: DeserializeOwned>() -> Self {
        TypeReader::of::<T>().shape(&RealSamples::new())
    }
}

impl TypeReader {
    /// The reader of `T`.
    pub fn of<T: DeserializeOwned>() -> Self {
        Self {
            deserialize: |probe| drop(T::deserialize(probe)),
            writer: None,
        }
    }

    /// The reader of `T`, which can also write it.
    pub fn of_commands<T: Serialize + DeserializeOwned>() -> Self {
        let writer = Writer {
            rewrite: |encoded| {
                let command: T = codec::decode_large("command", encoded).ok()?;
                codec::encode_command(&command).ok()
            },
            trial: trial::<T>,
        };

        Self {
            writer: Some(writer),
            ..Self::of::<T>()
        }
    }

    /// A function that decodes a command, and encodes it again. `None` if the reader cannot write.
    pub fn rewriter(self) -> Option<impl Fn(&[u8]) -> Option<Vec<u8>>> {
        Some(self.writer?.rewrite)
    }

    /// The variants of this type's `shape` that follow a skipped one, and so cannot be proposed. `None` if the reader cannot write.
    pub fn shifted_variants(self, shape: &TypeShape, real: &RealSamples) -> Option<Variants> {
        Some(shifted_variants(shape, self.writer?.trial, real))
    }

    /// The shape without the contents of `ByName`.
    pub fn shape_without_names(self) -> TypeShape {
        self.trace(&RealSamples::new(), Detail::Positions)
    }

    /// The shape, as far as made-up samples and the `real` ones reach.
    pub fn shape(self, real: &RealSamples) -> TypeShape {
        self.trace(real, Detail::Names)
    }

    /// The gaps that are left in that shape.
    pub fn gaps(self, real: &RealSamples) -> Gaps {
        Gaps(self.trace(real, Detail::Gaps))
    }

    fn trace(self, real: &RealSamples, detail: Detail) -> TypeShape {
        let mut tracer = Tracer {
            deserialize: self.deserialize,
            path: Vec::new(),
            samples: Samples::new(real),
            given: Vec::new(),
            detail,
            is_by_name: false,
            shape: TypeShape::default(),
            indexes: BTreeMap::new(),
            runs_left: RUNS_MAX,
        };
        tracer.samples.enters_wrappers = detail != Detail::Positions;

        filter_panic_hook();
        let root = tracer.form(0);
        TypeShape {
            root,
            ..tracer.shape
        }
    }
}

impl Tracer<'_> {
    /// The form at the current path, which is `depth` levels below the nearest struct or enum.
    fn form(&mut self, depth: usize) -> Form {
        if depth > UNNAMED_DEPTH_MAX || self.path.len() > DEPTH_MAX {
            return Form::Opaque;
        }

        match self.probe() {
            Some(Seen::Plain(form)) => form,
            Some(Seen::Any) => self.self_describing(),
            Some(Seen::Wrapper(key)) => self.wrapper(key),
            Some(Seen::Option) => Form::Option(Box::new(self.element(0, depth))),
            Some(Seen::List) => Form::List(Box::new(self.element(0, depth))),
            Some(Seen::Map) => Form::List(Box::new(Form::Tuple(self.elements(2, depth)))),
            Some(Seen::Tuple(len)) => Form::Tuple(self.elements(len, depth)),
            Some(Seen::Struct(key, content)) => self.define((key, content), |tracer, index| {
                tracer.structure(index, key.name, content)
            }),
            Some(Seen::Enum(key, names)) => self
                .define((key, Content::Named(names)), |tracer, _| {
                    tracer.enumeration(key.name, names)
                }),
            Some(Seen::Variant(_) | Seen::Identity(_) | Seen::MissingField(_)) => Form::Opaque,
            None => match self.samples.obstacle.take() {
                Some(type_name) if self.detail == Detail::Gaps => Form::Gap(type_name.to_owned()),
                _ => Form::Opaque,
            },
        }
    }

    fn element(&mut self, position: usize, depth: usize) -> Form {
        self.after(Step::Element(position), |tracer| tracer.form(depth + 1))
    }

    fn elements(&mut self, len: usize, depth: usize) -> Vec<Form> {
        if len > ELEMENTS_MAX {
            return vec![Form::Opaque];
        }
        (0..len).map(|at| self.element(at, depth)).collect()
    }

    /// Reads a struct or an enum at its first occurrence.
    fn define(
        &mut self,
        key: (TypeKey, Content),
        read: impl FnOnce(&mut Self, usize) -> Definition,
    ) -> Form {
        let key = (key, self.is_by_name);
        if let Some(index) = self.indexes.get(&key) {
            return Form::Type(*index);
        }

        self.add_type(|tracer, index| {
            tracer.indexes.insert(key, index);
            read(tracer, index)
        })
    }

    fn add_type(&mut self, read: impl FnOnce(&mut Self, usize) -> Definition) -> Form {
        // The type may contain itself, so it needs its index first.
        let index = self.shape.types.len();
        self.shape.types.push(Definition::Opaque);
        if self.is_by_name {
            self.shape.by_name.types.insert(index);
        }

        let definition = read(self, index);
        *self
            .shape
            .types
            .get_mut(index)
            .expect("it was pushed above") = definition;
        Form::Type(index)
    }

    fn self_describing(&mut self) -> Form {
        if self.is_by_name || self.detail == Detail::Positions {
            return Form::Opaque;
        }

        self.add_type(|tracer, index| {
            tracer.shape.undecodable.insert(index);
            Definition::Opaque
        })
    }

    fn wrapper(&mut self, key: TypeKey) -> Form {
        let bytes = if MAY_SAMPLE {
            Form::CheckedBytes
        } else {
            Form::Bytes
        };
        if self.detail == Detail::Positions {
            return bytes;
        }

        self.define((key, Content::Unnamed(1)), |tracer, index| {
            tracer.is_by_name = true;
            let content = tracer.element(0, 0);
            tracer.is_by_name = false;

            tracer.shape.by_name.wrappers.insert(index, content);
            Definition::Struct {
                name: "ByName".to_owned(),
                fields: vec![Field::unnamed(bytes)],
            }
        })
    }

    fn structure(&mut self, index: usize, name: &str, content: Content) -> Definition {
        let fields = match content {
            Content::Named(names) if self.is_by_name => self.fields_by_name(index, names),
            Content::Named(_) | Content::Unnamed(_) => self.fields(content),
        };

        Definition::Struct {
            name: name.to_owned(),
            fields,
        }
    }

    /// One field for each of the `names`, with that name before its aliases.
    fn fields_by_name(&mut self, of_type: usize, names: Names) -> Vec<Field> {
        for index in self.required_fields(names) {
            self.shape
                .by_name
                .required
                .insert(VariantId { of_type, index });
        }

        let members = self
            .members(names)
            .or_else(|| self.spellings(names))
            .unwrap_or_default();
        names
            .iter()
            .map(|name| {
                let member = members
                    .iter()
                    .find(|aliases| aliases.iter().any(|alias| alias == name));
                let mut names = member.cloned().unwrap_or_else(|| vec![(*name).to_owned()]);
                names.sort_by_key(|alias| alias != name);

                let form = self.after(Step::Named(name), |tracer| tracer.form(0));
                Field { names, form }
            })
            .collect()
    }

    /// The positions in `names` of the fields without a default. A struct names only the first one that is missing, so those after
    /// a field that rejects every sample stay unknown.
    fn required_fields(&mut self, names: Names) -> Vec<usize> {
        while let Some(Seen::MissingField(name)) = self.after(Step::Fill, Self::probe)
            && !self.given.contains(&name)
        {
            self.given.push(name);
        }

        self.given
            .drain(..)
            .filter_map(|name| names.iter().position(|known| *known == name))
            .collect()
    }

    fn variant_by_name(&mut self, name: &'static str) -> Variant {
        let content = self.after(Step::Named(name), |tracer| match tracer.probe() {
            Some(Seen::Variant(Content::Unnamed(0))) => Form::Tuple(Vec::new()),
            Some(Seen::Variant(content)) => {
                tracer.add_type(|tracer, index| tracer.structure(index, name, content))
            }
            _ => Form::Opaque,
        });

        Variant {
            names: vec![name.to_owned()],
            fields: vec![Field::unnamed(content)],
        }
    }

    fn enumeration(&mut self, name: &str, names: Names) -> Definition {
        if self.is_by_name {
            return Definition::Enum {
                name: name.to_owned(),
                variants: names
                    .iter()
                    .map(|name| self.variant_by_name(name))
                    .collect(),
            };
        }

        let Some(members) = self.members(names) else {
            return Definition::Opaque;
        };

        let variants = (0..)
            .zip(members)
            .map(|(index, names)| Variant {
                names,
                fields: self.after(Step::Member(index), Self::fields_of_variant),
            })
            .collect();
        Definition::Enum {
            name: name.to_owned(),
            variants,
        }
    }

    fn fields_of_variant(&mut self) -> Vec<Field> {
        match self.probe() {
            Some(Seen::Variant(content)) => self.fields(content),
            _ => vec![Field::unnamed(Form::Opaque)],
        }
    }

    fn fields(&mut self, content: Content) -> Vec<Field> {
        let names = match content {
            Content::Named(names) => names,
            Content::Unnamed(len) => {
                let forms = self.elements(len, 0);
                return forms.into_iter().map(Field::unnamed).collect();
            }
        };
        let Some(members) = self.members(names) else {
            // A hand-written implementation, such as that of `Duration`, may not know its fields by index.
            return self.fields(Content::Unnamed(names.len()));
        };

        (0..)
            .zip(members)
            .map(|(index, names)| Field {
                names,
                form: self.after(Step::Member(index), |tracer| tracer.form(0)),
            })
            .collect()
    }

    /// The names of each field or variant, by index. Serde lists aliases among the names, so a name's place in `names` is not
    /// its index. `None` if the type does not tell which names belong to which index.
    fn members(&mut self, names: Names) -> Option<Vec<Vec<String>>> {
        let mut by_identity = self.identities(names)?;

        // Identifiers that are not enums all have the same identity.
        if by_identity.len() == 1 && names.len() > 1 {
            let second = self.identify(Step::IdentifyIndex(1));
            if second.is_some_and(|id| by_identity.contains_key(&id)) {
                return None;
            }
        }

        (0..)
            .take(by_identity.len())
            .map(|index| by_identity.remove(&self.identify(Step::IdentifyIndex(index))?))
            .collect()
    }

    /// The names of each field of a protobuf message, which has two spellings and no index. `None` for any other struct.
    fn spellings(&mut self, names: Names) -> Option<Vec<Vec<String>>> {
        match self.probe()? {
            Seen::Struct(key, _) if key.is_of_pbjson() => {
                Some(self.identities(names)?.into_values().collect())
            }
            _ => None,
        }
    }

    fn identities(&mut self, names: Names) -> Option<BTreeMap<u64, Vec<String>>> {
        let mut by_identity = BTreeMap::<u64, Vec<String>>::new();

        for name in names {
            let identity = self.identify(Step::IdentifyName(name))?;
            by_identity
                .entry(identity)
                .or_default()
                .push((*name).to_owned());
        }
        Some(by_identity)
    }

    fn identify(&mut self, question: Step) -> Option<u64> {
        match self.after(question, Self::probe)? {
            Seen::Identity(identity) => Some(identity),
            _ => None,
        }
    }

    fn after<T>(&mut self, step: Step, read: impl FnOnce(&mut Self) -> T) -> T {
        self.path.push(step);
        let result = read(self);
        self.path.pop();
        result
    }

    /// The request of the type at the current path. `None` if no run gets there.
    fn probe(&mut self) -> Option<Seen> {
        loop {
            self.runs_left = self.runs_left.checked_sub(1)?;
            self.samples.begin_run();
            let mut probe = Probe {
                path: &self.path,
                samples: &mut self.samples,
                given: &self.given,
                seen: None,
            };

            // A type that unwraps the probe's error has shown its form before.
            try_made_up(|| (self.deserialize)(&mut probe));

            if probe.seen.is_some() || !probe.samples.has_new_candidate {
                return probe.seen;
            }
        }
    }
}
