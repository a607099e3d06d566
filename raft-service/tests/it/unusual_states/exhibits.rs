//! Correct but unusual types. They are the fields of one state, so that one cluster and one instance of the library serve them all.

use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rust_decimal::Decimal;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};
use uuid::Uuid;

/// The types with `IS_NEW` normalize their values in the second release.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Exhibits<const IS_NEW: bool> {
    map_as_rows: Rows,
    structs_in_hash_order: HashSet<Sparse>,
    tagged_enums_in_hash_order: HashSet<Tagged>,
    maps_in_hash_order: HashMap<String, HashMap<String, u8>>,
    struct_keys: HashMap<Sparse, u8>,
    tuple_keys: BTreeMap<(u8, String), ()>,
    normalized_values: Vec<Email<IS_NEW>>,
    normalized_keys: BTreeMap<Email<IS_NEW>, Sparse>,
    pruned_map: Balances<IS_NEW>,
    heap: Heap,
    adjacently_tagged: Vec<Adjacent>,
    untagged: Vec<Untagged>,
    flattened_struct: Flattened<Sparse>,
    flattened_map: Flattened<HashMap<String, Value>>,
    json: Value,
    recursive: Tree,
    #[serde(alias = "former_name")]
    aliased: u8,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    skipped_if_false: bool,
    cached: Cached,
    wide_numbers: (u128, i128),
    floats: [f64; 3],
    bytes: VecDeque<u8>,
    shared: Arc<str>,
    of_other_crates: (Uuid, Decimal, IpAddr, Duration),
    results: Vec<Result<Option<char>, ()>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "Vec<Row>", into = "Vec<Row>")]
struct Rows(HashMap<String, BTreeMap<String, u8>>);

#[derive(Serialize, Deserialize)]
struct Row {
    key: String,
    cells: BTreeMap<String, u8>,
}

#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Sparse {
    id: u8,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    even: Option<u8>,
}

#[derive(Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Paid { amount: u8 },
    Sent(Sparse),
}

#[derive(Debug, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Email<const IS_NEW: bool>(String);

#[derive(Debug, Serialize, Deserialize)]
#[serde(from = "BTreeMap<String, u8>")]
struct Balances<const IS_NEW: bool>(BTreeMap<String, u8>);

#[derive(Debug, Serialize, Deserialize)]
struct Heap(BinaryHeap<u8>);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", content = "value")]
enum Adjacent {
    Nothing,
    Pair(u8, Sparse),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Record(Sparse),
    Text(String),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flattened<T> {
    name: String,
    #[serde(flatten)]
    rest: T,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Tree {
    Leaf,
    Branch { left: Box<Tree>, right: Box<Tree> },
}

/// Writes a field for other readers, and computes it again when it is loaded.
#[derive(Debug, PartialEq)]
struct Cached(Vec<u8>);

impl<const IS_NEW: bool> Exhibits<IS_NEW> {
    /// Equal at each call, apart from the order in hash collections.
    pub(super) fn new() -> Self {
        let numbers = || 0..20_u8;
        let sparse = |id: u8| Sparse {
            id,
            even: id.is_multiple_of(2).then_some(id),
        };
        let cell = |id: u8| [(format!("cell {id}"), id)];
        let email = |id: u8| Email::try_from(format!("User{id:02}@Example.com")).unwrap();
        let branch = |left, _| Tree::Branch {
            left: Box::new(left),
            right: Box::new(Tree::Leaf),
        };

        Self {
            map_as_rows: Rows(
                numbers()
                    .map(|id| (id.to_string(), cell(id).into()))
                    .collect(),
            ),
            structs_in_hash_order: numbers().map(sparse).collect(),
            tagged_enums_in_hash_order: numbers()
                .flat_map(|id| [Tagged::Paid { amount: id }, Tagged::Sent(sparse(id))])
                .collect(),
            maps_in_hash_order: numbers()
                .map(|id| (id.to_string(), cell(id).into()))
                .collect(),
            struct_keys: numbers().map(|id| (sparse(id), id)).collect(),
            tuple_keys: numbers().map(|id| ((id, String::new()), ())).collect(),
            normalized_values: numbers().map(email).collect(),
            normalized_keys: numbers().map(|id| (email(id), sparse(id))).collect(),
            pruned_map: BTreeMap::from_iter(numbers().map(|id| (id.to_string(), id % 3))).into(),
            heap: Heap(numbers().collect()),
            adjacently_tagged: vec![Adjacent::Nothing, Adjacent::Pair(0, sparse(2))],
            untagged: vec![Untagged::Record(sparse(1)), Untagged::Text("a".into())],
            flattened_struct: Flattened {
                name: "a".into(),
                rest: sparse(4),
            },
            flattened_map: Flattened {
                name: "b".into(),
                rest: numbers().map(|id| (id.to_string(), json!([id]))).collect(),
            },
            json: json!({"a": [null, false, 0, {"b": {}}]}),
            recursive: numbers().fold(Tree::Leaf, branch),
            aliased: 7,
            skipped_if_false: false,
            cached: Cached(vec![1, 2]),
            wide_numbers: (u128::MAX, i128::MIN),
            floats: [-0.0, f64::INFINITY, 0.1 + 0.2],
            bytes: (0..=u8::MAX).collect(),
            shared: "text".into(),
            of_other_crates: (
                Uuid::max(),
                Decimal::TEN,
                [1, 2, 3, 4].into(),
                Duration::MAX,
            ),
            results: vec![Ok(Some('é')), Ok(None), Err(())],
        }
    }
}

impl From<Vec<Row>> for Rows {
    fn from(rows: Vec<Row>) -> Self {
        Self(rows.into_iter().map(|row| (row.key, row.cells)).collect())
    }
}

impl From<Rows> for Vec<Row> {
    fn from(rows: Rows) -> Self {
        let rows = rows.0.into_iter();
        rows.map(|(key, cells)| Row { key, cells }).collect()
    }
}

impl<const IS_NEW: bool> TryFrom<String> for Email<IS_NEW> {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if !text.contains('@') {
            return Err("not an address");
        }
        Ok(Self(if IS_NEW { text.to_lowercase() } else { text }))
    }
}

impl<const IS_NEW: bool> PartialEq for Email<IS_NEW> {
    fn eq(&self, other: &Self) -> bool {
        self.0.eq_ignore_ascii_case(&other.0)
    }
}

impl<const IS_NEW: bool> From<BTreeMap<String, u8>> for Balances<IS_NEW> {
    fn from(mut balances: BTreeMap<String, u8>) -> Self {
        balances.retain(|_, balance| !IS_NEW || *balance > 0);
        Self(balances)
    }
}

impl<const IS_NEW: bool> PartialEq for Balances<IS_NEW> {
    fn eq(&self, other: &Self) -> bool {
        let is_open = |(_, balance): &(&String, &u8)| **balance > 0;
        self.0
            .iter()
            .filter(is_open)
            .eq(other.0.iter().filter(is_open))
    }
}

impl PartialEq for Heap {
    fn eq(&self, other: &Self) -> bool {
        self.0.clone().into_sorted_vec() == other.0.clone().into_sorted_vec()
    }
}

impl Serialize for Cached {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        json!({"items": self.0, "count": self.0.len()}).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Cached {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Stored {
            items: Vec<u8>,
        }

        Ok(Self(Stored::deserialize(deserializer)?.items))
    }
}
