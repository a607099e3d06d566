//! Reads the shape of a type from its `Deserialize`, with one [probe](super::probe) for each question.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::de::DeserializeOwned;

use super::form::{DEPTH_MAX, Definition, Field, Form, TypeShape, Variant};
use super::gaps::Gaps;
use super::probe::{Content, Probe, Seen, Step, TypeKey};
use super::sample::{Names, RealSamples, Samples};

/// The `Deserialize` of one type, from which its shape can be read again.
#[derive(Clone, Copy, Debug)]
pub struct TypeReader(fn(&mut Probe<'_, '_>));

struct Tracer<'de> {
    deserialize: fn(&mut Probe<'_, '_>),
    path: Vec<Step>,
    samples: Samples<'de>,
    /// Whether a gap is told from other opaque parts.
    names_gaps: bool,
    types: Vec<Definition>,
    indexes: BTreeMap<(TypeKey, Content), usize>,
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
        Self(|probe| drop(T::deserialize(probe)))
    }

    /// The shape, as far as made-up samples and the `real` ones reach.
    pub fn shape(self, real: &RealSamples) -> TypeShape {
        self.trace(real, false)
    }

    /// The gaps that are left in that shape.
    pub fn gaps(self, real: &RealSamples) -> Gaps {
        Gaps(self.trace(real, true))
    }

    fn trace(self, real: &RealSamples, names_gaps: bool) -> TypeShape {
        let mut tracer = Tracer {
            deserialize: self.0,
            path: Vec::new(),
            samples: Samples::new(real),
            names_gaps,
            types: Vec::new(),
            indexes: BTreeMap::new(),
            runs_left: RUNS_MAX,
        };

        let root = tracer.form(0);
        TypeShape {
            root,
            types: tracer.types,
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
            Some(Seen::Option) => Form::Option(Box::new(self.element(0, depth))),
            Some(Seen::List) => Form::List(Box::new(self.element(0, depth))),
            Some(Seen::Map) => Form::List(Box::new(Form::Tuple(self.elements(2, depth)))),
            Some(Seen::Tuple(len)) => Form::Tuple(self.elements(len, depth)),
            Some(Seen::Struct(key, content)) => {
                self.define((key, content), |tracer| Definition::Struct {
                    name: key.name.to_owned(),
                    fields: tracer.fields(content),
                })
            }
            Some(Seen::Enum(key, names)) => self.define((key, Content::Named(names)), |tracer| {
                tracer.enumeration(key.name, names)
            }),
            Some(Seen::Variant(_) | Seen::Identity(_)) => Form::Opaque,
            None => match self.samples.obstacle.take() {
                Some(type_name) if self.names_gaps => Form::Gap(type_name.to_owned()),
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
        (0..len).map(|it| self.element(it, depth)).collect()
    }

    /// Reads a struct or an enum at its first occurrence.
    fn define(
        &mut self,
        key: (TypeKey, Content),
        read: impl FnOnce(&mut Self) -> Definition,
    ) -> Form {
        if let Some(index) = self.indexes.get(&key) {
            return Form::Type(*index);
        }

        // The type may contain itself, so it needs its index first.
        let index = self.types.len();
        self.indexes.insert(key, index);
        self.types.push(Definition::Opaque);

        let definition = read(self);
        *self.types.get_mut(index).expect("it was pushed above") = definition;
        Form::Type(index)
    }

    fn enumeration(&mut self, name: &str, names: Names) -> Definition {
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
        let mut by_identity = BTreeMap::<u64, Vec<String>>::new();
        for name in names {
            let identity = self.identify(Step::IdentifyName(name))?;
            by_identity
                .entry(identity)
                .or_default()
                .push((*name).to_owned());
        }

        // Identifiers that are not enums all have the same identity.
        if by_identity.len() == 1 && names.len() > 1 {
            let second = self.identify(Step::IdentifyIndex(1));
            if second.is_some_and(|it| by_identity.contains_key(&it)) {
                return None;
            }
        }

        (0..)
            .take(by_identity.len())
            .map(|index| by_identity.remove(&self.identify(Step::IdentifyIndex(index))?))
            .collect()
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
                seen: None,
            };

            // A type that unwraps the probe's error has shown its form before.
            drop(catch_unwind(AssertUnwindSafe(|| {
                (self.deserialize)(&mut probe);
            })));

            if probe.seen.is_some() || !probe.samples.has_new_candidate {
                return probe.seen;
            }
        }
    }
}
