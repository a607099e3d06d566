//! Hashes a state through its `Serialize`, so that replicas can detect that they have diverged.
//!
//! Equal states must get the same digest on every platform and in every build, so hashing the snapshot's bytes would
//! not do. Any change of the result needs a new [`digest_version`].
//!
//! | these have one digest | because |
//! |---|---|
//! | maps, and sequences that are not [known to be lists](super::order), in any order | a `HashSet` is serialized as a sequence |
//! | a struct with and without a field that is zero, empty or `None` | a new program adds such fields |
//! | `None`, `Some(None)` and `Some(())` | a member that has loaded a snapshot of format 1 may have `None` for the others |
//! | a number in any width, both zeros, and every NaN | platforms differ in them |
//!
//! Commands wait for a digest, so it must be as fast as an encoding. A number of up to 64 bits is its own digest, and the small
//! numbers of a list are hashed together, which matters for a `Vec<u8>`.

use std::any::type_name;

use serde::de::value::Error;
use serde::ser::{self, Serialize};
use xxhash_rust::xxh3::{xxh3_128, xxh3_128_with_seed};

use super::order::{Lists, ValueType};

/// Marks the versions of digests that respect the order in wrapped lists.
const ORDERS_WRAPPED_LISTS: u32 = 1 << 31;
/// Marks the versions of digests that pack bytes into words.
const PACKS_NUMBERS: u32 = 1 << 30;
/// The digest of `None` and `()`.
const NOTHING: u128 = 0;
/// The digest of zero, `false`, and whatever has no parts.
const EMPTY: u128 = 1;
/// Odd numbers without a pattern: the fractions of the golden ratio and of pi.
const FACTORS: [u128; 2] = [
    0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835,
    0x243f_6a88_85a3_08d3_1319_8a2e_0370_7345,
];
/// A word of packed bytes begins with this bit, so that leading zeros count.
const NO_BYTES: u128 = 1;

/// Keeps values of different kinds apart.
#[derive(Clone, Copy)]
enum Kind {
    Bytes = 1,
    Positive = 2,
    Negative = 3,
    Float = 4,
    Some = 5,
}

/// The version under which members compare the digests of a state that declares the version `of_state`.
pub(super) fn digest_version(of_state: u32, ignores_order: bool) -> u32 {
    if ignores_order {
        of_state ^ PACKS_NUMBERS
    } else {
        of_state ^ PACKS_NUMBERS ^ ORDERS_WRAPPED_LISTS
    }
}

/// The digest of `value`. With `ignores_order`, not even the order in a `Vec` counts.
pub(super) fn digest_of<T: Serialize + ?Sized>(
    value: &T,
    ignores_order: bool,
) -> Result<u128, Error> {
    let context = Context {
        ignores_order,
        lists: Lists::default(),
    };
    context.digest(value)
}

/// The part that all values of one state share.
struct Context {
    ignores_order: bool,
    lists: Lists,
}

/// The serializer that computes the digest of one value.
struct Digester<'a> {
    value_type: ValueType,
    context: &'a Context,
}

/// Sums up the parts of a value, each paired with its key, name or position.
struct Parts<'a> {
    sum: u128,
    /// The key of the next part.
    key: u128,
    /// The latest elements of a list, while they are numbers below 256. They count as one part.
    packed: u128,
    is_ordered: bool,
    context: &'a Context,
}

#[inline]
fn hash(kind: Kind, bytes: &[u8]) -> u128 {
    xxh3_128_with_seed(bytes, kind as u64)
}

/// Keeps 64 bits apart from those of other kinds, and from the digests of positive numbers.
#[inline]
fn tagged(kind: Kind, bits: u64) -> u128 {
    ((kind as u128) << 64) | u128::from(bits)
}

#[inline]
fn name(name: &str) -> u128 {
    xxh3_128(name.as_bytes())
}

/// Mixes a value with its key. Each step after the first is reversible, and together they carry every bit to all
/// others.
#[inline]
fn pair(key: u128, value: u128) -> u128 {
    let [first, second] = FACTORS;
    let fold = |bits: u128| bits ^ (bits >> 64);

    let joined = (key ^ second).wrapping_mul(first).wrapping_add(value);
    let mixed = fold(joined).wrapping_mul(second);
    fold(fold(mixed).wrapping_mul(first))
}

impl Context {
    #[inline]
    fn digest<T: Serialize + ?Sized>(&self, value: &T) -> Result<u128, Error> {
        value.serialize(Digester {
            value_type: ValueType::of(value),
            context: self,
        })
    }
}

impl<'a> Digester<'a> {
    /// `source` names the type that has the elements, if that is known.
    #[inline]
    fn sequence(self, source: &'static str) -> Parts<'a> {
        let context = self.context;
        Parts {
            is_ordered: !context.ignores_order && context.lists.has(self.value_type, source),
            ..self.parts(EMPTY)
        }
    }

    #[inline]
    fn parts(self, sum: u128) -> Parts<'a> {
        Parts {
            sum,
            key: 0,
            packed: NO_BYTES,
            is_ordered: true,
            context: self.context,
        }
    }
}

