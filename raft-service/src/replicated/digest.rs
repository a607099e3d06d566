//! The digest of a value, by way of its `Serialize`. Any change of the result needs a new [`digest_version`].
//!
//! | these have one digest | because |
//! |---|---|
//! | maps, and sequences that are not [known to be lists](super::order), in any order | a `HashSet` is serialized as a sequence |
//! | a struct with and without a field that is zero, empty or `None` | a new program adds such fields |
//! | `None`, `Some(None)` and `Some(())` | a snapshot does not tell them apart |
//! | a number in any width, both zeros, and every NaN | platforms differ in them |

use serde::de::value::Error;
use serde::ser::{self, Serialize};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::order::ValueType;

/// Marks the versions of digests that respect the order in wrapped lists, which release 0.1.3 ignores.
const ORDERS_WRAPPED_LISTS: u32 = 1 << 31;
/// The digest of `None` and `()`.
const NOTHING: u128 = 0;
/// The digest of zero, `false`, and whatever has no parts.
const EMPTY: u128 = 1;

/// Keeps values of different kinds apart.
#[derive(Clone, Copy)]
enum Kind {
    Bytes = 1,
    Positive = 2,
    Negative = 3,
    Float = 4,
    Pair = 5,
    Some = 6,
}

/// The version under which members compare the digests of a state that declares the version `of_state`.
pub(super) fn digest_version(of_state: u32, ignores_order: bool) -> u32 {
    if ignores_order {
        of_state
    } else {
        of_state ^ ORDERS_WRAPPED_LISTS
    }
}

/// The digest of `value`. With `ignores_order`, not even the order in a `Vec` counts.
pub(super) fn digest_of<T: Serialize + ?Sized>(
    value: &T,
    ignores_order: bool,
) -> Result<u128, Error> {
    value.serialize(Digester {
        value_type: ValueType::of(value),
        ignores_order,
    })
}

struct Digester {
    value_type: ValueType,
    ignores_order: bool,
}

/// Sums up the parts of a value, each paired with its key, name or position.
struct Parts {
    sum: u128,
    /// The key of the next part.
    key: u128,
    is_ordered: bool,
    ignores_order: bool,
}

fn hash(kind: Kind, bytes: &[u8]) -> u128 {
    xxh3_128_with_seed(bytes, kind as u64)
}

fn number(kind: Kind, number: u128) -> u128 {
    match number {
        0 => EMPTY,
        _ => hash(kind, &number.to_le_bytes()),
    }
}

fn name(name: &str) -> u128 {
    hash(Kind::Bytes, name.as_bytes())
}

fn pair(key: u128, value: u128) -> u128 {
    hash(
        Kind::Pair,
        [key, value].map(u128::to_le_bytes).as_flattened(),
    )
}

impl Digester {
    fn sequence(self, is_list: bool) -> Parts {
        Parts {
            is_ordered: is_list && !self.ignores_order,
            ..self.parts(EMPTY)
        }
    }

    fn parts(self, sum: u128) -> Parts {
        Parts {
            sum,
            key: 0,
            is_ordered: true,
            ignores_order: self.ignores_order,
        }
    }
}

impl Parts {
    fn add_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let value = digest_of(value, self.ignores_order)?;
        self.sum = self.sum.wrapping_add(pair(self.key, value));
        self.key = self.key.wrapping_add(self.is_ordered.into());
        Ok(())
    }

    fn add_field<T: Serialize + ?Sized>(&mut self, field: &str, value: &T) -> Result<(), Error> {
        let value = digest_of(value, self.ignores_order)?;
        if !matches!(value, NOTHING | EMPTY) {
            self.sum = self.sum.wrapping_add(pair(name(field), value));
        }
        Ok(())
    }
}

/// Implements methods that convert their value for the method `$wide`.
macro_rules! widened {
    ($wide:ident: $($method:ident($type:ty)),+) => {
        $(fn $method(self, value: $type) -> Result<u128, Error> {
            self.$wide(value.into())
        })+
    };
}

impl ser::Serializer for Digester {
    type Ok = u128;
    type Error = Error;
    type SerializeSeq = Parts;
    type SerializeTuple = Parts;
    type SerializeTupleStruct = Parts;
    type SerializeTupleVariant = Parts;
    type SerializeMap = Parts;
    type SerializeStruct = Parts;
    type SerializeStructVariant = Parts;

