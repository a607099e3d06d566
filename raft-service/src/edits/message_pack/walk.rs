//! Finds the parts of a MessagePack value without decoding it, for the checks that work on bytes of unknown types.
//!
//! Every function stops at invalid bytes, and no depth of nesting overflows the stack.

use rmp::Marker;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::numbers::{LONG_LIST, skip_numbers};
use super::steps::count_step;

/// An encoded key, and its value.
pub(crate) type Entry<'a> = (&'a [u8], &'a [u8]);

/// A whole scalar, or the head of a collection with its length.
#[derive(Clone, Copy)]
enum Token {
    Scalar,
    Array(u32),
    Map(u32),
}

/// The reason why a value could not be skipped.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Obstacle {
    InvalidBytes,
    Depth,
}

impl Token {
    /// The number of values that belong to it.
    fn parts(self) -> u64 {
        match self {
            Self::Scalar => 0,
            Self::Array(length) => length.into(),
            Self::Map(length) => 2 * u64::from(length),
        }
    }
}

/// The encoded keys and values of a map or a struct. Any other value has none.
pub(crate) fn entries(mut map: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    let length = match take_token(&mut map) {
        Some(Token::Map(length)) => length,
        _ => 0,
    };
    (0..length).map_while(move |_| Some((take_value(&mut map)?, take_value(&mut map)?)))
}

/// The encoded elements of a sequence. Any other value has none.
pub(crate) fn elements(mut sequence: &[u8]) -> impl Iterator<Item = &[u8]> {
    let length = match take_token(&mut sequence) {
        Some(Token::Array(length)) => length,
        _ => 0,
    };
    (0..length).map_while(move |_| take_value(&mut sequence))
}

/// As [`elements`], with their positions, and without those that are numbers.
pub(crate) fn elements_except_numbers(mut sequence: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let length = match take_token(&mut sequence) {
        Some(Token::Array(length)) => length,
        _ => 0,
    };

    let mut left = length;
    std::iter::from_fn(move || {
        left -= skip_numbers(&mut sequence, left);
        let position = length - left;
        left = left.checked_sub(1)?;
        Some((position as usize, take_value(&mut sequence)?))
    })
}

/// The position of a slice in the one from which it was taken.
pub(crate) fn offset_in(whole: &[u8], part: &[u8]) -> usize {
    part.as_ptr().addr() - whole.as_ptr().addr()
}

/// Whether the value is a map, or contains one.
pub(crate) fn has_map(mut value: &[u8]) -> bool {
    std::iter::from_fn(|| take_token_and_numbers(&mut value))
        .any(|token| matches!(token, Token::Map(_)))
}

/// The encoded texts in a value, keys included.
pub(crate) fn texts(mut value: &[u8]) -> impl Iterator<Item = &[u8]> {
    let tokens = std::iter::from_fn(move || {
        let start = value;
        take_token_and_numbers(&mut value)?;
        start.get(..start.len() - value.len())
    });

    tokens.filter(|token| {
        matches!(
            marker(token),
            Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32
        )
    })
}

/// Whether two values differ at most in the order within their maps and sequences. Needs no memory.
pub(crate) fn is_reordering(mut one: &[u8], mut other: &[u8]) -> bool {
    const DEPTH_MAX: usize = 128;

    one.len() == other.len()
        && take_hash(&mut one, DEPTH_MAX)
            .is_some_and(|hash| Some(hash) == take_hash(&mut other, DEPTH_MAX))
}

fn take_hash(rest: &mut &[u8], levels: usize) -> Option<u64> {
    let levels = levels.checked_sub(1)?;
    let start = *rest;
    let token = take_token(rest)?;
    let head = start.get(..start.len() - rest.len())?;

    let (length, has_keys) = match token {
        Token::Scalar => return Some(xxh3_64(head)),
        Token::Array(length) => (length, false),
        Token::Map(length) => (length, true),
    };

    let mut sum = 0_u64;
    for _ in 0..length {
        let mut hash = take_hash(rest, levels)?;
        if has_keys {
            hash = xxh3_64_with_seed(&take_hash(rest, levels)?.to_le_bytes(), hash);
        }
        sum = sum.wrapping_add(hash);
    }
    Some(xxh3_64_with_seed(head, sum))
}

/// Adds `value` to `maps` if it is a map. If it is a sequence, adds the outermost maps in it.
pub(crate) fn add_maps<'a>(mut value: &'a [u8], maps: &mut Vec<&'a [u8]>) {
    loop {
        let start = value;
        match take_token_and_numbers(&mut value) {
            Some(Token::Scalar | Token::Array(_)) => {}
            Some(Token::Map(_)) => {
                value = start;
                let Some(map) = take_value(&mut value) else {
                    return;
                };
                maps.push(map);
            }
            None => return,
        }
    }
}

/// Whether at most `depth_max` collections enclose any part of `value`.
pub(crate) fn is_within_depth(mut value: &[u8], depth_max: usize) -> bool {
    loop {
        if let Err(obstacle) = take_shallow_value(&mut value, depth_max) {
            return obstacle != Obstacle::Depth;
        }
    }
}

