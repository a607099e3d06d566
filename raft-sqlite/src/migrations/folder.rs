//! Reads a folder of migration scripts, as Prisma, Drizzle, Diesel, sqlx, goose, dbmate or refinery
//! writes it. It warns of files that look like migrations but would never run.

use include_dir::{Dir, File};

use super::names::number_of;
use super::script::Script;
use super::sections;
use crate::error::Error;

#[derive(Default)]
pub(super) struct Contents {
    /// The files `NUMBER_NAME.sql`, and the script in each folder `NUMBER_NAME`.
    pub(super) scripts: Vec<Script>,
    /// One for each file that may not have the effect which its author expects.
    pub(super) warnings: Vec<String>,
}

pub(super) fn read(folder: &Dir<'_>) -> Result<Contents, Error> {
    let mut contents = Contents::default();
    let mut upper_case = Vec::new();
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

        let is_lower_case = file_name.ends_with(".sql");
        let file_name = file_name.to_ascii_lowercase();
        let is_reversal = file_name == "down.sql" || file_name.ends_with(".down.sql");
        if is_reversal || parts.iter().any(|part| part.starts_with('.')) {
            continue;
        }

        if file_name.ends_with(".sql") && parts.len() <= 2 {
            match script_in(file, name) {
                Ok(script) if is_lower_case => contents.add(file, script),
                Ok(script) => upper_case.push((script, file)),
                Err(error) if is_lower_case => return Err(error.at(file.path())),
                Err(error) => contents.warn(file, &format!("never runs: {error}")),
            }
        } else if !is_note(&file_name) {
            let number = parts.iter().find_map(|part| number_of(part));
            unread.extend(number.map(|number| (number, file)));
        }
    }

    contents.add_upper_case(&upper_case);
    contents.warn_of_unread(&unread);
    Ok(contents)
}

impl Contents {
    fn add(&mut self, file: &File<'_>, script: Script) {
        if sections::uses_environment(&script.sql) {
            self.warn(file, &format!("runs without substitution: {ENVIRONMENT}"));
        }
        self.scripts.push(script);
    }

    /// A file `*.SQL` with a fault may not be meant as a migration, so none of those is an error.
    fn add_upper_case(&mut self, candidates: &[(Script, &File<'_>)]) {
        for (script, file) in candidates {
            let rivals = candidates
                .iter()
                .filter(|(other, _)| other.number == script.number);

            if rivals.count() > 1 || self.has_number(script.number) {
                self.warn(
                    file,
                    "never runs: a different script has the same number, so rename one",
                );
            } else {
                self.add(file, script.clone());
            }
        }
    }

    /// A file with the number of a script belongs to that, as an editor's copy does.
    fn warn_of_unread(&mut self, unread: &[(i64, &File<'_>)]) {
        for (number, file) in unread {
            if !self.has_number(*number) {
                self.warn(
                    file,
                    "never runs: if it should, write it as NUMBER_NAME.sql or NUMBER_NAME/*.sql",
                );
            }
        }
    }

    fn has_number(&self, number: i64) -> bool {
        self.scripts.iter().any(|script| script.number == number)
    }

    fn warn(&mut self, file: &File<'_>, problem: &str) {
        let path = file.path().display();
        self.warnings
            .push(format!("{path} in the folder of the migrations {problem}"));
    }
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

fn script_in(file: &File<'_>, name: &str) -> Result<Script, Error> {
    let text = file
        .contents_utf8()
        .ok_or_else(|| Error::rejected("a migration must be UTF-8"))?;

    let script = Script::named(name, text)?;

    // A database may have run such a script without substitution, unless it has a down section.
    let has_down_section = script.sql != text;
    if has_down_section && sections::uses_environment(&script.sql) {
        return Err(Error::rejected(ENVIRONMENT));
    }
    Ok(script)
}

const ENVIRONMENT: &str = "environment variables may differ between members, so write their values into the script, and remove ENVSUB";
