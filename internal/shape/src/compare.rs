//! Decides whether a program correctly reads the values that a program with a different shape has
//! written.
//!
//! The encoding must be the same. A field or variant may be renamed, but a name must not move to a
//! different position: the stored bytes would then get a different meaning.

use std::collections::{BTreeSet, VecDeque};

use super::compare_names::NameComparer;
use super::flatten::{Flat, Value};
use super::form::{Form, TypeShape, Variant, VariantId, Variants};
use super::mismatch::{Comparison, Edit, Mismatch, Path};
use super::sample::MAY_SAMPLE;

struct Comparer<'a> {
    stored: &'a TypeShape,
    stored_used: &'a Variants,
    program: &'a TypeShape,
    /// The contents that are still to be compared, with their paths. Types may contain themselves, so nothing recurses.
    waiting: VecDeque<(Path, Flat<'a>, Flat<'a>)>,
    seen_enums: BTreeSet<(usize, usize)>,
    /// The pairs of contents of options and lists, by their addresses in the two shapes.
    seen_contents: BTreeSet<(*const Form, *const Form)>,
    finds_moved_variants: bool,
    result: Comparison,
}

impl TypeShape {
    /// Compares this program's type with the one that wrote the stored values, which contain only the variants `used`.
    /// Paths begin with `what` if the stored type has no name.
    pub fn compare(&self, stored: &Self, used: &Variants, what: &str) -> Comparison {
        let text = match &stored.root {
            root @ Form::Type(_) => stored.describe(root),
            _ => what.to_owned(),
        };

        let mut comparer = Comparer::new(stored, used, self);
        comparer.queue_content(Path::root(text), &stored.root, &self.root);
        comparer.finish()
    }
}

impl<'a> Comparer<'a> {
    fn new(stored: &'a TypeShape, stored_used: &'a Variants, program: &'a TypeShape) -> Self {
        Self {
            stored,
            stored_used,
            program,
            waiting: VecDeque::new(),
            seen_enums: BTreeSet::new(),
            seen_contents: BTreeSet::new(),
            finds_moved_variants: true,
            result: Comparison::default(),
        }
    }

    fn finish(mut self) -> Comparison {
        while let Some((path, old, new)) = self.waiting.pop_front() {
            let comparable = self.align(&path, &old, &new);

            for (old, new) in old.values.iter().zip(&new.values).take(comparable) {
                let path = path.join(&old.path);
                match (old.content, new.content) {
                    (Some(old), Some(new)) => self.compare_names(path, old, new),
                    (None, None) => self.compare_value(path, old.form, new.form),
                    (Some(_), None) | (None, Some(_)) => self.compare_with_wrapper(&path, old, new),
                }
            }
            for value in new.values.iter().skip(comparable) {
                self.assume_used(value.content.unwrap_or(value.form));
            }
        }

        self.result.used.extend(&self.result.matched);
        self.result
    }

    fn queue_content(&mut self, path: Path, old: &'a Form, new: &'a Form) {
        if self.seen_contents.insert((old, new)) {
            let old = Flat::of_form(self.stored, old);
            let new = Flat::of_form(self.program, new);
            self.waiting.push_back((path, old, new));
        }
    }

    fn queue_variant(&mut self, path: Path, old: &'a Variant, new: &'a Variant) {
        let old = Flat::of_fields(self.stored, &old.fields);
        let new = Flat::of_fields(self.program, &new.fields);
        self.waiting.push_back((path, old, new));
    }

    /// Reports added, removed and moved fields. Returns the number of leading values that correspond to each other.
    fn align(&mut self, path: &Path, old: &Flat<'a>, new: &Flat<'a>) -> usize {
        // An opaque value may stand for any number of values on the other side.
        let old_opaque = old.opaque_positions();
        let new_opaque = new.opaque_positions();
        if old_opaque != new_opaque {
            let first = *old_opaque.iter().chain(&new_opaque).min().unwrap_or(&0);
            if let Some(value) = new.values.get(first).filter(|value| value.is_undecodable)
                && !old_opaque.contains(&first)
            {
                self.report(path.join(&value.path).has(Edit::Undecodable));
            }
            return first;
        }

        if old.values.len() != new.values.len() {
            let from = old.describe();
            let to = new.describe();
            self.report(path.has_changed(from, to));
            return 0;
        }

        if let Some((field, to)) = old.moved_field(new) {
            let from = field.values.start;
            self.report(path.join(&field.path).has(Edit::MovedField { from, to }));
            return 0;
        }
        old.values.len()
    }