/// As [`take_value`], if at most `depth_max` collections enclose any part of the value.
pub(crate) fn take_shallow_value<'a>(
    rest: &mut &'a [u8],
    depth_max: usize,
) -> Result<&'a [u8], Obstacle> {
    let start = *rest;
    // The parts that are left in the current collection, and in each one around it.
    let mut left: u64 = 1;
    let mut left_outside = Vec::new();

    loop {
        while left > 0 {
            left -= 1;
            let token = take_token(rest).ok_or(Obstacle::InvalidBytes)?;
            if token.parts() == 0 {
                continue;
            }
            if left_outside.len() == depth_max {
                return Err(Obstacle::Depth);
            }

            left_outside.push(left);
            left = without_numbers(token, rest).parts();
        }

        match left_outside.pop() {
            Some(outside) => left = outside,
            None => return Ok(start.split_at(start.len() - rest.len()).0),
        }
    }
}

/// `None` if the value is not a string.
pub(crate) fn text(value: &[u8]) -> Option<&str> {
    let (text, _) = rmp::decode::read_str_from_slice(value).ok()?;
    Some(text)
}

pub(crate) fn marker(value: &[u8]) -> Marker {
    value.first().copied().map_or(Marker::Null, Marker::from_u8)
}

pub(crate) fn is_null(value: &[u8]) -> bool {
    marker(value) == Marker::Null
}

/// Whether the value is null or an empty collection. `false` and 0 are not.
pub(crate) fn is_empty(value: &[u8]) -> bool {
    match marker(value) {
        Marker::Null | Marker::FixStr(0) | Marker::FixArray(0) | Marker::FixMap(0) => true,
        Marker::Bin8 => value.len() == 2,
        _ => false,
    }
}

/// Whether the value is null, empty, zero or `false`.
pub(crate) fn is_zero(value: &[u8]) -> bool {
    let is_zero_from = |start| value.iter().skip(start).all(|byte| *byte == 0);

    match marker(value) {
        Marker::False | Marker::FixPos(0) => true,
        Marker::F32 | Marker::F64 => is_zero_from(1),
        // An integer of 128 bits.
        Marker::Bin8 if value.len() == 18 => is_zero_from(2),
        _ => is_empty(value),
    }
}

pub(crate) fn take_value<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let start = *rest;
    let mut left: u64 = 1;
    while left > 0 {
        left = (left - 1).checked_add(take_token_and_numbers(rest)?.parts())?;
    }
    start.get(..start.len() - rest.len())
}

#[inline]
fn take_token_and_numbers(rest: &mut &[u8]) -> Option<Token> {
    Some(without_numbers(take_token(rest)?, rest))
}

/// Passes over the numbers with which a long list begins, and returns the head of the remaining list.
#[inline]
fn without_numbers(token: Token, rest: &mut &[u8]) -> Token {
    match token {
        Token::Array(length @ LONG_LIST..) => Token::Array(length - skip_numbers(rest, length)),
        other => other,
    }
}

#[inline]
fn take_token(rest: &mut &[u8]) -> Option<Token> {
    count_step();

    let data_bytes = match Marker::from_u8(*rest.split_off_first()?) {
        Marker::FixArray(length) => return Some(Token::Array(length.into())),
        Marker::Array16 => return take_length(rest, 2).map(Token::Array),
        Marker::Array32 => return take_length(rest, 4).map(Token::Array),
        Marker::FixMap(length) => return Some(Token::Map(length.into())),
        Marker::Map16 => return take_length(rest, 2).map(Token::Map),
        Marker::Map32 => return take_length(rest, 4).map(Token::Map),
        Marker::FixPos(_) | Marker::FixNeg(_) | Marker::Null | Marker::True | Marker::False => 0,
        Marker::U8 | Marker::I8 => 1,
        Marker::U16 | Marker::I16 => 2,
        Marker::U32 | Marker::I32 | Marker::F32 => 4,
        Marker::U64 | Marker::I64 | Marker::F64 => 8,
        Marker::FixStr(length) => length.into(),
        Marker::Str8 | Marker::Bin8 => take_length(rest, 1)?,
        Marker::Str16 | Marker::Bin16 => take_length(rest, 2)?,
        Marker::Str32 | Marker::Bin32 => take_length(rest, 4)?,
        // An extension has one more byte for its type.
        Marker::FixExt1 => 2,
        Marker::FixExt2 => 3,
        Marker::FixExt4 => 5,
        Marker::FixExt8 => 9,
        Marker::FixExt16 => 17,
        Marker::Ext8 => take_length(rest, 1)? + 1,
        Marker::Ext16 => take_length(rest, 2)? + 1,
        Marker::Ext32 => take_length(rest, 4)?.checked_add(1)?,
        Marker::Reserved => return None,
    };

    *rest = rest.get(data_bytes as usize..)?;
    Some(Token::Scalar)
}

fn take_length(rest: &mut &[u8], bytes: usize) -> Option<u32> {
    let digits = rest.split_off(..bytes)?.iter();
    Some(digits.fold(0, |length, digit| (length << 8) | u32::from(*digit)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_value_of_every_size_is_passed_and_a_truncated_one_is_not() {
        let numbers = (1, 200, 60_000, u32::MAX, u64::MAX, u128::MAX, 0.5_f32, 0.5);
        let negative = (-1, -100, -30_000, i32::MIN, i64::MIN, (), true);
        let collections = [1, 40, 300, 70_000].map(|length: usize| {
            let map = BTreeMap::from_iter((0..length).map(|key| (key, ())));
            ("x".repeat(length), vec![7; length], map)
        });
        let encoded = rmp_serde::to_vec(&(numbers, negative, collections)).unwrap();

        let followed = [encoded.as_slice(), &[1]].concat();
        assert!(take_value(&mut followed.as_slice()) == Some(&encoded[..]));
        assert!(take_value(&mut &encoded[..encoded.len() - 1]).is_none());
    }
}
