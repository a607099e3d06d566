//! The parts of a type that are stored with their names, inside `raft_service::ByName`.
//!
//! There, each name of a field or a variant has a [`VariantId`] of its own, also each alias: a program that lacks a name cannot
//! read it, whatever else it knows. A variant has exactly one unnamed field, which is its content.

use super::form::{DEPTH_MAX, Definition, Field, Form, TypeShape, VariantId};

/// The type of one value inside a wrapper.
#[derive(Clone, Copy, Debug)]
pub struct NamedPart<'a> {
    shape: &'a TypeShape,
    /// Neither an option nor a newtype, which add no bytes.
    pub(super) form: &'a Form,
}

/// One name of a field or a variant.
pub(super) struct Member<'a> {
    pub(super) id: VariantId,
    pub(super) name: &'a str,
    /// That name and its aliases.
    pub(super) names: &'a [String],
    pub(super) content: &'a Form,
}

impl<'a> NamedPart<'a> {
    pub(super) fn new(shape: &'a TypeShape, form: &'a Form) -> Self {
        let mut part = Self { shape, form };

        // A newtype may contain itself.
        for _ in 0..DEPTH_MAX {
            part.form = match (part.form, part.unnamed_fields()) {
                (Form::Option(inner), _) => inner,
                (_, [only]) => &only.form,
                _ => break,
            };
        }
        part
    }

    /// The field or the variant with this name, and its content.
    pub fn member(self, name: &str) -> Option<(VariantId, Self)> {
        let member = self.members().find(|member| member.name == name)?;
        Some((member.id, Self::new(self.shape, member.content)))
    }

    /// An element of a tuple or a list. A map is a list of pairs.
    pub fn element(self, position: usize) -> Option<Self> {
        let form = match self.form {
            Form::List(element) => element,
            Form::Tuple(elements) => elements.get(position)?,
            _ => &self.unnamed_fields().get(position)?.form,
        };
        Some(Self::new(self.shape, form))
    }

    /// The number of elements that may have different types.
    pub(super) fn element_count(self) -> usize {
        match self.form {
            Form::List(_) => 1,
            Form::Tuple(elements) => elements.len(),
            _ => self.unnamed_fields().len(),
        }
    }

    pub(super) fn members(self) -> impl Iterator<Item = Member<'a>> {
        let of_type = self.index().unwrap_or(usize::MAX);
        let fields = self.shape.named_fields_of(of_type).iter();
        let variants = self.shape.variants_of(of_type).iter();

        fields
            .map(|field| (&field.names, Some(field)))
            .chain(variants.map(|variant| (&variant.names, variant.fields.first())))
            .enumerate()
            .filter_map(move |(index, (names, content))| {
                Some(Member {
                    id: VariantId { of_type, index },
                    name: names.first()?,
                    names,
                    content: &content?.form,
                })
            })
    }

    pub(super) fn definition(self) -> Option<&'a Definition> {
        Some(self.shape.definition(self.index()?))
    }

    fn index(self) -> Option<usize> {
        match self.form {
            Form::Type(index) => Some(*index),
            _ => None,
        }
    }

    fn unnamed_fields(self) -> &'a [Field] {
        match self.definition() {
            Some(Definition::Struct { fields, .. })
                if fields.iter().all(|field| field.names.is_empty()) =>
            {
                fields
            }
            _ => &[],
        }
    }
}