    fn compare_value(&mut self, path: Path, old: &'a Form, new: &'a Form) {
        const BYTE: &Form = &Form::Unsigned(8);

        match (old, new) {
            (Form::Type(old), Form::Type(new)) => self.compare_enum(&path, *old, *new),
            (Form::Option(old), Form::Option(new)) => self.queue_content(path, old, new),
            (Form::List(old), Form::List(new)) => self.queue_content(path.join("[]"), old, new),
            (Form::List(element), Form::Text | Form::Bytes | Form::CheckedBytes)
                if may_be(self.stored, element, BYTE) => {}
            (Form::Text | Form::Bytes | Form::CheckedBytes, Form::List(element))
                if may_be(self.program, element, BYTE) => {}
            // Like a list of bytes, these are a length and the bytes.
            (Form::Bytes, Form::Text | Form::CheckedBytes)
            | (Form::Text | Form::CheckedBytes, Form::Bytes) => {}
            _ if old == new => {}
            _ => {
                let from = self.stored.describe(old);
                let to = self.program.describe(new);
                self.report(path.has_changed(from, to));
                self.assume_used(new);
            }
        }
    }

    /// Exactly one of the values is a `ByName`.
    fn compare_with_wrapper(&mut self, path: &Path, old: &Value<'a>, new: &Value<'a>) {
        let is_added = new.content.is_some();
        let plain = if is_added { old.form } else { new.form };
        let edit = Edit::Wrapper { is_added };

        match plain {
            // A wrapper has these forms in a shape without names. Which one depends on the panic strategy.
            Form::CheckedBytes => self.result.doubtful.push(path.has(edit)),
            Form::Bytes if !MAY_SAMPLE => self.result.doubtful.push(path.has(edit)),
            Form::Bytes => self.report(path.has(edit)),
            _ => {
                let describe = |shape: &TypeShape, value: &Value<'_>| match value.content {
                    Some(content) => format!("ByName<{}>", shape.describe(content)),
                    None => shape.describe(value.form),
                };

                let from = describe(self.stored, old);
                let to = describe(self.program, new);
                self.report(path.has_changed(from, to));
            }
        }
        self.assume_used(new.content.unwrap_or(new.form));
    }

    fn compare_names(&mut self, path: Path, old: &'a Form, new: &'a Form) {
        let comparer = NameComparer {
            stored: self.stored,
            stored_used: self.stored_used,
            program: self.program,
            result: &mut self.result,
        };
        comparer.compare(path, old, new);
    }

    fn compare_enum(&mut self, path: &Path, old_type: usize, new_type: usize) {
        if !self.seen_enums.insert((old_type, new_type)) {
            return;
        }
        let olds = self.stored.variants_of(old_type);
        let news = self.program.variants_of(new_type);
        let path = path.through(self.program.definition(new_type));

        for (index, old) in olds.iter().enumerate() {
            let id_in = |of_type| VariantId { of_type, index };
            if !self.stored_used.contains(&id_in(old_type)) {
                continue;
            }

            if let Some((moved, edit)) = self.moved_variant(olds, news, index) {
                self.report(path.join(format_args!("::{}", moved.name())).has(edit));
            }

            let path = path.join(format_args!("::{}", old.name()));
            match news.get(index) {
                Some(new) => {
                    self.result.matched.insert(id_in(new_type));
                    self.queue_variant(path, old, new);
                }
                None => self.report(path.has(Edit::MissingVariant { index })),
            }
        }
    }

    /// The variant that has left `index` or has moved to it, unless the one at `index` was only renamed.
    fn moved_variant(
        &self,
        olds: &'a [Variant],
        news: &'a [Variant],
        index: usize,
    ) -> Option<(&'a Variant, Edit)> {
        let old = olds.get(index)?;
        let new = news.get(index)?;
        if !self.finds_moved_variants || old.shares_name_with(new) {
            return None;
        }

        if let Some(to) = news
            .iter()
            .position(|other| self.is_same_variant(old, other))
        {
            return Some((old, Edit::MovedVariant { from: index, to }));
        }
        let from = olds
            .iter()
            .position(|other| self.is_same_variant(other, new))?;
        Some((new, Edit::MovedVariant { from, to: index }))
    }

    /// The name is not enough: it is safe to rename `Add` to `AddV1`, and to append an `Add` with different fields.
    fn is_same_variant(&self, old: &'a Variant, new: &'a Variant) -> bool {
        if !old.shares_name_with(new) {
            return false;
        }

        let mut contents = Self::new(self.stored, self.stored_used, self.program);
        contents.finds_moved_variants = false;
        contents.seen_enums.clone_from(&self.seen_enums);
        contents.queue_variant(Path::root(String::new()), old, new);
        contents.finish().mismatches.is_empty()
    }

    /// Nothing is known about the stored values at this place, so they may contain every variant within `form`.
    fn assume_used(&mut self, form: &'a Form) {
        self.result.used.extend(self.program.variants_within(form));
    }

    fn report(&mut self, mismatch: Mismatch) {
        self.result.mismatches.push(mismatch);
    }
}

/// Whether `form` is encoded as the one value `plain`, or is opaque.
fn may_be(shape: &TypeShape, form: &Form, plain: &Form) -> bool {
    match Flat::of_form(shape, form).values.as_slice() {
        [only] => only.form == plain || *only.form == Form::Opaque,
        _ => false,
    }
}
