//! The groups that `--groups` selects.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::str::FromStr;

use crate::cli::failure::Failure;
use crate::cli::group_ref::{Candidate, GroupRef};

pub(in crate::cli) const SELECTION_HELP: &str = "On hosts: all, names and ids such as acme,7,100-199, name=TEXT or label=TEXT. A * at the end of TEXT \
     matches any rest. May be given several times";

/// One value of `--groups`.
#[derive(Clone, Debug)]
pub(in crate::cli) struct Selector(Vec<Term>);

/// The groups that any of some selectors matches. Without a selector, all groups.
#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct Selection(Vec<Term>);

#[derive(Clone, Debug)]
enum Term {
    All,
    Number(GroupRef),
    Ids(RangeInclusive<u64>),
    Name(String),
    Label(String),
}

impl Selection {
    pub(in crate::cli) fn of<'a>(selectors: impl IntoIterator<Item = &'a Selector>) -> Self {
        let terms = selectors.into_iter().flat_map(|selector| &selector.0);
        Self(terms.cloned().collect())
    }

    /// Whether the command line has `--groups`.
    #[cfg(feature = "client")]
    pub(in crate::cli) fn is_given(&self) -> bool {
        !self.0.is_empty()
    }

    pub(in crate::cli) fn is_all(&self) -> bool {
        self.0.is_empty() || self.0.iter().any(|term| matches!(term, Term::All))
    }

    /// The values of `--groups` that give this selection, in a fixed order. Empty for all groups.
    #[cfg(feature = "client")]
    pub(in crate::cli) fn terms(&self) -> BTreeSet<String> {
        if self.is_all() {
            return BTreeSet::new();
        }
        self.0.iter().map(Term::to_string).collect()
    }

    /// Whether a term is exactly the id or the name of this group.
    #[cfg(feature = "client")]
    pub(in crate::cli) fn singles_out(&self, group: Candidate<'_>) -> bool {
        self.0.iter().any(|term| match term {
            Term::Number(number) => !number.select([group]).is_empty(),
            Term::Ids(range) => *range == (group.id..=group.id),
            Term::Name(name) => group.name() == Some(name),
            Term::All | Term::Label(_) => false,
        })
    }

    /// The ids of the selected groups. Fails if a term matches none, because a typo must not pass for finished work.
    pub(in crate::cli) fn choose<'a>(
        &self,
        groups: impl IntoIterator<Item = Candidate<'a>>,
    ) -> Result<BTreeSet<u64>, Failure> {
        self.choose_among(&Vec::from_iter(groups))
    }

    fn choose_among<'a>(&self, groups: &[Candidate<'a>]) -> Result<BTreeSet<u64>, Failure> {
        let all: BTreeSet<u64> = groups.iter().map(|group| group.id).collect();
        if self.is_all() {
            return Ok(all);
        }

        let having = |pattern: &str, text: fn(&Candidate<'a>) -> Option<&'a str>| {
            let fits = |group: &&Candidate<'a>| text(group).is_some_and(|it| is_match(pattern, it));
            Vec::from_iter(groups.iter().filter(fits).map(|group| group.id))
        };

        let mut chosen = BTreeSet::new();
        for term in &self.0 {
            let found = match term {
                Term::All => all.iter().copied().collect(),
                Term::Number(number) => Vec::from_iter(number.select(groups.iter().copied())),
                Term::Ids(range) => all.range(range.clone()).copied().collect(),
                Term::Name(pattern) => having(pattern, |group| group.name()),
                Term::Label(pattern) => having(pattern, |group| Some(group.label)),
            };
            if found.is_empty() {
                return Err(Failure::new(format!(
                    "nothing was done: no group matches {term}. Correct --groups"
                )));
            }
            chosen.extend(found);
        }
        Ok(chosen)
    }
}

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let terms = match text.split_once('=') {
            Some(("name", pattern)) => Some(vec![Term::Name(pattern.to_owned())]),
            Some(("label", pattern)) => Some(vec![Term::Label(pattern.to_owned())]),
            None if text == "all" => Some(vec![Term::All]),
            _ => text.split(',').map(list_item).collect(),
        };
        terms
            .map(Self)
            .ok_or("write all, names and ids such as acme,7,100-199, name=TEXT or label=TEXT")
    }
}

impl std::fmt::Display for Term {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::Number(number) => number.fmt(f),
            Self::Ids(range) => write!(f, "{}-{}", range.start(), range.end()),
            Self::Name(pattern) => write!(f, "name={pattern}"),
            Self::Label(pattern) => write!(f, "label={pattern}"),
        }
    }
}

/// One item of a list that commas separate.
fn list_item(text: &str) -> Option<Term> {
    if let Ok(number @ GroupRef::Number { .. }) = text.parse() {
        return Some(Term::Number(number));
    }

    if text
        .chars()
        .all(|char| char.is_ascii_digit() || char == '-')
    {
        let (first, last) = text.split_once('-')?;
        let range = first.parse().ok()?..=last.parse().ok()?;
        return (!range.is_empty()).then_some(Term::Ids(range));
    }

    (!text.contains('=')).then(|| Term::Name(text.to_owned()))
}

fn is_match(pattern: &str, text: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => text.starts_with(prefix),
        None => text == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(values: &[&str]) -> Result<Vec<u64>, Failure> {
        let groups = [(0, "a,b=c"), (7, "acme"), (8, "acme-test"), (u64::MAX, "")];
        let groups = groups.map(|(id, label)| Candidate::new(id, label));
        let selectors: Vec<Selector> = values.iter().map(|it| it.parse().unwrap()).collect();
        Selection::of(&selectors).choose(groups).map(Vec::from_iter)
    }

    #[test]
    fn a_selection_is_the_union_of_its_terms() {
        assert_eq!(chosen(&[]).unwrap(), [0, 7, 8, u64::MAX]);
        assert_eq!(chosen(&["all"]).unwrap().len(), 4);
        assert_eq!(
            chosen(&["0,8-18446744073709551615"]).unwrap(),
            [0, 8, u64::MAX]
        );
        assert_eq!(chosen(&["label=acme", "label=a,b=c"]).unwrap(), [0, 7]);
        assert_eq!(chosen(&["label=acme*"]).unwrap(), [7, 8]);
    }

    #[test]
    fn a_term_that_matches_nothing_is_an_error() {
        let error = chosen(&["7,9"]).unwrap_err().to_string();
        assert!(error.contains("no group matches 9."), "{error}");
        assert!(chosen(&["name=acme"]).is_err(), "a label is not a name");
        for invalid in ["", "7,", "9-7", "-1", "zone=a"] {
            assert!(invalid.parse::<Selector>().is_err(), "{invalid}");
        }
    }
}
