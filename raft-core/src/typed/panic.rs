//! Adds the entry and the command's variant to the message of a panic in `apply` (rule 264).

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;

use serde::de::DeserializeOwned;
use serde::ser::{self, Impossible, Serialize, Serializer};

use crate::codec;
use crate::replica::api::error::panic_message;
use crate::state_machine::Committed;

/// Calls `apply`, which applies the command of type `C` in `committed`. If it panics, resumes the
/// panic with a message that also names the entry and the command's variant.
pub(super) fn naming_command<C: Serialize + DeserializeOwned, T>(
    committed: &Committed,
    apply: impl FnOnce() -> T,
) -> T {
    catch_unwind(AssertUnwindSafe(apply)).unwrap_or_else(|panic| {
        let message = format!(
            "{} in entry {}: {}. The entry is committed, so start a program that can apply it",
            variant_of::<C>(&committed.command).unwrap_or_else(|| "the command".to_owned()),
            committed.id,
            panic_message(panic.as_ref())
        );
        resume_unwind(Box::new(message))
    })
}

/// As [`naming_command`], for a future.
pub(super) async fn naming_async_command<C: Serialize + DeserializeOwned, T>(
    committed: &Committed,
    applying: impl Future<Output = T>,
) -> T {
    let mut applying = pin!(applying);
    poll_fn(|context| naming_command::<C, _>(committed, || applying.as_mut().poll(context))).await
}

/// The name of the command's variant. Decodes the command again, because `apply` has consumed it.
/// The command's values are left out, because they may be secret.
#[cold]
fn variant_of<C: Serialize + DeserializeOwned>(command: &[u8]) -> Option<String> {
    let command: C = codec::decode_large("command", command).ok()?;
    variant_name(&command)
}

/// The outermost variant of a command, such as `Command::Split`. `None` if it is not an enum.
pub fn variant_name(command: &impl Serialize) -> Option<String> {
    command.serialize(VariantFinder).err()?.0
}

/// A serializer that stops at the outermost value.
struct VariantFinder;

/// Ends the serialization, with a name such as `Command::Split` if the value is an enum.
#[derive(Debug, thiserror::Error)]
#[error("the search for the variant has ended")]
struct VariantName(Option<String>);

impl ser::Error for VariantName {
    fn custom<T>(_: T) -> Self {
        Self(None)
    }
}

type NoParts = Impossible<(), VariantName>;

fn found<T>(name: &str, variant: &str) -> Result<T, VariantName> {
    Err(VariantName(Some(format!("{name}::{variant}"))))
}

/// Implements the methods for values that are not enums.
macro_rules! without_variant {
    ($output:ty: $($method:ident($($argument:ty),*)),+) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$output, VariantName> {
            Err(VariantName(None))
        })+
    };
}

impl Serializer for VariantFinder {
    type Ok = ();
    type Error = VariantName;
    type SerializeSeq = NoParts;
    type SerializeTuple = NoParts;
    type SerializeTupleStruct = NoParts;
    type SerializeTupleVariant = NoParts;
    type SerializeMap = NoParts;
    type SerializeStruct = NoParts;
    type SerializeStructVariant = NoParts;

    without_variant!((): serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64));
    without_variant!((): serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64));
    without_variant!((): serialize_f32(f32), serialize_f64(f64), serialize_bool(bool));
    without_variant!((): serialize_char(char), serialize_str(&str), serialize_bytes(&[u8]));
    without_variant!((): serialize_none(), serialize_unit(), serialize_unit_struct(&str));
    without_variant!(NoParts: serialize_seq(Option<usize>), serialize_map(Option<usize>), serialize_tuple(usize));
    without_variant!(NoParts: serialize_struct(&str, usize), serialize_tuple_struct(&str, usize));

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), VariantName> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &str,
        value: &T,
    ) -> Result<(), VariantName> {
        value.serialize(self)
    }

    fn serialize_unit_variant(self, name: &str, _: u32, variant: &str) -> Result<(), VariantName> {
        found(name, variant)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &str,
        _: u32,
        variant: &str,
        _: &T,
    ) -> Result<(), VariantName> {
        found(name, variant)
    }

    fn serialize_tuple_variant(
        self,
        name: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<NoParts, VariantName> {
        found(name, variant)
    }

    fn serialize_struct_variant(
        self,
        name: &str,
        _: u32,
        variant: &str,
        _: usize,
    ) -> Result<NoParts, VariantName> {
        found(name, variant)
    }
}
