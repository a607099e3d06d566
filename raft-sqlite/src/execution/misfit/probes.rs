//! Experiments that tell where a failed statement came from.
//!
//! SQLite does not reveal the text of a failed statement. So each probe changes the command or the
//! schema slightly, runs the command again, compares the error, and rolls back.

use raft_core::codec;

use super::complaints;
use crate::command::Command;
use crate::error::Error;
use crate::execution::entry::{Entry, apply_command};
use crate::execution::runner::Runner;
use crate::schema::facts::Fact;
use crate::schema::tables::quote;

/// The most occurrences of a word that are probed, because each probe repeats the batch.
const PLACES_MAX: usize = 16;

/// Runs some work on the state from before the command, and undoes it. Returns the text of its
/// result.
pub(super) type Probe<'a> = dyn FnMut(&dyn Fn(&mut Runner) -> String) -> Result<String, Error> + 'a;

/// Whether `word` in the statement comes from the command's own data, so that it is the same on
/// every member. The probe misspells it there, and sees whether SQLite reports the misspelling. It
/// does not if the word is only a value or a field name.
pub(super) fn comes_from_command<C: Command>(
    entry: &Entry<C>,
    word: &str,
    probe: &mut Probe<'_>,
) -> Result<bool, Error> {
    let Ok(bytes) = codec::encode_command(&entry.command) else {
        return Ok(false);
    };
    let misspelt = misspell(word);
    let in_syntax_error = format!("near \"{misspelt}\"");

    for at in places_of(word, &bytes) {
        let mut changed = bytes.clone();
        changed.splice(at..at + word.len(), misspelt.bytes());
        let Ok(command) = codec::decode_large::<C>("command", &changed) else {
            continue;
        };

        let text = probe(&|runner| text_of_run(runner, &command, entry))?;
        let complaints = complaints::find(&text);
        if text.contains(&in_syntax_error)
            || complaints
                .iter()
                .any(|complaint| complaint.names(&misspelt))
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether the statement gives the column no value at all. Otherwise it fails differently after a
/// rename, and with a further column.
pub(super) fn omits_column<C: Command>(
    entry: &Entry<C>,
    column: &Fact,
    probe: &mut Probe<'_>,
) -> Result<bool, Error> {
    const RENAMED: &str = "_raft_renamed";

    let table = quote(&column.table);
    let name = quote(&column.name);
    let change = format!(
        "ALTER TABLE {table} RENAME {name} TO {RENAMED}; ALTER TABLE {table} ADD _raft_added"
    );

    let text = probe(&|runner| match runner.sql.execute_batch(&change) {
        Ok(()) => text_of_run(runner, &entry.command, entry),
        Err(_) => String::new(),
    })?;
    Ok(complaints::find(&text)
        .iter()
        .any(|complaint| complaint.names(RENAMED)))
}

fn text_of_run<C: Command>(runner: &mut Runner, command: &C, entry: &Entry<C>) -> String {
    let result = apply_command(runner, command, entry);
    complaints::text_of(&result, &entry.last_error.take())
}

/// The positions of `word` in `bytes`, whole words first. The others count too, because the bytes
/// of the next field may look like a letter.
fn places_of(word: &str, bytes: &[u8]) -> Vec<usize> {
    let mut places: Vec<_> = bytes
        .windows(word.len().max(1))
        .enumerate()
        .filter(|(_, window)| window.eq_ignore_ascii_case(word.as_bytes()))
        .map(|(at, _)| at)
        .collect();

    places.sort_by_key(|at| !complaints::is_whole_word(bytes, *at, word.len()));
    places.truncate(PLACES_MAX);
    places
}

/// A word of the same length in bytes, with a different last character.
fn misspell(word: &str) -> String {
    let mut misspelt = word.to_owned();
    let last = misspelt.pop().unwrap_or_default();

    let replacement = if last == 'q' { "z" } else { "q" };
    misspelt + &replacement.repeat(last.len_utf8())
}
