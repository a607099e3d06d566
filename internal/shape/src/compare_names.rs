//! Compares two shapes inside [`ByName`](super::named). Positions do not matter there, but every
//! name that stored values use must still exist.

use std::collections::{BTreeSet, VecDeque};

use super::form::{Definition, Form, TypeShape, Variants};
use super::mismatch::{Comparison, Edit, Mismatch, Path};
use super::named::NamedPart;

pub(super) struct NameComparer<'a, 'r> {
    pub(super) stored: &'a TypeShape,
    pub(super) stored_used: &'a Variants,
    pub(super) program: &'a TypeShape,
    pub(super) result: &'r mut Comparison,
}

/// The stored type and the program's at one path.
struct Pair<'a> {
    path: Path,
    old: NamedPart<'a>,
    new: NamedPart<'a>,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Unit,
    Bool,
    Number,
    Text,
    /// A list, a tuple or a map.
    Collection,
    Struct,
    Enum,
    /// It may read values of several kinds.
    Unknown,
}

impl<'a> NameComparer<'a, '_> {
    pub(super) fn compare(mut self, path: Path, old: &'a Form, new: &'a Form) {
        let mut waiting = VecDeque::from([Pair {
            path,
            old: NamedPart::new(self.stored, old),
            new: NamedPart::new(self.program, new),
        }]);

        // Types may contain themselves.
        let mut seen = BTreeSet::<(*const Form, *const Form)>::new();
        while let Some(pair) = waiting.pop_front() {
            if seen.insert((pair.old.form, pair.new.form)) {
                waiting.extend(self.compare_pair(&pair));
            }
        }
    }

    /// Returns the pairs within this one.
    fn compare_pair(&mut self, pair: &Pair<'a>) -> Vec<Pair<'a>> {
        match (Kind::of(pair.old), Kind::of(pair.new)) {
            (Kind::Collection, Kind::Collection) => elements_of(pair),
            (Kind::Enum, Kind::Enum) => self.compare_members(pair),
            (Kind::Struct, Kind::Struct) => {
                let fields = self.compare_members(pair);
                self.compare_requirements(pair);
                fields
            }
            (old, new) => {
                if !old.may_be(new) && !new.may_be(old) {
                    let from = self.stored.describe(pair.old.form);
                    let to = self.program.describe(pair.new.form);
                    self.report(pair.path.has_changed(from, to));
                }

                self.result
                    .used
                    .extend(self.program.variants_within(pair.new.form));
                Vec::new()
            }
        }
    }

    fn compare_members(&mut self, pair: &Pair<'a>) -> Vec<Pair<'a>> {
        let is_enum = Kind::of(pair.old) == Kind::Enum;
        let separator = if is_enum { "::" } else { "." };
        let stored_used = self.stored_used;
        let parent = pair
            .path
            .through(pair.new.definition().unwrap_or(&Definition::Opaque));
        let mut contents = Vec::new();

        for member in pair
            .old
            .members()
            .filter(|member| stored_used.contains(&member.id))
        {
            let path = parent.join(format_args!("{separator}{}", member.name));

            if let Some((id, new)) = pair.new.member(member.name) {
                let old = NamedPart::new(self.stored, member.content);
                self.result.matched.insert(id);
                contents.push(Pair { path, old, new });
            } else {
                let spellings = member
                    .names
                    .iter()
                    .filter(|name| pair.new.member(name).is_none())
                    .cloned()
                    .collect();
                let edit = Edit::MissingName {
                    name: member.name.to_owned(),
                    spellings,
                    is_optional_field: self.stored.optional_field(member.id).is_some(),
                };
                self.report(path.has(edit));
            }
        }
        contents
    }

    /// Reports the fields without a default that no stored value has.
    fn compare_requirements(&mut self, pair: &Pair<'a>) {
        let is_required = |id| self.stored.by_name.required.contains(&id);
        let present: Vec<_> = pair
            .old
            .members()
            .filter(|field| self.stored_used.contains(&field.id) || is_required(field.id))
            .collect();

        // Then no value of this type was ever stored.
        if !present.is_empty()
            && !present
                .iter()
                .any(|field| self.stored_used.contains(&field.id))
        {
            return;
        }

        for member in pair.new.members() {
            let is_present = present
                .iter()
                .any(|old| member.names.iter().any(|name| name == old.name));

            if !is_present && self.program.by_name.required.contains(&member.id) {
                let path = pair.path.join(format_args!(".{}", member.name));
                self.report(path.has(Edit::RequiredField));
            }
        }
    }

    fn report(&mut self, mismatch: Mismatch) {
        self.result.mismatches.push(mismatch);
    }
}

impl Kind {
    fn of(part: NamedPart<'_>) -> Self {
        match (part.form, part.definition()) {
            _ if part.element_count() > 0 => Self::Collection,
            (Form::Tuple(_), _) => Self::Unit,
            (Form::Bool, _) => Self::Bool,
            (Form::Unsigned(_) | Form::Signed(_) | Form::Float(_), _) => Self::Number,
            (Form::Char | Form::Text, _) => Self::Text,
            (_, Some(Definition::Struct { .. })) => Self::Struct,
            (_, Some(Definition::Enum { .. })) => Self::Enum,
            _ => Self::Unknown,
        }
    }

    /// A struct is stored as a map, and a variant as a text or a map. Serde also reads a number as a variant.
    fn may_be(self, other: Self) -> bool {
        self == other
            || matches!(
                (self, other),
                (Self::Unknown, _)
                    | (Self::Struct, Self::Collection)
                    | (
                        Self::Enum,
                        Self::Text | Self::Number | Self::Collection | Self::Struct
                    )
            )
    }
}

fn elements_of<'a>(pair: &Pair<'a>) -> Vec<Pair<'a>> {
    let count = pair.old.element_count().max(pair.new.element_count());

    (0..count)
        .filter_map(|position| {
            Some(Pair {
                path: match count {
                    1 => pair.path.join("[]"),
                    _ => pair.path.join(format_args!(".{position}")),
                },
                old: pair.old.element(position)?,
                new: pair.new.element(position)?,
            })
        })
        .collect()
}
