//! Reads the folders that migration tools write.

use include_dir::Dir;

use super::script::Script;
use crate::error::Error;

/// The files `NUMBER_NAME.sql`, and the script in each folder `NUMBER_NAME`.
pub(super) fn scripts(folder: &Dir<'_>) -> Result<Vec<Script>, Error> {
    let direct = folder.files().map(|file| (file.path(), file));
    let nested = folder
        .dirs()
        .flat_map(|inner| inner.files().map(|file| (inner.path(), file)));

    let mut scripts = Vec::new();
    for (named, file) in direct.chain(nested) {
        let file_name = file
            .path()
            .file_name()
            .unwrap_or_default()
            .to_string_lossy();
        let is_reversal = file_name == "down.sql" || file_name.ends_with(".down.sql");
        if is_reversal || file_name.starts_with('.') || !file_name.ends_with(".sql") {
            continue;
        }

        let invalid = |reason: &str| Error::rejected(reason).at(file.path());
        let name = named.file_name().unwrap_or_default().to_string_lossy();
        let number = number_of(&name).ok_or_else(|| {
            invalid("the name of a migration must begin with a number of up to 18 digits")
        })?;
        let sql = file
            .contents_utf8()
            .ok_or_else(|| invalid("a migration must be UTF-8"))?;
        if sql.lines().any(begins_reversal) {
            return Err(invalid(
                "its down section would run too, and undo the migration: remove that section",
            ));
        }

        scripts.push(Script::new(number, &name, sql));
    }
    Ok(scripts)
}

/// dbmate, goose and sql-migrate name their files as sqlx does, but keep both directions in one.
fn begins_reversal(line: &str) -> bool {
    const MARKERS: [&str; 3] = ["--migrate:down", "--+goosedown", "--+migratedown"];

    let compact: String = line.to_ascii_lowercase().split_whitespace().collect();
    MARKERS.iter().any(|marker| compact.starts_with(marker))
}

fn number_of(name: &str) -> Option<i64> {
    const TIMESTAMP_DIGITS: usize = 14;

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
