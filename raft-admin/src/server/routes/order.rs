//! Sorting and pagination for lists of groups, by id or by label.
//!
//! A page begins after a position, not at an offset, so that the pages of several hosts can be
//! merged.

use axum::http::Uri;

use super::parameters::{invalid, value};
use crate::api::{GroupList, GroupReport, Problem};

/// The order that a request asks for, and the position after which its page begins.
pub(super) struct Order {
    pub(super) is_by_label: bool,
    after: Option<Position>,
}

/// The sort key of a group.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    /// Empty in the order of ids.
    label: Vec<u8>,
    pub(super) id: u64,
}

impl Order {
    pub(super) fn of(uri: &Uri) -> Result<Self, Problem> {
        let is_by_label = match value::<String>(uri, "order", "a text")?.as_deref() {
            None | Some("id") => false,
            Some("label") => true,
            Some(other) => return Err(invalid(&format!("order is {other:?}: use id or label"))),
        };

        let id = value::<u64>(uri, "after", "an id")?;
        let label = value::<String>(uri, "after_label", "a text")?;
        if label.is_some() != (is_by_label && id.is_some()) {
            return Err(invalid(
                "a further page by label needs order=label, after and after_label: give all three",
            ));
        }

        let label = sort_key(&label.unwrap_or_default());
        let after = id.map(|id| Position { label, id });
        Ok(Self { is_by_label, after })
    }

    pub(super) fn position(&self, group: &GroupReport) -> Position {
        let label = if self.is_by_label { &group.label } else { "" };
        Position {
            label: sort_key(label),
            id: group.id,
        }
    }

    /// The position up to which a page is complete. `None` for the last page.
    pub(super) fn end_of(&self, page: &GroupList) -> Option<Position> {
        let id = page.next?;
        if self.is_by_label {
            return page.groups.last().map(|last| self.position(last));
        }
        Some(Position {
            label: Vec::new(),
            id,
        })
    }

    /// Merges into `page` those `groups` that come after the start position, and keeps the first
    /// `limit`.
    pub(super) fn extend(&self, page: &mut GroupList, groups: Vec<GroupReport>, limit: usize) {
        let later = groups
            .into_iter()
            .filter(|it| Some(self.position(it)) > self.after);
        page.groups.extend(later);
        page.groups.sort_by_cached_key(|it| self.position(it));

        if page.groups.len() > limit {
            page.groups.truncate(limit);
            page.next = page.groups.last().map(|last| last.id);
        }
    }
}

/// Ignores case, and pads numbers, so that `shop-9` comes before `shop-10`.
fn sort_key(label: &str) -> Vec<u8> {
    const DIGITS: usize = 20;

    let label = label.to_lowercase();
    let runs = label
        .as_bytes()
        .chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());

    let mut key = Vec::new();
    for run in runs {
        if run.first().is_some_and(u8::is_ascii_digit) {
            key.resize(key.len() + DIGITS.saturating_sub(run.len()), b'0');
        }
        key.extend_from_slice(run);
    }
    key
}
