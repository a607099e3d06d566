//! Tells the digest whether a sequence is a list, whose order is part of the state, or a set.
//!
//! Serde serializes both in the same way, so this looks at the names of the types.
//!
//! A sequence counts as a set in case of doubt, because equal states must have one digest.

use std::any::type_name;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::ptr;

/// The type of a value that is being serialized.
#[derive(Clone, Copy)]
pub(super) struct ValueType {
    name: &'static str,
    bytes: usize,
}

/// Caches which sequence types are lists. Parsing a type's name takes longer than hashing a short sequence.
#[derive(Default)]
pub(super) struct Lists(RefCell<Vec<Judged>>);

#[derive(Clone, Copy)]
struct Judged {
    name: &'static str,
    source: &'static str,
    /// Whether the type is a known list, possibly behind pointers and locks.
    is_list: bool,
    /// The size of the source, if that is a list.
    source_bytes: Option<usize>,
}

impl ValueType {
    pub(super) fn of<T: ?Sized>(value: &T) -> Self {
        Self {
            name: type_name::<T>(),
            bytes: size_of_val(value),
        }
    }
}

impl Lists {
    /// Whether `value` is a list, or only a wrapper around one. `source` names the type that it has handed to the serializer.
    ///
    /// A `#[serde(transparent)]` wrapper makes the same calls as a type that copies its `HashSet` into a temporary `Vec`.
    /// But only the wrapper has the size of the list.
    pub(super) fn has(&self, value: ValueType, source: &'static str) -> bool {
        let mut seen = self.0.borrow_mut();
        let is_same =
            |judged: &&Judged| ptr::eq(judged.name, value.name) && ptr::eq(judged.source, source);

        let judged = seen.iter().find(is_same).copied().unwrap_or_else(|| {
            let judged = Judged {
                name: value.name,
                source,
                is_list: is_list(value.name),
                source_bytes: bytes_of_list(source),
            };
            seen.push(judged);
            judged
        });
        judged.is_list || judged.source_bytes == Some(value.bytes)
    }
}

fn is_list(name: &str) -> bool {
    let mut name = TypeName::parse(name);
    while name.is_pointer_or_lock() {
        name = TypeName::parse(name.arguments);
    }
    name.is_list()
}

fn bytes_of_list(name: &str) -> Option<usize> {
    let name = TypeName::parse(name);

    match (name.krate, name.item) {
        // A state owns its data, so a list of references is a temporary one.
        _ if name.arguments.contains('&') => None,
        ("alloc", "Vec") => Some(size_of::<Vec<()>>()),
        ("alloc", "VecDeque") => Some(size_of::<VecDeque<()>>()),
        _ => None,
    }
}

/// The parts of a type's name without its modules, which change between versions of a crate or of the compiler.
struct TypeName<'a> {
    krate: &'a str,
    item: &'a str,
    /// The rest of the name, from the first type argument on.
    arguments: &'a str,
    is_slice: bool,
}

impl<'a> TypeName<'a> {
    fn parse(name: &'a str) -> Self {
        let name = name.trim_start_matches("'_, ").trim_start_matches('&');
        let (path, arguments) = name.split_once(['<', '>', ',']).unwrap_or((name, ""));

        Self {
            krate: path.split(':').next().unwrap_or(path),
            item: path.rsplit(':').next().unwrap_or(path),
            arguments,
            is_slice: name.starts_with('['),
        }
    }

    fn is_pointer_or_lock(&self) -> bool {
        matches!(
            (self.krate, self.item),
            ("alloc", "Box" | "Arc" | "Cow") | ("std", "Mutex" | "RwLock")
        )
    }

    fn is_list(&self) -> bool {
        self.is_slice
            || matches!(
                (self.krate, self.item),
                ("alloc", "Vec" | "VecDeque" | "LinkedList")
                    | ("smallvec", "SmallVec")
                    | ("arrayvec", "ArrayVec")
                    | ("im" | "imbl", "Vector" | "GenericVector")
                    | ("rpds", "Vector" | "List" | "Queue" | "Stack")
            )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_known_by_its_crate_and_its_name() {
        assert!(is_list("&smallvec::SmallVec<[u8; 4]>"));
        assert!(is_list("alloc::sync::Arc<rpds::vector::Vector<u8>>"));
        assert!(!is_list("shop::Vec<u8>"));
        assert!(!is_list(
            "alloc::boxed::Box<shop::Set<alloc::vec::Vec<u8>>>"
        ));
    }
}
