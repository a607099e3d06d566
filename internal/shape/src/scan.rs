//! Finds the variants that an encoded value uses, without decoding it, because only used variants
//! must stay compatible. This follows the layout of [`crate::codec`].

use super::form::{DEPTH_MAX, Definition, Field, Form, TypeShape, VariantId};
use super::named::NamedPart;

struct Scanner<'a, 'f> {
    shape: &'a TypeShape,
    rest: &'a [u8],
    found: &'f mut dyn FnMut(VariantId),
    wrapped: Option<&'f mut Wrapped<'a, 'f>>,
    /// The last element or field that was passed.
    previous: &'a [u8],
    /// The type before the gap at which the search has ended.
    before_gap: Option<&'a str>,
}

type Wrapped<'a, 'f> = dyn FnMut(NamedPart<'a>, &'a [u8]) + 'f;

impl TypeShape {
    /// Calls `found` for each variant in `encoded`, outside `ByName`. The search ends early at an opaque part, and at invalid bytes. Returns
    /// whether it has covered the whole value.
    pub fn scan(&self, encoded: &[u8], found: &mut dyn FnMut(VariantId)) -> bool {
        let mut scanner = Scanner::new(self, encoded, found);
        scanner.value(&self.root, 0).is_some() && scanner.rest.is_empty()
    }

    /// Calls `wrapped` with the type and the bytes of each `ByName` value that [`Self::scan`] passes.
    pub fn scan_wrappers<'a>(
        &'a self,
        encoded: &'a [u8],
        mut wrapped: impl FnMut(NamedPart<'a>, &'a [u8]),
    ) {
        if self.has_named_part() {
            let mut ignore = |_: VariantId| ();
            let mut scanner = Scanner::new(self, encoded, &mut ignore);
            scanner.wrapped = Some(&mut wrapped);
            scanner.value(&self.root, 0);
        }
    }

    /// The name of the type before the first gap in `encoded`, and its bytes.
    pub(super) fn scan_to_gap<'a>(&'a self, encoded: &'a [u8]) -> Option<(&'a str, &'a [u8])> {
        let mut ignore = |_: VariantId| ();
        let mut scanner = Scanner::new(self, encoded, &mut ignore);
        scanner.value(&self.root, 0);
        Some((scanner.before_gap?, scanner.previous))
    }
}

impl<'a, 'f> Scanner<'a, 'f> {
    fn new(shape: &'a TypeShape, encoded: &'a [u8], found: &'f mut dyn FnMut(VariantId)) -> Self {
        Self {
            shape,
            rest: encoded,
            found,
            wrapped: None,
            previous: &[],
            before_gap: None,
        }
    }

    fn value(&mut self, form: &'a Form, depth: usize) -> Option<()> {
        match form {
            Form::Opaque => None,
            Form::Gap(type_name) => {
                self.before_gap = Some(type_name);
                None
            }
            Form::Bool => self.skip(1),
            Form::Unsigned(bits) | Form::Signed(bits) | Form::Float(bits) => {
                self.skip(usize::from(bits / 8))
            }
            // The first byte of UTF-8 tells the length.
            Form::Char => self.skip(self.rest.first()?.leading_ones().max(1) as usize),
            Form::Text | Form::Bytes | Form::CheckedBytes => {
                let len = self.length()?;
                self.skip(len)
            }
            Form::Option(inner) => match self.take()? {
                [0] => Some(()),
                [_] => self.value(inner, depth),
            },
            Form::List(element) => self.list(element, depth),
            Form::Tuple(elements) => elements
                .iter()
                .try_for_each(|form| self.element(form, depth)),
            Form::Type(index) => self.named(*index, depth),
        }
    }

    fn element(&mut self, form: &'a Form, depth: usize) -> Option<()> {
        let start = self.rest;
        self.value(form, depth)?;
        self.previous = start.get(..start.len() - self.rest.len())?;
        Some(())
    }

    fn list(&mut self, element: &'a Form, depth: usize) -> Option<()> {
        let len = self.length()?;
        if let Form::Unsigned(bits) | Form::Signed(bits) | Form::Float(bits) = element {
            return self.skip(len.checked_mul(usize::from(bits / 8))?);
        }

        for _ in 0..len {
            let before = self.rest.len();
            self.value(element, depth)?;
            // Elements without bytes have no variants, and their number has no limit.
            if self.rest.len() == before {
                break;
            }
        }
        Some(())
    }

    fn named(&mut self, of_type: usize, depth: usize) -> Option<()> {
        if depth == DEPTH_MAX {
            return None;
        }

        if let Some(content) = self.shape.by_name.wrappers.get(&of_type) {
            let len = self.length()?;
            let bytes = self.rest.split_off(..len)?;
            if let Some(wrapped) = &mut self.wrapped {
                wrapped(NamedPart::new(self.shape, content), bytes);
            }
            return Some(());
        }

        let fields: &'a [Field] = match self.shape.definition(of_type) {
            Definition::Opaque => return None,
            Definition::Struct { fields, .. } => fields,
            Definition::Enum { variants, .. } => {
                let index = u32::from_le_bytes(self.take()?) as usize;
                let variant = variants.get(index)?;
                (self.found)(VariantId { of_type, index });
                &variant.fields
            }
        };
        fields
            .iter()
            .try_for_each(|field| self.element(&field.form, depth + 1))
    }

    fn length(&mut self) -> Option<usize> {
        u64::from_le_bytes(self.take()?).try_into().ok()
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*taken)
    }

    fn skip(&mut self, bytes: usize) -> Option<()> {
        self.rest = self.rest.get(bytes..)?;
        Some(())
    }
}
