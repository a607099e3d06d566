use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::time::Duration;

use serde::de::{DeserializeOwned, Error, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use super::{RealSamples, TypeReader, TypeShape};
use crate::codec;

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Serialize, Deserialize)] $item)* };
}

types! {
    enum Level { Low, High }
    enum MoreLevels { Low, High, Urgent }
    enum SortedLevels { High, Low }
    enum Tree<T> { Pair(Box<Tree<T>>, Box<Tree<T>>, T), Leaf }
    struct Chain<T> { next: Option<Box<Chain<T>>>, value: T }

    #[serde(try_from = "String")]
    struct Date(String);

    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    #[serde(try_from = "String")]
    struct Secret(String);
}

impl TryFrom<String> for Date {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        (text.len() == 10).then_some(Self(text)).ok_or("not a date")
    }
}

impl TryFrom<String> for Secret {
    type Error = &'static str;

    fn try_from(_: String) -> Result<Self, Self::Error> {
        Err("no sample is valid")
    }
}

/// Sixteen bytes with their length, like a UUID.
struct Id;

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(Self)
    }
}

impl Visitor<'_> for Id {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("16 bytes")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Self, E> {
        (bytes.len() == 16)
            .then_some(Self)
            .ok_or(E::custom("length"))
    }
}

/// The first sentence of the first mismatch.
fn mismatch<Old: DeserializeOwned, New: DeserializeOwned>() -> Option<String> {
    let old = TypeShape::of::<Old>();
    let compared = TypeShape::of::<New>().compare(&old, &old.variants(), "command");
    let text = compared.mismatches.first()?.to_string();
    Some(text.split_once(" now. ").unwrap().0.to_owned())
}

#[track_caller]
fn assert_alike<A: DeserializeOwned, B: DeserializeOwned>() {
    assert_eq!(mismatch::<A, B>(), None);
    assert_eq!(mismatch::<B, A>(), None);
}

#[track_caller]
fn assert_rejected<Old: DeserializeOwned, New: DeserializeOwned>(text: &str) {
    assert_eq!(mismatch::<Old, New>().as_deref(), Some(text));
}

/// The variants that are new after an upgrade. Checks that the rollback works while they are unused.
#[track_caller]
fn appended<Old: DeserializeOwned, New: DeserializeOwned>() -> Vec<String> {
    let old = TypeShape::of::<Old>();
    let new = TypeShape::of::<New>();
    let upgrade = new.compare(&old, &old.variants(), "");
    assert_eq!(upgrade.mismatches, []);
    assert_eq!(old.compare(&new, &upgrade.used, "").mismatches, []);

    new.variants()
        .difference(&upgrade.used)
        .map(|id| new.name_of(*id))
        .collect()
}

