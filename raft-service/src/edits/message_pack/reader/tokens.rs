//! The [`Reader`], and its lowest layer: takes MessagePack's markers, lengths and data from the input.

use rmp::Marker;
use rmp_serde::decode::Error;

use crate::edits::message_pack::audience::Audience;
use crate::edits::message_pack::input::Input;
use crate::edits::message_pack::marks::Marks;
use crate::edits::message_pack::steps::count_step;

/// A deserializer. The bytes after the value stay in the input.
pub(crate) struct Reader<I> {
    pub(super) input: I,
    pub(super) marks: Marks,
    pub(super) audience: Audience,
    /// The marker of the next value, if it has left the input already.
    pub(super) peeked: Option<Marker>,
    levels_left: u16,
    /// For a text or bytes that the input has not buffered.
    spare: Vec<u8>,
}

const LEVELS_MAX: u16 = 1024;

impl<I: Input> Reader<I> {
    pub(crate) fn new(input: I, marks: Marks, audience: Audience) -> Self {
        Self {
            input,
            marks,
            audience,
            peeked: None,
            levels_left: LEVELS_MAX,
            spare: Vec::new(),
        }
    }

    #[inline]
    pub(super) fn take_marker(&mut self) -> Result<Marker, Error> {
        if let Some(marker) = self.peeked.take() {
            return Ok(marker);
        }

        count_step();
        let [byte] = self.input.take_array().map_err(Error::InvalidMarkerRead)?;
        Ok(Marker::from_u8(byte))
    }

    #[inline]
    pub(super) fn take<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        self.input.take_array().map_err(Error::InvalidDataRead)
    }

    /// The data of the next value, if that has this marker and is buffered. It is small enough to be inlined into the loop over a list.
    #[inline]
    pub(super) fn take_if<const N: usize>(&mut self, marker: Marker) -> Option<[u8; N]> {
        let (first, rest) = self.input.buffered().split_first()?;
        let data = *rest.first_chunk()?;
        if *first != marker.to_u8() || self.peeked.is_some() {
            return None;
        }

        self.input.consume(1 + N);
        Some(data)
    }

    #[inline]
    pub(super) fn take_slice<T>(
        &mut self,
        length: u32,
        visit: impl FnOnce(&[u8]) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let visited = self.input.take_slice(length, &mut self.spare, visit);
        visited.map_err(Error::InvalidDataRead)?
    }

    /// The number of bytes, elements or entries of a value.
    #[inline]
    pub(super) fn take_length(&mut self, marker: Marker) -> Result<u32, Error> {
        match marker {
            Marker::FixStr(length) | Marker::FixArray(length) | Marker::FixMap(length) => {
                Ok(length.into())
            }
            _ => self.take_separate_length(marker),
        }
    }

    fn take_separate_length(&mut self, marker: Marker) -> Result<u32, Error> {
        Ok(match marker {
            Marker::Str8 | Marker::Bin8 | Marker::Ext8 => u8::from_be_bytes(self.take()?).into(),
            Marker::Str16 | Marker::Bin16 | Marker::Ext16 | Marker::Array16 | Marker::Map16 => {
                u16::from_be_bytes(self.take()?).into()
            }
            Marker::Str32 | Marker::Bin32 | Marker::Ext32 | Marker::Array32 | Marker::Map32 => {
                u32::from_be_bytes(self.take()?)
            }
            Marker::FixExt1 => 1,
            Marker::FixExt2 => 2,
            Marker::FixExt4 => 4,
            Marker::FixExt8 => 8,
            Marker::FixExt16 => 16,
            other => return Err(Error::TypeMismatch(other)),
        })
    }

    /// An integer of 128 bits is written as 16 bytes. Any smaller one is read too.
    pub(super) fn take_wide_integer(&mut self) -> Result<i128, Error> {
        Ok(match self.take_marker()? {
            Marker::FixPos(number) => number.into(),
            Marker::FixNeg(number) => number.into(),
            Marker::U8 => u8::from_be_bytes(self.take()?).into(),
            Marker::U16 => u16::from_be_bytes(self.take()?).into(),
            Marker::U32 => u32::from_be_bytes(self.take()?).into(),
            Marker::U64 => u64::from_be_bytes(self.take()?).into(),
            Marker::I8 => i8::from_be_bytes(self.take()?).into(),
            Marker::I16 => i16::from_be_bytes(self.take()?).into(),
            Marker::I32 => i32::from_be_bytes(self.take()?).into(),
            Marker::I64 => i64::from_be_bytes(self.take()?).into(),
            marker @ (Marker::Bin8 | Marker::FixArray(_)) => match self.take_length(marker)? {
                16 => self.take_slice(16, |bytes| {
                    let bytes = bytes.try_into().map_err(|_| Error::LengthMismatch(16))?;
                    Ok(i128::from_be_bytes(bytes))
                })?,
                _ => return Err(Error::LengthMismatch(16)),
            },
            other => return Err(Error::TypeMismatch(other)),
        })
    }

    /// Begins a level. As in `rmp_serde`, a collection whose visitor fails does not give its level back.
    #[inline]
    pub(super) fn enter(&mut self) -> Result<(), Error> {
        self.levels_left = self.levels_left.wrapping_sub(1);
        match self.levels_left {
            0 => Err(Error::DepthLimitExceeded),
            _ => Ok(()),
        }
    }

    #[inline]
    pub(super) fn leave(&mut self) {
        self.levels_left = self.levels_left.wrapping_add(1);
    }
}
