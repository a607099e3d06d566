//! Tells whether two names of zones may be spellings of one.
//!
//! Real zones often differ in a single character, as `eu-1a` and `eu-1b` do, so an edit distance would raise false alarms. These
//! rules accept only the differences that nobody uses to number zones.

/// A shorter word is a label or an abbreviation, such as `b`, `us` or `fra`.
const WORD_LETTERS_MIN: usize = 4;
/// Words whose first or last letter is known not to be a label.
const COMMON_WORDS: [&str; 8] = [
    "central", "east", "europe", "north", "rack", "south", "west", "zone",
];

/// The name of a zone, prepared for comparisons.
pub(super) struct Spelling {
    normalized: String,
    /// The runs of letters and the runs of digits, in lower case.
    words: Vec<Vec<char>>,
}

impl Spelling {
    pub(super) fn of(zone: &str) -> Self {
        let characters: Vec<char> = zone.to_lowercase().chars().collect();
        let words = characters
            .split(|it| !it.is_alphanumeric())
            .flat_map(|part| part.chunk_by(|one, next| one.is_numeric() == next.is_numeric()))
            .map(<[char]>::to_vec)
            .collect();

        Self {
            normalized: normalized(zone),
            words,
        }
    }

    /// Whether the names differ only in case, spaces and punctuation, or by one typo.
    pub(super) fn resembles(&self, other: &Self) -> bool {
        if self.normalized == other.normalized {
            return true;
        }

        match difference(&self.words, &other.words) {
            ([word], [other_word]) => is_typo(word, other_word),
            // One name lacks its label, as `eu-west-1` does beside `eu-west-1a`.
            ([label], []) | ([], [label]) => {
                matches!(label.as_slice(), [letter] if letter.is_alphabetic())
            }
            _ => false,
        }
    }
}

fn is_typo(word: &[char], other: &[char]) -> bool {
    let is_short = word.len().max(other.len()) < WORD_LETTERS_MIN;
    if is_short || !word.iter().chain(other).all(char::is_ascii_alphabetic) {
        return false;
    }

    match difference(word, other) {
        ([_], []) | ([], [_]) => true,
        ([first, second], swapped @ [_, _]) => swapped == [*second, *first],
        ([_], [_]) if is_common(word) || is_common(other) => true,
        // North and south, as in `apne1` and `apse1`.
        (['n'], ['s']) | (['s'], ['n']) => false,
        // A letter at either end may be a label, as in `racka` and `rackb`.
        ([_], [_]) => word.first() == other.first() && word.last() == other.last(),
        _ => false,
    }
}

fn is_common(word: &[char]) -> bool {
    COMMON_WORDS
        .iter()
        .any(|common| common.chars().eq(word.iter().copied()))
}

/// Both sequences without their common beginning and their common end.
fn difference<'a, T: PartialEq>(mut one: &'a [T], mut other: &'a [T]) -> (&'a [T], &'a [T]) {
    while let ([first, rest @ ..], [other_first, other_rest @ ..]) = (one, other)
        && first == other_first
    {
        one = rest;
        other = other_rest;
    }

    while let ([rest @ .., last], [other_rest @ .., other_last]) = (one, other)
        && last == other_last
    {
        one = rest;
        other = other_rest;
    }
    (one, other)
}

/// A name without its case, spaces and punctuation. Numbers stay apart, so `r1-12` is not `r11-2`.
fn normalized(zone: &str) -> String {
    let mut name = String::new();
    for word in zone.to_lowercase().split(|it: char| !it.is_alphanumeric()) {
        if name.ends_with(char::is_numeric) && word.starts_with(char::is_numeric) {
            name.push('-');
        }
        name.push_str(word);
    }

    if name.is_empty() {
        return zone.trim().to_owned();
    }
    name
}