#[test]
fn edits_that_keep_the_bytes_are_accepted() {
    types! {
        struct Order { id: u64, user: String, level: Level }
        struct Number(u64);
        enum Rank { Minor, Major }
        struct Renamed { number: Number, buyer: Box<str>, #[serde(skip)] _cache: u8, rank: Rank }
        struct User { id: u64, name: String }
        struct Regrouped { user: User, nothing: (), level: Level }
    }

    assert_alike::<Order, Renamed>();
    assert_alike::<Order, Regrouped>();
    assert_alike::<Order, (usize, String, Level)>();
    assert_alike::<Vec<u32>, Box<[NonZeroU32]>>();
    assert_alike::<Vec<u32>, BTreeSet<u32>>();
    assert_alike::<BTreeMap<u64, String>, Vec<User>>();
    assert_alike::<Duration, (u64, u32)>();
    assert_alike::<[u8; 2], (u8, u8)>();
    assert_alike::<String, Vec<u8>>();
    assert_alike::<String, std::ffi::CString>();
    assert_alike::<Id, Vec<u8>>();
}

#[test]
fn only_an_enum_of_the_program_is_advised_to_grow() {
    fn advice<Old: DeserializeOwned, New: DeserializeOwned>() -> String {
        let old = TypeShape::of::<Old>();
        let compared = TypeShape::of::<New>().compare(&old, &old.variants(), "response");
        compared.mismatches[0].to_string()
    }

    types! {
        enum Answer<T> { Opened(T) }
    }
    type Grown = (u64, String);

    let frozen = advice::<Result<u64, String>, Result<Grown, String>>();
    assert!(!frozen.contains("add a variant"), "{frozen}");
    assert!(frozen.contains("keep the former type"), "{frozen}");

    for growable in [
        advice::<Answer<Result<u64, ()>>, Answer<Result<Grown, ()>>>(),
        advice::<Result<Answer<u64>, ()>, Result<Answer<Grown>, ()>>(),
    ] {
        assert!(growable.contains("at the end of `Answer`"), "{growable}");
    }
}

#[test]
fn an_alias_takes_no_position() {
    types! {
        enum Old { Put { key: u8, value: u16 }, Get(u32) }
        #[serde(deny_unknown_fields)]
        enum New {
            #[serde(alias = "Add", alias = "Set")]
            Put { #[serde(alias = "a", alias = "z")] key: u8, value: u16 },
            Get(u32),
        }
        enum Moved { #[serde(alias = "High")] Major, #[serde(alias = "Low")] Minor }
        struct Single { #[serde(alias = "a")] key: u8 }
    }

    assert_alike::<Old, New>();
    assert_eq!(TypeShape::of::<New>().variants().len(), 2);
    assert_rejected::<Level, Moved>("Level::Low was variant 0, and is variant 1");
    assert_rejected::<Single, u16>("Single.a|key was u8, and is u16");
}

#[test]
fn a_name_at_a_different_position_is_rejected() {
    types! {
        struct Account { id: u64 }
        struct Pay { from: Account, to: Account }
        struct Swapped { to: Account, from: Account }
        enum Inserted { Low, Medium, High }
        enum Replaced { High, Urgent }
    }

    assert_rejected::<Pay, Swapped>("Pay.from was value 0, and is value 1");
    assert_rejected::<Level, SortedLevels>("Level::Low was variant 0, and is variant 1");
    assert_rejected::<Level, Inserted>("Level::High was variant 1, and is variant 2");
    assert_rejected::<Level, Replaced>("Level::High was variant 1, and is variant 0");
}

#[test]
fn different_bytes_are_rejected() {
    types! {
        enum Old { Order { item: String } }
        enum New { Order { item: String, #[serde(default)] note: Option<String> } }
    }

    assert_rejected::<Old, New>(
        "Old::Order was { item: String }, and is { item: String, note: Option<String> }",
    );
    assert!(mismatch::<New, Old>().is_some());
    assert_rejected::<Vec<u32>, Vec<u64>>("command[] was u32, and is u64");
    assert_rejected::<u64, i64>("command was u64, and is i64");
    assert_rejected::<u8, Option<u8>>("command was u8, and is Option<u8>");
    assert_rejected::<String, Vec<String>>("command was String, and is [String]");
    assert_rejected::<String, Id>("command was String, and is bytes of a fixed format");
    assert_rejected::<Chain<u8>, Chain<bool>>("Chain.value was u8, and is bool");
    assert_rejected::<MoreLevels, Level>("MoreLevels::Urgent was variant 2, and is missing");
}

#[test]
fn each_use_of_a_generic_type_has_its_own_shape() {
    type Both<T> = (Result<u8, ()>, Result<T, ()>, Chain<u8>, Chain<T>);
    let old = TypeShape::of::<Both<u16>>();
    let compared = TypeShape::of::<Both<u32>>().compare(&old, &old.variants(), "");

    let paths: BTreeSet<_> = compared
        .mismatches
        .iter()
        .map(|mismatch| mismatch.path.as_str())
        .collect();
    assert_eq!(paths, [".1::Ok", ".3.value", ".3.next.value"].into());
}

#[test]
fn an_appended_variant_is_found_behind_validated_and_recursive_types() {
    types! { struct Guarded<T> { secret: Secret, value: T } }
    type Tuple<T> = (Id, Date, NonZeroU32, IpAddr, Duration, Tree<Date>, T);
    type Map<T> = BTreeMap<Secret, Vec<Option<T>>>;

    let urgent = ["MoreLevels::Urgent"];
    assert_eq!(appended::<Tuple<Level>, Tuple<MoreLevels>>(), urgent);
    assert_eq!(appended::<Map<Level>, Map<MoreLevels>>(), urgent);
    assert_eq!(appended::<Guarded<Level>, Guarded<MoreLevels>>(), urgent);
    assert_eq!(appended::<Tree<Level>, Tree<MoreLevels>>(), urgent);
    assert_eq!(appended::<Chain<Level>, Chain<MoreLevels>>(), urgent);
}

#[test]
fn a_variant_may_pass_its_name_to_an_appended_one_with_different_fields() {
    types! {
        enum Old { Add(Vec<u32>) }
        enum New { AddV1(Vec<u32>), Add(Vec<u64>) }
    }

    assert_eq!(appended::<Old, New>(), ["New::Add"]);
}

#[test]
fn what_cannot_be_read_agrees_with_everything() {
    fn panics<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u8, D::Error> {
        assert_eq!(u8::deserialize(deserializer)?, 77);
        Ok(77)
    }
    types! {
        #[serde(untagged)]
        enum Any { Number(u8) }
        struct Panics(#[serde(deserialize_with = "panics")] u8, Level);
        #[serde(transparent)]
        struct Nested(Vec<Nested>);
    }

    assert_eq!(mismatch::<(u8, Any, u8), (u8, String, u64, u8)>(), None);
    assert_alike::<(Secret, (u8, Level)), (String, u8, Level)>();
    assert_alike::<Panics, (u8, Level)>();
    assert_alike::<Nested, Vec<Nested>>();
    assert_rejected::<(u8, Any), (u16, u8)>("command.0 was u8, and is u16");
    assert_eq!(appended::<(Secret, Level), (String, Level)>(), [""; 0]);
}

#[test]
fn a_type_that_starts_to_need_names_is_rejected() {
    types! {
        #[serde(tag = "type")]
        enum Tagged { Low, High }
    }

    let expected = "command.1[] needs a self-describing format";
    assert_eq!(
        mismatch::<(u8, Vec<Level>), (u8, Vec<Tagged>)>().unwrap(),
        expected
    );
    assert!(mismatch::<Level, Tagged>().is_some());

    // Such a command could never be proposed, and the others still work.
    let reader = TypeReader::of::<Result<u8, Tagged>>();
    let released = reader.shape_without_names();
    let compared = reader
        .shape(&RealSamples::new())
        .compare(&released, &released.variants(), "");
    assert_eq!(compared.mismatches, []);
}

#[test]
fn the_variants_after_a_skipped_one_are_found_at_any_depth() {
    types! {
        enum Step { Open, #[serde(skip)] _Expire, Archive { at: Date }, Delete }
        enum Command {
            Grow(Tree<Level>),
            #[serde(skip_serializing)] Retired,
            Batch(Option<Vec<Step>>),
            #[serde(skip)] _Last,
        }
    }

    let shape = TypeShape::of::<Command>();
    let shifted =
        TypeReader::of_commands::<Command>().shifted_variants(&shape, &RealSamples::new());
    let names = Vec::from_iter(shifted.unwrap().into_iter().map(|id| shape.name_of(id)));
    assert_eq!(names, ["Step::Archive", "Step::Delete"]);
}

#[test]
fn real_samples_open_the_rest_of_a_tuple() {
    types! {
        #[serde(try_from = "String")]
        struct Code<const PREFIX: char, const RELEASE: u8 = 1>(String);
        enum Command<A, L> { Mark(u8, Box<A>, (Code<'b'>, L), L) }
    }

    impl<const PREFIX: char, const RELEASE: u8> TryFrom<String> for Code<PREFIX, RELEASE> {
        type Error = &'static str;

        fn try_from(text: String) -> Result<Self, Self::Error> {
            let is_valid = text.starts_with(PREFIX);
            is_valid.then_some(Self(text)).ok_or("not a code")
        }
    }

    let inner = (Code("b2".into()), Level::Low);
    let command = Command::Mark(7, Box::new(Code::<'a'>("a1".into())), inner, Level::High);
    let encoded = codec::encode("command", &command).unwrap();

    let old = TypeReader::of::<Command<Code<'a'>, Level>>();
    let mut real = RealSamples::new();
    for _ in 0..2 {
        assert!(old.shape(&real).has_opaque_part());
        let gaps = old.gaps(&real);
        let (type_name, sample) = gaps.sample_in(&encoded).unwrap();
        real.insert(type_name.to_owned(), sample.to_vec());
    }
    assert_eq!(old.gaps(&real).first(), None);

    let stored = old.shape(&real);
    let mismatches = |new: TypeReader| {
        let compared = new.shape(&real).compare(&stored, &stored.variants(), "");
        compared.mismatches.len()
    };
    type Renamed = Code<'a', 2>;
    assert_eq!(
        mismatches(TypeReader::of::<Command<Renamed, MoreLevels>>()),
        0
    );
    assert_eq!(
        mismatches(TypeReader::of::<Command<Renamed, SortedLevels>>()),
        2
    );
}

#[test]
fn a_scan_follows_the_codec_through_every_form() {
    fn variants_in<T: Serialize + DeserializeOwned>(value: &T) -> Vec<String> {
        let shape = TypeShape::of::<T>();
        let encoded = codec::encode("value", value).unwrap();
        for len in 0..encoded.len() {
            assert!(!shape.scan(&encoded[..len], &mut |_| ()));
        }

        let mut names = Vec::new();
        assert!(shape.scan(&encoded, &mut |id| names.push(shape.name_of(id))));
        names
    }

    let value = (
        (
            true,
            1_u8,
            -2_i16,
            3_u128,
            4.0_f32,
            5_usize,
            ['a', 'é', '€', '😀'],
        ),
        (
            String::from("text"),
            vec![1_u32, 2],
            vec![(); 3],
            Duration::MAX,
        ),
        SocketAddr::from(([127, 0, 0, 1], 1)),
        BTreeMap::from([(1, None), (2, Some(Level::High))]),
        Tree::Pair(Box::new(Tree::Leaf), Box::new(Tree::Leaf), Level::Low),
    );
    assert_eq!(
        variants_in(&value).join(" "),
        "SocketAddr::V4 Level::High Tree::Pair Tree::Leaf Tree::Leaf Level::Low"
    );
}

#[test]
fn a_stored_shape_that_no_type_has_is_opaque() {
    let endless = r#"{"struct":{"name":"A","fields":[{"names":[],"form":{"tuple":[{"type":0},{"type":0}]}}]}}"#;

    for types in ["", endless] {
        let text = format!(r#"{{"root":{{"type":0}},"types":[{types}]}}"#);
        let stored: TypeShape = serde_json::from_str(&text).unwrap();
        let compared = TypeShape::of::<Level>().compare(&stored, &stored.variants(), "");
        assert_eq!(compared.mismatches, []);
    }
}
