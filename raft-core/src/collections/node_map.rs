//! A compact map with one value for each member of a group.
//!
//! A `BTreeMap` allocates room for eleven values at once. A host keeps several such maps for each
//! of its groups.

use crate::id::NodeId;

/// A vector in the order of the node ids.
#[derive(Clone, Debug, Hash)]
pub(crate) struct NodeMap<T>(Vec<(NodeId, T)>);

impl<T> NodeMap<T> {
    #[inline]
    pub(crate) fn get(&self, node: &NodeId) -> Option<&T> {
        self.iter().find(|(id, _)| *id == node).map(|(_, it)| it)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, node: &NodeId) -> Option<&mut T> {
        let found = self.iter_mut().find(|(id, _)| *id == node);
        found.map(|(_, value)| value)
    }

    pub(crate) fn insert(&mut self, node: NodeId, value: T) {
        if let Some(known) = self.get_mut(&node) {
            *known = value;
            return;
        }
        self.0.reserve_exact(1);
        let at = self.0.partition_point(|(id, _)| *id < node);
        self.0.insert(at, (node, value));
    }

    pub(crate) fn retain(&mut self, mut stays: impl FnMut(&NodeId, &mut T) -> bool) {
        self.0.retain_mut(|(node, value)| stays(node, value));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &T)> + Clone {
        self.0.iter().map(|(node, value)| (node, value))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&NodeId, &mut T)> {
        self.0.iter_mut().map(|(node, value)| (&*node, value))
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &NodeId> {
        self.iter().map(|(node, _)| node)
    }

    /// The entry at `position`, for a loop that cannot keep the map borrowed.
    pub(crate) fn at(&self, position: usize) -> Option<(NodeId, &T)> {
        self.0.get(position).map(|(node, value)| (*node, value))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.iter_mut().map(|(_, value)| value)
    }
}

impl<T> Default for NodeMap<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> FromIterator<(NodeId, T)> for NodeMap<T> {
    fn from_iter<I: IntoIterator<Item = (NodeId, T)>>(pairs: I) -> Self {
        let mut map = Self::default();
        (pairs.into_iter()).for_each(|(node, value)| map.insert(node, value));
        map
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_in_the_order_of_their_nodes_and_the_last_one_counts() {
        let pairs = [(3, 'c'), (1, 'a'), (3, 'd'), (2, 'b')];
        let map = NodeMap::from_iter(pairs.map(|(node, value)| (NodeId::new(node), value)));
        assert_eq!(map.values().collect::<String>(), "abd");
        assert_eq!(map.get(&NodeId::new(2)), Some(&'b'));
        assert_eq!(map.get(&NodeId::new(4)), None);
    }
}
