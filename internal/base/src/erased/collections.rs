//! Sorts and collects with a single copy of the sorting algorithm.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Collects by insertion. `collect` would compile a sort: for a map at each call, and for a set once for each type.
pub trait IntoTree: IntoIterator + Sized {
    /// The last value of a key wins, as with `collect`.
    fn into_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: IntoIterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    /// The distinct items.
    fn into_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }
}

impl<I: IntoIterator> IntoTree for I {}

/// A stable sort, as [`slice::sort_by_key`].
pub fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    sort_by(items, |one, other| key(one).cmp(&key(other)));
}

/// A stable sort, as [`slice::sort_by`].
pub fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    let item = |index: usize| items.get(index).expect("an index is below the length");
    let mut places = sorted_places(items.len(), &|one, other| compare(item(one), item(other)));

    // Each swap takes one item to its place.
    for index in 0..items.len() {
        while let Some(&place) = places.get(index)
            && place != index
        {
            items.swap(index, place);
            places.swap(index, place);
        }
    }
}

/// For each index, the place of its item in the sorted order.
fn sorted_places(length: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut order = Vec::from_iter(0..length);
    order.sort_by(|one, other| compare(*one, *other));

    let mut places = vec![0; length];
    for (place, index) in order.into_iter().enumerate() {
        *places.get_mut(index).expect("an index is below the length") = place;
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_list_is_sorted_and_collected_as_by_the_standard_library() {
        for length in 0..=5_u32 {
            for digits in 0..length.pow(length) {
                let key = |index| digits / length.pow(index) % length;
                let mut items = Vec::from_iter((0..length).map(|index| (key(index), index)));
                assert_eq!(items.clone().into_map(), BTreeMap::from_iter(items.clone()));
                assert_eq!(
                    (0..length).map(key).into_set(),
                    (0..length).map(key).collect()
                );

                let mut expected = items.clone();
                expected.sort_by_key(|(key, _)| *key);
                sort_by_key(&mut items, |(key, _)| *key);
                assert_eq!(items, expected);
            }
        }
    }
}
