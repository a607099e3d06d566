//! Reads the scripts that keep both directions in one file, as those of goose, dbmate and sql-migrate do.

/// The comments that begin a section, without their spaces. Options may follow.
const UP: [&str; 3] = ["--+gooseup", "--migrate:up", "--+migrateup"];
const DOWN: [&str; 3] = ["--+goosedown", "--migrate:down", "--+migratedown"];

/// The script without its down sections.
pub(super) fn up(script: &str) -> String {
    // A mere `-- Down` is a marker only in a script that begins with `-- Up`.
    let has_plain_markers = script
        .lines()
        .map(compact)
        .find(|line| !line.trim_matches('-').is_empty())
        .is_some_and(|line| line == "--up");

    let mut kept = String::new();
    let mut is_down = false;
    for line in script.split_inclusive('\n') {
        let marker = compact(line);
        let is_among = |markers: [&str; 3]| markers.iter().any(|it| marker.starts_with(it));

        if is_among(DOWN) || (has_plain_markers && marker == "--down") {
            is_down = true;
        } else if is_among(UP) {
            is_down = false;
        }

        if !is_down {
            kept += line;
        }
    }
    kept
}

/// Whether goose would replace the names of environment variables in the script.
pub(super) fn uses_environment(script: &str) -> bool {
    script
        .lines()
        .any(|line| compact(line) == "--+gooseenvsubon")
}

fn compact(line: &str) -> String {
    const BYTE_ORDER_MARK: char = '\u{feff}';

    line.chars()
        .filter(|character| !character.is_whitespace() && *character != BYTE_ORDER_MARK)
        .map(|character| character.to_ascii_lowercase())
        .collect()
}
