//! Finds the lines of a script that releases through 0.1.8 have misread. A database that has run it
//! keeps that result.
//!
//! Those releases took a comment for a marker if it began like one, and stopped at a NUL.

use super::sections::{Up, compact};

const UP: [&str; 3] = ["--+gooseup", "--migrate:up", "--+migrateup"];
const DOWN: [&str; 3] = ["--+goosedown", "--migrate:down", "--+migratedown"];

/// What those releases did with the script, such as `skipped its lines 3 to 5`. `None` if they ran
/// the statements of `up`, or if it is unknown which statements they should have run.
pub(super) fn describe(script: &str, up: &Up) -> Option<String> {
    if up.is_unclear {
        return None;
    }

    let mut skipped = Vec::new();
    let mut ran_wrongly = Vec::new();

    let readings = former_lines(script).into_iter().zip(&up.has_line);
    for ((number, line), (former, is_up)) in (1..).zip(script.lines()).zip(readings) {
        let code = compact(line).replace('\0', "");
        let ends_early = line.trim_end_matches(['\0', ' ']).contains('\0');

        if code.is_empty() || code.starts_with("--") {
            continue;
        }
        if *is_up && (!former || ends_early) {
            skipped.push(number);
        } else if former && !is_up {
            ran_wrongly.push(number);
        }
    }

    let parts = [
        span(&skipped).map(|lines| format!("skipped its {lines}")),
        span(&ran_wrongly).map(|lines| format!("ran its down section in {lines}")),
    ];
    let parts = Vec::from_iter(parts.into_iter().flatten());
    (!parts.is_empty()).then(|| parts.join(", and "))
}

/// Whether those releases began to run each line.
fn former_lines(script: &str) -> Vec<bool> {
    let has_plain_markers = script
        .lines()
        .map(compact)
        .find(|line| !line.trim_matches('-').is_empty())
        .is_some_and(|line| line == "--up");

    let mut has_run = Vec::new();
    let mut is_down = false;
    let mut has_stopped = false;
    for line in script.lines() {
        let marker = compact(line);
        let is_among = |markers: [&str; 3]| markers.iter().any(|start| marker.starts_with(start));

        if is_among(DOWN) || (has_plain_markers && marker == "--down") {
            is_down = true;
        } else if is_among(UP) {
            is_down = false;
        }

        has_run.push(!is_down && !has_stopped);
        has_stopped |= !is_down && line.contains('\0');
    }
    has_run
}

fn span(lines: &[usize]) -> Option<String> {
    match lines {
        [] => None,
        [only] => Some(format!("line {only}")),
        [first, .., last] => Some(format!("lines {first} to {last}")),
    }
}