    widened!(serialize_u128: serialize_bool(bool), serialize_char(char));
    widened!(serialize_u128: serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64));
    widened!(serialize_i128: serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64));
    widened!(serialize_f64: serialize_f32(f32));

    fn serialize_u128(self, value: u128) -> Result<u128, Error> {
        Ok(number(Kind::Positive, value))
    }

    fn serialize_i128(self, value: i128) -> Result<u128, Error> {
        let kind = if value < 0 {
            Kind::Negative
        } else {
            Kind::Positive
        };
        Ok(number(kind, value.unsigned_abs()))
    }

    fn serialize_f64(self, value: f64) -> Result<u128, Error> {
        Ok(match value {
            _ if value.is_nan() => hash(Kind::Float, &[]),
            0.0 => EMPTY,
            _ => hash(Kind::Float, &value.to_le_bytes()),
        })
    }

    fn serialize_str(self, value: &str) -> Result<u128, Error> {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<u128, Error> {
        Ok(match value {
            [] => EMPTY,
            _ => hash(Kind::Bytes, value),
        })
    }

    fn serialize_none(self) -> Result<u128, Error> {
        Ok(NOTHING)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u128, Error> {
        Ok(match digest_of(value, self.ignores_order)? {
            NOTHING => NOTHING,
            value => number(Kind::Some, value),
        })
    }

    fn serialize_unit(self) -> Result<u128, Error> {
        Ok(NOTHING)
    }

    fn serialize_unit_struct(self, _: &str) -> Result<u128, Error> {
        Ok(NOTHING)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Result<u128, Error> {
        Ok(name(variant))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &str,
        value: &T,
    ) -> Result<u128, Error> {
        digest_of(value, self.ignores_order)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Result<u128, Error> {
        Ok(pair(name(variant), digest_of(value, self.ignores_order)?))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts, Error> {
        let is_list = self.value_type.is_list();
        Ok(self.sequence(is_list))
    }

    fn collect_seq<I>(self, elements: I) -> Result<u128, Error>
    where
        I: IntoIterator<Item: Serialize>,
    {
        let is_list = self.value_type.is_list() || self.value_type.wraps_list::<I>();

        let mut parts = self.sequence(is_list);
        for element in elements {
            parts.add_element(&element)?;
        }
        Ok(parts.sum)
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts, Error> {
        Ok(self.parts(EMPTY))
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Parts, Error> {
        Ok(self.parts(EMPTY))
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<Parts, Error> {
        Ok(self.parts(name(variant)))
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Parts, Error> {
        Ok(self.parts(EMPTY))
    }

    fn serialize_struct(self, _: &str, _: usize) -> Result<Parts, Error> {
        Ok(self.parts(EMPTY))
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<Parts, Error> {
        Ok(self.parts(name(variant)))
    }
}

/// Implements one of serde's traits for compound values by the method `$add`.
macro_rules! compound {
    ($trait:ident, $method:ident, $add:ident $(, $field:ident)?) => {
        impl ser::$trait for Parts {
            type Ok = u128;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($field: &str,)? value: &T) -> Result<(), Error> {
                self.$add($($field,)? value)
            }

            fn end(self) -> Result<u128, Error> {
                Ok(self.sum)
            }
        }
    };
}

compound!(SerializeSeq, serialize_element, add_element);
compound!(SerializeTuple, serialize_element, add_element);
compound!(SerializeTupleStruct, serialize_field, add_element);
compound!(SerializeTupleVariant, serialize_field, add_element);
compound!(SerializeStruct, serialize_field, add_field, field);
compound!(SerializeStructVariant, serialize_field, add_field, field);

impl ser::SerializeMap for Parts {
    type Ok = u128;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.key = digest_of(key, self.ignores_order)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        self.add_element(value)
    }

    fn end(self) -> Result<u128, Error> {
        Ok(self.sum)
    }
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;
    use std::collections::{BTreeMap, BinaryHeap, LinkedList, VecDeque};
    use std::sync::{Arc, Mutex, RwLock};

    use super::*;

    fn digest(value: impl Serialize) -> u128 {
        digest_of(&value, false).unwrap()
    }

    #[derive(serde::Serialize)]
    struct Old {
        count: u8,
    }

    #[derive(serde::Serialize)]
    struct New<T> {
        added: T,
        count: i64,
    }

    #[test]
    #[expect(clippy::disallowed_types, reason = "their order is what is tested")]
    fn equal_states_have_one_digest() {
        use std::collections::{HashMap, HashSet};
        let hashed = || -> HashMap<u8, HashSet<u8>> {
            (0..50).map(|key| (key, (0..key).collect())).collect()
        };
        assert_eq!(digest(hashed()), digest(hashed()));
        assert_eq!(
            digest(BinaryHeap::from([3, 1, 2])),
            digest(BinaryHeap::from([3, 2, 1]))
        );
        assert_eq!(digest(Some(None::<u8>)), digest(None::<u8>));
        assert_eq!(digest([f64::NAN, 0.0]), digest([-f64::NAN, -0.0]));
        assert_eq!(
            digest(Old { count: 7 }),
            digest(New {
                added: "",
                count: 7
            })
        );
        assert_eq!(digest_of(&vec![1, 2], true), digest_of(&vec![2, 1], true));
    }

    #[test]
    fn different_states_have_different_digests() {
        assert_ne!(digest(Some(vec![1, 2])), digest(Some(vec![2, 1])));
        assert_ne!(
            digest(VecDeque::from([1, 2])),
            digest(VecDeque::from([2, 1]))
        );
        assert_ne!(digest(vec![0]), digest(vec![0, 0]));
        assert_ne!(
            digest(BTreeMap::from([(1, 3), (2, 4)])),
            digest(BTreeMap::from([(1, 4), (2, 3)]))
        );
        assert_ne!(
            digest(Old { count: 7 }),
            digest(New {
                added: Some(0),
                count: 7
            })
        );
        assert_ne!(digest(Ok::<u8, u8>(1)), digest(Err::<u8, u8>(1)));
        assert_ne!(digest(-1), digest(1));
    }

    #[derive(serde::Serialize)]
    #[serde(transparent)]
    struct Transparent<T>(T);

    #[derive(serde::Serialize)]
    struct Newtype<T>(T);

    #[track_caller]
    fn assert_order_counts<T: Serialize>(wrap: impl Fn(Vec<u8>) -> T) {
        assert_ne!(digest(wrap(vec![1, 2])), digest(wrap(vec![2, 1])));
    }

    #[test]
    fn the_order_counts_in_a_wrapped_list() {
        assert_order_counts(Transparent);
        assert_order_counts(|list| Some(Transparent(Transparent(VecDeque::from(list)))));
        assert_order_counts(|list| BTreeMap::from([(1, Newtype(list))]));
        assert_order_counts(|list| BTreeMap::from([(1, Arc::new(list))]));
        assert_order_counts(|list| Arc::new(RwLock::new(list)));
        assert_order_counts(Mutex::new);
        assert_order_counts(Vec::into_boxed_slice);
        assert_order_counts(Arc::<[u8]>::from);
        assert_order_counts(Cow::<[u8]>::Owned);
        assert_order_counts(LinkedList::from_iter);
    }

    #[test]
    #[expect(clippy::disallowed_types, reason = "their order is what is tested")]
    fn the_order_does_not_count_in_a_set_that_is_wrapped_or_serialized_as_a_list() {
        type Set = std::collections::HashSet<u8>;

        #[derive(Clone, serde::Serialize)]
        #[serde(into = "Vec<u8>")]
        struct Converted(Set);

        impl From<Converted> for Vec<u8> {
            fn from(set: Converted) -> Self {
                Self::from_iter(set.0)
            }
        }

        /// Has the size of a `Vec`.
        struct Sharded(Vec<Set>);

        impl Serialize for Sharded {
            fn serialize<S: ser::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                Vec::from_iter(self.0.iter().flatten()).serialize(serializer)
            }
        }

        let set = || (0..50).collect::<Set>();
        let state = || {
            (
                Transparent(set()),
                Arc::new(set()),
                Converted(set()),
                vec![Converted(set())],
                Box::new(Converted(set())),
                Sharded(vec![set()]),
            )
        };
        assert_eq!(digest(state()), digest(state()));
    }

    #[test]
    fn the_digest_is_pinned() {
        let added = (
            vec!["a"],
            Some(0.5),
            BTreeMap::from([(1, Ok::<_, ()>(true))]),
        );
        assert_eq!(
            format!("{:x}", digest(New { added, count: -7 })),
            "b473b97053129becbf10802c7689d7f2"
        );
    }
}
