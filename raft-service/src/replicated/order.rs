//! Tells a list, whose order is part of the state, from a set. Serde serializes both as a sequence, so only the types can tell.
//!
//! A sequence counts as a set in case of doubt, because equal states must have one digest.

use std::any::type_name;
use std::collections::VecDeque;

/// The type of a value that is being serialized.
#[derive(Clone, Copy)]
pub(super) struct ValueType {
    name: &'static str,
    bytes: usize,
}

impl ValueType {
    pub(super) fn of<T: ?Sized>(value: &T) -> Self {
        Self {
            name: type_name::<T>(),
            bytes: size_of_val(value),
        }
    }

    /// Whether this is a known list, possibly behind pointers and locks.
    pub(super) fn is_list(self) -> bool {
        let mut name = TypeName::parse(self.name);
        while name.is_pointer_or_lock() {
            name = TypeName::parse(name.arguments);
        }
        name.is_list()
    }

    /// Whether this type, which has handed a `Source` to the serializer, is only a wrapper around a list.
    ///
    /// A `#[serde(transparent)]` wrapper makes the same calls as a type that copies its `HashSet` into a temporary `Vec`.
    /// But only the wrapper has the size of the list.
    pub(super) fn wraps_list<Source>(self) -> bool {
        let source = TypeName::parse(type_name::<Source>());
        let list_bytes = match (source.krate, source.item) {
            ("alloc", "Vec") => size_of::<Vec<()>>(),
            ("alloc", "VecDeque") => size_of::<VecDeque<()>>(),
            _ => return false,
        };

        // A state owns its data, so a list of references is a temporary one.
        self.bytes == list_bytes && !source.arguments.contains('&')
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
        let is_list = |name| ValueType { name, bytes: 0 }.is_list();

        assert!(is_list("&smallvec::SmallVec<[u8; 4]>"));
        assert!(is_list("alloc::sync::Arc<rpds::vector::Vector<u8>>"));
        assert!(!is_list("shop::Vec<u8>"));
        assert!(!is_list(
            "alloc::boxed::Box<shop::Set<alloc::vec::Vec<u8>>>"
        ));
    }
}
