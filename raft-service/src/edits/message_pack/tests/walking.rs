//! Tests that the functions of `walk`, which skip many numbers at once, agree with a walk that takes one value at a
//! time.

use raft_test_support::sampled;
use rmp::Marker;
use rmp::decode::{read_array_len, read_map_len};
use serde::Deserialize as _;
use serde::de::IgnoredAny;

use crate::edits::message_pack::generated::Dice;
use crate::edits::message_pack::{
    add_maps, elements_except_numbers, has_map, is_within_depth, marker, take_shallow_value,
    take_value, texts,
};

/// What a walk by the library finds in one value.
#[derive(Default)]
struct Found<'a> {
    depth: usize,
    texts: Vec<&'a [u8]>,
    outermost_maps: Vec<&'a [u8]>,
    /// Those of the value itself.
    elements: Vec<&'a [u8]>,
}

fn walk<'a>(rest: &mut &'a [u8]) -> Option<Found<'a>> {
    let start = *rest;
    let since = |start: &'a [u8], rest: &[u8]| &start[..start.len() - rest.len()];

    let (parts, is_map) = match marker(rest) {
        Marker::FixArray(_) | Marker::Array16 | Marker::Array32 => {
            (u64::from(read_array_len(rest).ok()?), false)
        }
        Marker::FixMap(_) | Marker::Map16 | Marker::Map32 => {
            (2 * u64::from(read_map_len(rest).ok()?), true)
        }
        scalar => {
            IgnoredAny::deserialize(&mut rmp_serde::Deserializer::new(&mut *rest)).ok()?;
            let is_text = matches!(
                scalar,
                Marker::FixStr(_) | Marker::Str8 | Marker::Str16 | Marker::Str32
            );
            return Some(Found {
                texts: Vec::from_iter(is_text.then(|| since(start, rest))),
                ..Found::default()
            });
        }
    };

    let mut found = Found::default();
    for _ in 0..parts {
        let start = *rest;
        let part = walk(rest)?;
        found.depth = found.depth.max(part.depth + 1);
        found.texts.extend(part.texts);
        found.outermost_maps.extend(part.outermost_maps);
        found.elements.push(since(start, rest));
    }

    if is_map {
        found.outermost_maps = vec![since(start, rest)];
        found.elements.clear();
    }
    Some(found)
}

#[test]
fn a_walk_finds_what_one_by_single_values_finds() {
    for seed in 0..sampled(3_000, 300_000) {
        let mut dice = Dice(seed);
        let mut bytes = dice.value(3);
        dice.disturb(&mut bytes);

        let mut rest = bytes.as_slice();
        let Some(found) = walk(&mut rest) else {
            assert_eq!(take_value(&mut bytes.as_slice()), None, "{seed}");
            assert!(
                take_shallow_value(&mut bytes.as_slice(), 99).is_err(),
                "{seed}"
            );
            continue;
        };

        let value = &bytes[..bytes.len() - rest.len()];
        assert_eq!(take_value(&mut bytes.as_slice()), Some(value), "{seed}");
        for depth_max in 0..6 {
            let expected = (found.depth <= depth_max).then_some(value);
            let taken = take_shallow_value(&mut bytes.as_slice(), depth_max);
            assert_eq!(taken.ok(), expected, "{seed}");
            assert_eq!(
                is_within_depth(value, depth_max),
                expected.is_some(),
                "{seed}"
            );
        }

        let mut maps = Vec::new();
        add_maps(value, &mut maps);
        assert_eq!(maps, found.outermost_maps, "{seed}");
        assert_eq!(has_map(value), !maps.is_empty(), "{seed}");
        assert_eq!(Vec::from_iter(texts(value)), found.texts, "{seed}");

        let mut others = Vec::from_iter(found.elements.into_iter().enumerate());
        others.retain(|(_, element)| rmp_serde::from_slice::<f64>(element).is_err());
        assert_eq!(
            Vec::from_iter(elements_except_numbers(&bytes)),
            others,
            "{seed}"
        );
    }
}
