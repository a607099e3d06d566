//! Reads the folders that migration tools write.

use std::path::Path;

use include_dir::{Dir, File};

use super::script::Script;
use super::sections;
use crate::error::Error;

/// The files `NUMBER_NAME.sql`, and the script in each folder `NUMBER_NAME`.
pub(super) fn scripts(folder: &Dir<'_>) -> Result<Vec<Script>, Error> {
    let mut scripts = Vec::new();
    let mut unread = Vec::new();

    for file in files_below(folder) {
        let path = file.path().strip_prefix(folder.path());
        let parts: Vec<_> = path
            .unwrap_or(file.path())
            .iter()
            .map(|part| part.to_string_lossy())
            .collect();
        let (Some(name), Some(file_name)) = (parts.first(), parts.last()) else {
            continue;
        };

        let file_name = file_name.to_ascii_lowercase();
        let is_reversal = file_name == "down.sql" || file_name.ends_with(".down.sql");
        if is_reversal || parts.iter().any(|part| part.starts_with('.')) {
            continue;
        }

        if file_name.ends_with(".sql") && parts.len() <= 2 {
            scripts.push(read(file, name).map_err(|error| error.at(file.path()))?);
        } else if !is_note(&file_name) {
            let number = parts.iter().find_map(|part| number_of(part));
            unread.extend(number.map(|number| (number, file.path())));
        }
    }

    check_unread(&unread, &scripts)?;
    Ok(scripts)
}

fn files_below<'a>(folder: &Dir<'a>) -> Vec<&'a File<'a>> {
    let nested = folder.dirs().flat_map(files_below);
    folder.files().chain(nested).collect()
}

/// Tools keep their own records beside the scripts.
fn is_note(file_name: &str) -> bool {
    [".json", ".md", ".toml"]
        .iter()
        .any(|extension| file_name.ends_with(extension))
}

fn read(file: &File<'_>, name: &str) -> Result<Script, Error> {
    let number = number_of(name).ok_or_else(|| {
        Error::rejected("the name of a migration must begin with a number of up to 18 digits")
    })?;
    let text = file
        .contents_utf8()
        .ok_or_else(|| Error::rejected("a migration must be UTF-8"))?;

    let script = Script::new(number, name, text);
    if sections::uses_environment(&script.sql) {
        return Err(Error::rejected(
            "environment variables may differ between members: write their values into the script, and remove ENVSUB",
        ));
    }
    Ok(script)
}

/// Rejects a numbered file that would never run. One with the number of a script belongs to that, as an editor's copy does.
fn check_unread(unread: &[(i64, &Path)], scripts: &[Script]) -> Result<(), Error> {
    const REASON: &str = "this looks like a migration, but only files NUMBER_NAME.sql and NUMBER_NAME/*.sql run: write it as \
        such a file, or remove it from the folder";

    for (number, path) in unread {
        if scripts.iter().all(|script| script.number != *number) {
            return Err(Error::rejected(REASON).at(path));
        }
    }
    Ok(())
}

pub(super) fn number_of(name: &str) -> Option<i64> {
    const TIMESTAMP_DIGITS: usize = 14;

    // refinery writes V1__init or U1__init.
    let name = name
        .strip_prefix(['V', 'U'])
        .filter(|rest| rest.contains("__"))
        .unwrap_or(name);

    let mut groups = name.split(|character: char| !character.is_ascii_digit());
    // Diesel writes 2024-01-31-235959.
    let is_timestamp = groups.clone().take(3).map(str::len).eq([4, 2, 2]);
    if !is_timestamp {
        return groups.next()?.parse().ok();
    }

    let digits: String = groups.take_while(|group| !group.is_empty()).collect();
    format!("{digits:0<TIMESTAMP_DIGITS$.TIMESTAMP_DIGITS$}")
        .parse()
        .ok()
}
