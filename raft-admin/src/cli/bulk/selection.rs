//! Parses `--groups`, and selects the groups that it matches.
//!
//! A term may be a name, an id, a range or a pattern. A tenant may choose a name that looks like
//! one of the others, so a term with two meanings is rejected instead of guessed.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::str::FromStr;

use crate::cli::failure::Failure;
use crate::group_ref::{Candidate, GroupRef};

pub(in crate::cli) const SELECTION_HELP: &str = "On hosts: all, names and ids such as acme,7,100-199, name=TEXT or label=TEXT. A * at the end of TEXT \
     matches any rest. May be given several times";

/// One value of `--groups`.
#[derive(Clone, Debug)]
pub(in crate::cli) struct Selector {
    text: String,
    /// Each term, with the part of `text` that it was parsed from.
    terms: Vec<(String, Term)>,
}

/// The groups that match any of the selectors. Without a selector, all groups.
#[derive(Clone, Debug, Default)]
pub(in crate::cli) struct Selection(Vec<Selector>);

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
        Self(selectors.into_iter().cloned().collect())
    }

    fn each_term(&self) -> impl Iterator<Item = &Term> {
        let terms = self.0.iter().flat_map(|selector| &selector.terms);
        terms.map(|(_, term)| term)
    }

    /// Whether the command line has `--groups`.
    #[cfg(feature = "client")]
    pub(in crate::cli) fn is_given(&self) -> bool {
        !self.0.is_empty()
    }

    pub(in crate::cli) fn is_all(&self) -> bool {
        self.0.is_empty() || self.each_term().any(|term| matches!(term, Term::All))
    }

    /// The values of `--groups` that give this selection, in a fixed order. Empty for all groups.
    #[cfg(feature = "client")]
    pub(in crate::cli) fn terms(&self) -> BTreeSet<String> {
        if self.is_all() {
            return BTreeSet::new();
        }
        self.each_term().map(Term::to_string).collect()
    }

    /// Whether a term is exactly the id or the name of this group.
    #[cfg(feature = "client")]
    pub(in crate::cli) fn singles_out(&self, group: Candidate<'_>) -> bool {
        self.each_term().any(|term| match term {
            Term::Number(number) => !number.select([group]).is_empty(),
            Term::Ids(range) => *range == (group.id..=group.id),
            Term::Name(name) => group.name() == Some(name),
            Term::All | Term::Label(_) => false,
        })
    }

    /// The ids of the selected groups. Fails if a term matches none, because a typo must not pass for finished work. Also fails if
    /// a term is the name of one group, and selects a different one.
    pub(in crate::cli) fn choose<'a>(
        &self,
        groups: impl IntoIterator<Item = Candidate<'a>>,
    ) -> Result<BTreeSet<u64>, Failure> {
        self.choose_among(&Vec::from_iter(groups), &[])
    }

    /// As [`Self::choose`], for a command that applies to only some `groups`. The `others` are
    /// never selected, but still make a term ambiguous.
    pub(in crate::cli) fn choose_among(
        &self,
        groups: &[Candidate<'_>],
        others: &[Candidate<'_>],
    ) -> Result<BTreeSet<u64>, Failure> {
        for selector in &self.0 {
            selector.check_unambiguous(groups, others)?;
        }
        if self.is_all() {
            return Ok(Term::All.select(groups));
        }

        let mut chosen = BTreeSet::new();
        for term in self.each_term() {
            let found = term.select(groups);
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

impl Selector {
    /// Fails if a group's name would act as a pattern, a range or a list. A service's clients may
    /// choose the names, and scripts pass them on.
    fn check_unambiguous(
        &self,
        groups: &[Candidate<'_>],
        others: &[Candidate<'_>],
    ) -> Result<(), Failure> {
        let mut of_all_terms = BTreeSet::new();
        for (text, term) in &self.terms {
            let selected = term.select(groups);
            match term {
                // A single id is always accepted, because it is how the operator resolves an
                // ambiguity.
                Term::Number(_) if self.terms.len() == 1 => return Ok(()),
                Term::Number(_) => {}
                Term::Label(_) => {
                    check_literal(text, &selected, groups, others, |group| group.label == text)?;
                }
                _ => check_literal(text, &selected, groups, others, |group| {
                    has_name(group, text)
                })?,
            }
            of_all_terms.extend(selected);
        }

        let text = &self.text;
        check_literal(text, &of_all_terms, groups, others, |group| {
            has_name(group, text)
        })
    }
}

fn has_name(group: Candidate<'_>, name: &str) -> bool {
    group.label == name && group.name().is_some()
}

/// Fails if some group has exactly this `text` as its name or label, but a `selected` group does
/// not.
fn check_literal(
    text: &str,
    selected: &BTreeSet<u64>,
    groups: &[Candidate<'_>],
    others: &[Candidate<'_>],
    has_text: impl Fn(Candidate<'_>) -> bool,
) -> Result<(), Failure> {
    let having_text = |among: &[Candidate<'_>]| -> BTreeSet<u64> {
        let found = among.iter().filter(|group| has_text(**group));
        found.map(|group| group.id).collect()
    };

    let mut literal = having_text(groups);
    if literal.is_empty() {
        literal = having_text(others);
    }
    if literal.is_empty() || selected.is_subset(&literal) {
        return Ok(());
    }

    let options = Vec::from_iter(literal.iter().map(|id| format!("--groups {id}")));
    Err(Failure::new(format!(
        "nothing was done: a group is called {text:?}, and as a selection that also means different groups. For that group, write \
         `{}`. For the others, write their ids or a different pattern. For all groups, leave --groups out",
        options.join(" ")
    )))
}

impl Term {
    fn select(&self, groups: &[Candidate<'_>]) -> BTreeSet<u64> {
        let such_that = |fits: &dyn Fn(Candidate<'_>) -> bool| {
            let found = groups.iter().filter(|group| fits(**group));
            found.map(|group| group.id).collect()
        };

        match self {
            Self::All => such_that(&|_| true),
            Self::Number(number) => number.select(groups.iter().copied()),
            Self::Ids(range) => such_that(&|group| range.contains(&group.id)),
            Self::Name(pattern) => {
                such_that(&|group| group.name().is_some_and(|name| is_match(pattern, name)))
            }
            Self::Label(pattern) => such_that(&|group| is_match(pattern, group.label)),
        }
    }
}

impl FromStr for Selector {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let only = |part: &str, term| Some(vec![(part.to_owned(), term)]);
        let terms = match text.split_once('=') {
            Some(("name", pattern)) => only(pattern, Term::Name(pattern.to_owned())),
            Some(("label", pattern)) => only(pattern, Term::Label(pattern.to_owned())),
            None if text == "all" => only(text, Term::All),
            _ => text
                .split(',')
                .map(|item| Some((item.to_owned(), list_item(item)?)))
                .collect(),
        };

        Ok(Self {
            text: text.to_owned(),
            terms: terms.ok_or(
                "write all, names and ids such as acme,7,100-199, name=TEXT or label=TEXT",
            )?,
        })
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

/// Parses one item of a comma-separated list.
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
    use crate::group_name::ids_of;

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

    fn named(name: &str) -> Candidate<'_> {
        Candidate::new(*ids_of(name).start(), name)
    }

    fn selection(value: &str) -> Selection {
        Selection::of(&[value.parse::<Selector>().unwrap()])
    }

    #[test]
    fn a_name_never_selects_a_different_group() {
        let neighbours = [named("Acme"), named("Apex"), Candidate::new(7, "")];

        for name in [
            "A*",
            "*",
            "all",
            "Acme,Apex",
            "7,7",
            "1-9",
            "name=Acme",
            "label=A*",
        ] {
            let tenant = named(name);
            let groups = [&neighbours[..], &[tenant]].concat();
            let advice = format!("`--groups {}`", tenant.id);

            // Without that tenant, it is an ordinary selection.
            selection(name).choose(neighbours).unwrap();
            for chosen in [
                selection(name).choose_among(&groups, &[]),
                selection(name).choose_among(&neighbours, &[tenant]),
            ] {
                let error = chosen.unwrap_err().to_string();
                assert!(error.contains(&advice), "{name}: {error}");
            }

            for value in [format!("name={name}"), format!("label={name}")] {
                match selection(&value).choose_among(&groups, &[]) {
                    Ok(chosen) => assert_eq!(Vec::from_iter(chosen), [tenant.id], "{value}"),
                    Err(error) => assert!(name.ends_with('*'), "{value}: {error}"),
                }
            }

            let by_id = selection(&tenant.id.to_string()).choose_among(&groups, &[]);
            assert_eq!(Vec::from_iter(by_id.unwrap()), [tenant.id]);
        }
    }

    #[test]
    fn each_item_of_a_list_is_checked_and_a_single_meaning_is_accepted() {
        let groups = [named("A*"), named("Acme"), named("B*"), named("Globex")];

        assert!(selection("Globex,A*").choose(groups).is_err());
        assert_eq!(selection("Globex,B*").choose(groups).unwrap().len(), 2);
        assert_eq!(selection("name=Ac*").choose(groups).unwrap().len(), 1);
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
