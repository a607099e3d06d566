//! Splits the name of a script's file or folder into its number and its title, in the naming
//! schemes of the supported tools.

pub(super) fn number_of(name: &str) -> Option<i64> {
    const TIMESTAMP_DIGITS: usize = 14;

    let name = without_prefix(name);
    let mut groups = digit_groups(name);
    if !has_timestamp(name) {
        return groups.next()?.parse().ok();
    }

    let digits: String = groups.take_while(|group| !group.is_empty()).collect();
    format!("{digits:0<TIMESTAMP_DIGITS$.TIMESTAMP_DIGITS$}")
        .parse()
        .ok()
}

/// The part after the number, without the extension, the case and the punctuation, in which tools
/// differ.
pub(super) fn title_of(name: &str) -> String {
    let name = without_prefix(name).to_lowercase();
    let stem = name.trim_end_matches(".sql").trim_end_matches(".up");

    let separators = if has_timestamp(stem) { "-_" } else { "" };
    stem.chars()
        .skip_while(|character| character.is_ascii_digit() || separators.contains(*character))
        .filter(|character| character.is_alphanumeric())
        .collect()
}

/// refinery writes `V1__init` or `U1__init`.
fn without_prefix(name: &str) -> &str {
    name.strip_prefix(['V', 'U'])
        .filter(|rest| rest.contains("__"))
        .unwrap_or(name)
}

/// Diesel writes `2024-01-31-235959`.
fn has_timestamp(name: &str) -> bool {
    digit_groups(name).take(3).map(str::len).eq([4, 2, 2])
}

fn digit_groups(name: &str) -> impl Iterator<Item = &str> {
    name.split(|character: char| !character.is_ascii_digit())
}