impl Parts<'_> {
    #[inline]
    fn add_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let value = self.context.digest(value)?;
        self.add_digest(value);
        Ok(())
    }

    fn add_field<T: Serialize + ?Sized>(&mut self, field: &str, value: &T) -> Result<(), Error> {
        let value = self.context.digest(value)?;
        if !matches!(value, NOTHING | EMPTY) {
            self.add(name(field), value);
        }
        Ok(())
    }

    #[inline]
    fn add_digest(&mut self, value: u128) {
        if !self.is_ordered {
            self.add(0, value);
        } else if let Ok(byte) = u8::try_from(value.wrapping_sub(EMPTY)) {
            self.packed = (self.packed << 8) | u128::from(byte);
            if self.packed >= NO_BYTES << 120 {
                self.add_packed();
            }
        } else {
            self.add_packed();
            self.add(self.key, value);
            self.key += 1;
        }
    }

    #[inline]
    fn add_packed(&mut self) {
        if self.packed != NO_BYTES {
            self.add(!self.key, self.packed);
            self.key += 1;
            self.packed = NO_BYTES;
        }
    }

    #[inline]
    fn add(&mut self, key: u128, value: u128) {
        self.sum = self.sum.wrapping_add(pair(key, value));
    }

    #[inline]
    fn finish(mut self) -> u128 {
        self.add_packed();
        self.sum
    }
}

/// Implements methods that convert their value for the method `$wide`.
macro_rules! widened {
    ($wide:ident: $($method:ident($type:ty)),+) => {
        $(#[inline]
        fn $method(self, value: $type) -> Result<u128, Error> {
            self.$wide(value.into())
        })+
    };
}

impl<'a> ser::Serializer for Digester<'a> {
    type Ok = u128;
    type Error = Error;
    type SerializeSeq = Parts<'a>;
    type SerializeTuple = Parts<'a>;
    type SerializeTupleStruct = Parts<'a>;
    type SerializeTupleVariant = Parts<'a>;
    type SerializeMap = Parts<'a>;
    type SerializeStruct = Parts<'a>;
    type SerializeStructVariant = Parts<'a>;

    widened!(serialize_u128: serialize_bool(bool), serialize_char(char));
    widened!(serialize_u128: serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64));
    widened!(serialize_i128: serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64));
    widened!(serialize_f64: serialize_f32(f32));

    #[inline]
    fn serialize_u128(self, value: u128) -> Result<u128, Error> {
        Ok(match u64::try_from(value) {
            Ok(_) => value + EMPTY,
            Err(_) => hash(Kind::Positive, &value.to_le_bytes()),
        })
    }

    #[inline]
    fn serialize_i128(self, value: i128) -> Result<u128, Error> {
        if value >= 0 {
            return self.serialize_u128(value.unsigned_abs());
        }

        Ok(match u64::try_from(value.unsigned_abs()) {
            Ok(bits) => tagged(Kind::Negative, bits),
            Err(_) => hash(Kind::Negative, &value.to_le_bytes()),
        })
    }

    #[inline]
    fn serialize_f64(self, value: f64) -> Result<u128, Error> {
        Ok(match value {
            _ if value.is_nan() => hash(Kind::Float, &[]),
            0.0 => EMPTY,
            _ => tagged(Kind::Float, value.to_bits()),
        })
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<u128, Error> {
        self.serialize_bytes(value.as_bytes())
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<u128, Error> {
        Ok(match value {
            [] => EMPTY,
            _ => hash(Kind::Bytes, value),
        })
    }

    #[inline]
    fn serialize_none(self) -> Result<u128, Error> {
        Ok(NOTHING)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<u128, Error> {
        Ok(match self.context.digest(value)? {
            NOTHING => NOTHING,
            value => pair(tagged(Kind::Some, 0), value),
        })
    }

    #[inline]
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
        self.context.digest(value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Result<u128, Error> {
        Ok(pair(name(variant), self.context.digest(value)?))
    }

    #[inline]
    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'a>, Error> {
        Ok(self.sequence(""))
    }

    fn collect_seq<I>(self, elements: I) -> Result<u128, Error>
    where
        I: IntoIterator<Item: Serialize>,
    {
        let mut parts = self.sequence(type_name::<I>());
        for element in elements {
            parts.add_element(&element)?;
        }
        Ok(parts.finish())
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Parts<'a>, Error> {
        Ok(self.parts(EMPTY))
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Parts<'a>, Error> {
        Ok(self.parts(EMPTY))
    }

    fn serialize_tuple_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<Parts<'a>, Error> {
        Ok(self.parts(name(variant)))
    }

    #[inline]
    fn serialize_map(self, _: Option<usize>) -> Result<Parts<'a>, Error> {
        Ok(self.parts(EMPTY))
    }

    #[inline]
    fn serialize_struct(self, _: &str, _: usize) -> Result<Parts<'a>, Error> {
        Ok(self.parts(EMPTY))
    }

    fn serialize_struct_variant(
        self,
        _: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<Parts<'a>, Error> {
        Ok(self.parts(name(variant)))
    }
}

/// Implements one of serde's traits for compound values by the method `$add`.
macro_rules! compound {
    ($trait:ident, $method:ident, $add:ident $(, $field:ident)?) => {
        impl ser::$trait for Parts<'_> {
            type Ok = u128;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($field: &str,)? value: &T) -> Result<(), Error> {
                self.$add($($field,)? value)
            }

            #[inline]
            fn end(self) -> Result<u128, Error> {
                Ok(self.finish())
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

impl ser::SerializeMap for Parts<'_> {
    type Ok = u128;
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        self.key = self.context.digest(key)?;
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let value = self.context.digest(value)?;
        self.add(self.key, value);
        Ok(())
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

    #[test]
    fn lists_that_differ_in_their_length_or_in_one_element_have_different_digests() {
        let mut lists = Vec::new();
        for length in 0..40 {
            lists.push(vec![0_u64; length]);
            for position in 0..length {
                for element in [1, 255, 256, 257, u64::MAX] {
                    let mut list = vec![0; length];
                    list[position] = element;
                    lists.push(list);
                }
            }
        }

        let digests = std::collections::BTreeSet::from_iter(lists.iter().map(digest));
        assert_eq!(digests.len(), lists.len());
        assert_eq!(digest(vec![7_u8; 20]), digest(vec![7_i64; 20]));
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
            "daeeabdab982ac6141831af0d861f778"
        );
    }
}
