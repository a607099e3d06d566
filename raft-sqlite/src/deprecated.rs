//! Items that have a successor. Programs that use them still compile.

use crate::migrations::{Migrations, Script};

impl Migrations {
    /// Numbers the scripts from 1. Add new ones only at the end, and replace a withdrawn one by an empty text: a database that
    /// has applied it would take a new script in its place for an edit, and skip that.
    ///
    /// To change to [`Migrations::from_named`], give each script its number and any name. None of them runs again.
    #[deprecated(
        note = "use `from_named`: a list skips a script that takes the place of a withdrawn one"
    )]
    pub fn from_list(scripts: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let scripts = (1..)
            .zip(scripts)
            .map(|(number, sql)| Script::new(number, "", sql.as_ref()))
            .collect();
        Self::of(scripts)
    }
}

#[cfg(test)]
#[expect(deprecated, reason = "the former items are tested")]
mod tests {
    use super::*;

    #[test]
    fn a_list_numbers_its_scripts_from_one() {
        let migrations = Migrations::from_list(["SELECT 1", "SELECT 2"]);
        let names: Vec<_> = migrations.scripts().iter().map(Script::to_string).collect();
        assert_eq!(names, ["migration 1", "migration 2"]);
    }
}
