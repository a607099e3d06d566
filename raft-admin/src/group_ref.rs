//! Refers to a group by id or by name, on a command line and in messages.
//!
//! A named group's id has 16 digits, so messages show the name. Clients may choose names and
//! operators paste suggested commands, so names are quoted for the shell.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use raft_core::id::GroupId;
use raft_core::internal::cluster::INTERNAL_LABEL;

use crate::group_name::is_name_of;
use crate::printable;

/// A group as an operator refers to it. `Display` writes it as one shell word that refers to the
/// same group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum GroupRef {
    Id(u64),
    Name(String),
    /// The group with this id. If there is none, the group that has these digits as its name.
    Number {
        id: u64,
        digits: String,
    },
}

/// A group's id and label, which a [`GroupRef`] or a selection is matched against.
#[derive(Clone, Copy)]
pub(crate) struct Candidate<'a> {
    pub(crate) id: u64,
    pub(crate) label: &'a str,
}

impl GroupRef {
    /// The id that this may stand for.
    pub(crate) fn id(&self) -> Option<u64> {
        match self {
            Self::Id(id) | Self::Number { id, .. } => Some(*id),
            Self::Name(_) => None,
        }
    }

    /// The name that this may stand for.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Name(name) | Self::Number { digits: name, .. } => Some(name),
            Self::Id(_) => None,
        }
    }

    /// The ids of the `groups` that this refers to. A name that was destroyed and created again has had several.
    pub(crate) fn select<'a>(
        &self,
        groups: impl IntoIterator<Item = Candidate<'a>>,
    ) -> BTreeSet<u64> {
        let mut named = BTreeSet::new();
        for group in groups {
            if self.id() == Some(group.id) {
                return BTreeSet::from([group.id]);
            }
            if self.name().is_some_and(|name| group.name() == Some(name)) {
                named.insert(group.id);
            }
        }
        named
    }
}

impl FromStr for GroupRef {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Ok(id) = text.parse() {
            let digits = text.to_owned();
            return Ok(Self::Number { id, digits });
        }

        match text.strip_prefix("name=").unwrap_or(text) {
            "" => Err("write the id or the name of a group"),
            name => Ok(Self::Name(name.to_owned())),
        }
    }
}

impl fmt::Display for GroupRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = match self {
            Self::Id(id) => return write!(f, "{id}"),
            Self::Number { digits, .. } => return f.write_str(digits),
            Self::Name(name) => name,
        };

        let is_ambiguous =
            name.parse::<u64>().is_ok() || name.starts_with('-') || name.contains('=');
        let prefix = if is_ambiguous { "name=" } else { "" };

        // Quote the name: a service's clients may choose it, and operators paste it into a shell.
        let is_plain = |char: char| char.is_alphanumeric() || "-_./:@".contains(char);
        if name.chars().all(is_plain) {
            write!(f, "{prefix}{name}")
        } else {
            write!(f, "'{prefix}{}'", name.replace('\'', r"'\''"))
        }
    }
}

impl<'a> Candidate<'a> {
    pub(crate) fn new(id: u64, label: &'a str) -> Self {
        Self { id, label }
    }

    /// `None` unless the group was created by name.
    pub(crate) fn name(self) -> Option<&'a str> {
        is_name_of(GroupId::new(self.id), self.label).then_some(self.label)
    }

    /// The group's name, or its id if it has no name that could be pasted from a terminal.
    pub(crate) fn reference(self) -> GroupRef {
        match self.name() {
            // Shells disagree about a backslash between quotes.
            Some(name) if printable::line(name) == name && !name.contains('\\') => {
                GroupRef::Name(name.to_owned())
            }
            Some(_) | None => GroupRef::Id(self.id),
        }
    }

    /// How a list shows the group instead of its long id. `None` if it has no name.
    pub(crate) fn title(self) -> Option<String> {
        if self.label == INTERNAL_LABEL {
            return Some("(directory)".into());
        }
        self.name().map(|name| format!("{name:?}"))
    }
}

/// Both the id and the name or label, so that an operator can check the target of a command.
impl fmt::Display for Candidate<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => write!(f, "group {name:?} (id {})", self.id),
            None => write!(f, "group {} (label {:?})", self.id, self.label),
        }
    }
}

/// Lists the first few items, followed by the number of the others.
pub(crate) fn some_of(ids: &[impl ToString]) -> String {
    const SHOWN: usize = 10;
    let shown: Vec<String> = ids.iter().take(SHOWN).map(ToString::to_string).collect();
    match ids.len().saturating_sub(SHOWN) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group_name::ids_of;

    fn named(name: &str) -> Candidate<'_> {
        Candidate::new(*ids_of(name).start(), name)
    }

    #[test]
    fn a_number_is_a_name_only_if_no_group_has_that_id() {
        let groups = [named("7"), named("0042"), Candidate::new(7, "acme")];
        let select = |text: &str| Vec::from_iter(text.parse::<GroupRef>().unwrap().select(groups));

        assert_eq!(select("7"), [7]);
        assert_eq!(select("name=7"), [named("7").id]);
        assert_eq!(select("0042"), [named("0042").id]);
        assert!(select("42").is_empty());
        assert!(select("acme").is_empty(), "a label is not a name");
    }

    #[test]
    fn a_printed_name_is_one_word_that_selects_the_same_group() {
        for (name, printed) in [
            ("acme-eu.1", "acme-eu.1"),
            ("1042", "name=1042"),
            ("--yes", "name=--yes"),
            ("name=a", "'name=name=a'"),
            ("Ann's $shop", r"'Ann'\''s $shop'"),
        ] {
            assert_eq!(named(name).reference().to_string(), printed);
        }

        for name in ["a\u{202e}b", r"a\"] {
            assert_eq!(named(name).reference(), GroupRef::Id(named(name).id));
        }
    }
}
