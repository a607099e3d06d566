//! Scripts whose number, name or text changes after a database has applied them.

use raft_sqlite::{Migrations, Options};

use crate::fixture::options;
use crate::log::{Log, UNAVAILABLE, program, program_with_folder, start};

const CREATE: &str = "CREATE TABLE prices AS SELECT 5 AS amount";
const CENTS: &str = "UPDATE prices SET amount = amount * 100";
const FEE: &str = "UPDATE prices SET amount = amount + 1";

/// One database, to which a new member with each program sends a request.
struct Shop {
    log: Log,
}

impl Shop {
    fn with(options: Options) -> Self {
        let mut shop = Self { log: Log::new() };
        shop.price(options).unwrap();
        shop
    }

    /// The log and the history have these scripts without names.
    fn with_nameless(scripts: [&str; 2]) -> Self {
        const NAMES: [&str; 2] = ["1_erased", "2_erased"];

        let named = Migrations::from_named(NAMES.into_iter().zip(scripts)).unwrap();
        let mut member = start(declaring(options(), |_| named));
        let mut log = Log::new();
        let mut entry = log.next_preparation(&member).unwrap();

        for name in NAMES {
            let mut parts = entry.windows(name.len());
            let at = parts.position(|part| part == name.as_bytes()).unwrap();
            // The length of a text precedes it.
            entry.splice(at - size_of::<u64>()..at + name.len(), 0_u64.to_le_bytes());
        }
        log.append(&mut member, entry);

        let nameless = "SELECT count(*) FROM _raft_migrations WHERE name = ''";
        assert_eq!(member.number(nameless), 2);
        Self { log }
    }

    fn price(&mut self, options: Options) -> Result<i64, String> {
        let mut member = start(options);
        self.log.propose(&mut member, "SELECT 1")?;
        Ok(member.number("SELECT amount FROM prices"))
    }

    fn assert_rejects(&mut self, options: Options, advice: &str) {
        let entries = self.log.len();
        let reason = self.price(options).unwrap_err();

        assert!(reason.starts_with(UNAVAILABLE), "{reason}");
        assert!(reason.contains(advice), "{reason}");
        assert_eq!(self.log.len(), entries);
    }
}

/// A program with these files after the first one.
fn folder(later: &[(&str, &str)]) -> Options {
    program_with_folder(&[&[("1_prices.sql", CREATE)], later].concat())
}

fn declaring(mut options: Options, declare: impl FnOnce(Migrations) -> Migrations) -> Options {
    options.migrations = declare(options.migrations);
    options
}

#[test]
fn a_script_with_the_number_of_a_withdrawn_one_fails_until_it_gets_a_new_number() {
    for (withdrawn, new) in [
        ("2_fee.sql", "2_cents.sql"),
        ("2.sql", "2_cents.sql"),
        ("2_2026_prices.sql", "2_2027_prices.sql"),
    ] {
        let mut shop = Shop::with(folder(&[(withdrawn, FEE)]));
        shop.assert_rejects(folder(&[(new, CENTS)]), "give it a new number");

        assert_eq!(shop.price(folder(&[])), Ok(6));
        assert_eq!(shop.price(folder(&[("3_cents.sql", CENTS)])), Ok(600));
    }
}

#[test]
fn a_script_that_keeps_two_of_number_name_and_text_does_not_run_again() {
    for format in [1, 2] {
        let mut shop = Shop::with(folder(&[("2_in_cents.sql", CENTS)]));
        shop.log.format = format;

        for file in [
            ("0002_In-Cents.up.sql", FEE),
            ("2_renamed.sql", CENTS),
            ("3_in_cents.sql", CENTS),
            ("V4__in_cents.sql", CENTS),
            ("2027-01-31-235959_in_cents/up.sql", CENTS),
        ] {
            assert_eq!(shop.price(folder(&[file])), Ok(500), "{file:?}");
        }
    }
}

#[test]
fn a_renumbered_script_with_a_second_change_fails_instead_of_running_again() {
    let edited = format!("{CENTS};");
    let mut shop = Shop::with(folder(&[("2_cents.sql", CENTS)]));

    shop.assert_rejects(folder(&[("3_cents.sql", &edited)]), "the same name");
    shop.assert_rejects(folder(&[("3_renamed.sql", CENTS)]), "the same text");

    let edited = folder(&[("3_cents.sql", &edited)]);
    assert_eq!(
        shop.price(declaring(edited, |it| it.renumbered(2, 3))),
        Ok(500)
    );
}

#[test]
fn a_script_that_returns_runs_if_the_schema_shows_that_it_was_undone() {
    let add = format!("ALTER TABLE prices ADD fee; {FEE}");
    let undo = (
        "3_undo.sql",
        "ALTER TABLE prices DROP fee; UPDATE prices SET amount = amount - 1",
    );

    for name in ["4_fee.sql", "4_fee_again.sql"] {
        for (is_idle, keeps_undo) in [(true, true), (false, true), (false, false)] {
            let mut shop = Shop::with(folder(&[("2_fee.sql", &add)]));
            if !is_idle {
                assert_eq!(shop.price(folder(&[undo])), Ok(5));
            }

            let mut files = vec![(name, add.as_str())];
            files.extend(keeps_undo.then_some(undo));
            assert_eq!(shop.price(folder(&files)), Ok(6), "{files:?}");
        }
    }
}

#[test]
fn a_script_that_moves_behind_a_different_one_is_skipped_if_the_schema_has_its_whole_effect() {
    let add = format!("ALTER TABLE prices ADD fee; CREATE INDEX by_fee ON prices(fee); {FEE}");
    let search = "CREATE VIRTUAL TABLE search USING fts5(text)";
    let moved = |between| {
        folder(&[
            ("0_search.sql", search),
            ("3_between.sql", between),
            ("4_fee.sql", &add),
        ])
    };
    let first = || folder(&[("0_search.sql", search), ("2_fee.sql", &add)]);

    assert_eq!(Shop::with(first()).price(moved(CENTS)), Ok(600));
    Shop::with(first()).assert_rejects(
        moved("DROP INDEX IF EXISTS by_fee"),
        "the same name and text",
    );
}

#[test]
fn a_script_for_rows_that_moves_behind_a_different_one_fails_until_the_program_says_why() {
    let undo = "UPDATE prices SET amount = amount - 1";
    let reverted = || folder(&[("3_undo.sql", undo)]);
    let returned = || folder(&[("3_undo.sql", undo), ("4_fee.sql", FEE)]);

    for is_idle in [true, false] {
        let mut shop = Shop::with(folder(&[("2_fee.sql", FEE)]));
        if !is_idle {
            assert_eq!(shop.price(reverted()), Ok(5));
            shop.assert_rejects(folder(&[("4_fee.sql", FEE)]), "`.reapplied(2, 4)`");
        }

        shop.assert_rejects(returned(), "`.reapplied(2, 4)`");
        shop.assert_rejects(
            declaring(returned(), |it| it.renumbered(2, 5)),
            "`.renumbered(2, 4)`",
        );
        assert_eq!(
            shop.price(declaring(returned(), |it| it.reapplied(2, 4))),
            Ok(6)
        );
        assert_eq!(shop.price(returned()), Ok(6));
    }

    let mut shop = Shop::with(program(&[CREATE, FEE, undo]));
    shop.assert_rejects(program(&[CREATE, "", "", FEE]), "`.reapplied(2, 4)`");
}

#[test]
fn scripts_that_are_renumbered_in_their_order_do_not_run_again() {
    let mut shop = Shop::with(folder(&[("2_fee.sql", FEE), ("3_cents.sql", CENTS)]));

    for [fee, cents] in [
        ["12_fee.sql", "13_cents.sql"],
        ["12_fee.sql", "14_cents.sql"],
    ] {
        assert_eq!(shop.price(folder(&[(fee, FEE), (cents, CENTS)])), Ok(600));
    }
}

#[test]
fn a_correction_with_the_name_of_a_withdrawn_script_runs_if_it_harms_no_row() {
    let trigger = |change| {
        format!(
            "DROP TRIGGER IF EXISTS fee; CREATE TRIGGER fee AFTER UPDATE ON prices BEGIN SELECT 1; {change}; END"
        )
    };
    let (wrong, right) = (trigger(CENTS), trigger(FEE));
    let touch = ("4_touch.sql", "UPDATE prices SET amount = amount");

    for byte_order_mark in ["", "\u{feff}"] {
        let saved = format!("{byte_order_mark}{right}");
        let mut shop = Shop::with(folder(&[("2_fee.sql", &wrong)]));
        assert_eq!(shop.price(folder(&[("3_fee.sql", &saved), touch])), Ok(6));
    }

    // The former program must not bring the wrong one back.
    let mut shop = Shop::with(folder(&[("3_fee.sql", &right)]));
    shop.assert_rejects(folder(&[("2_fee.sql", &wrong)]), "the same name");
}

#[test]
fn named_scripts_need_numbers_of_their_own() {
    let reason = |names: [&str; 2]| {
        let migrations = Migrations::from_named(names.map(|name| (name, FEE)));
        migrations.unwrap_err().to_string()
    };

    assert!(
        reason(["1_fee", "fee"])
            .starts_with("\"fee\": the name of a migration must begin with a number")
    );
    assert!(reason(["1_fee", "01_tax"]).contains("have the same number"));
}

#[test]
fn nameless_migrations_may_get_names_after_which_a_reused_number_is_noticed() {
    let named = |later: &[(&str, &str)]| {
        let scripts = [&[("1_prices", CREATE), ("2_cents", CENTS)], later].concat();
        declaring(options(), |_| Migrations::from_named(scripts).unwrap())
    };
    let mut shop = Shop::with_nameless([CREATE, CENTS]);

    assert_eq!(shop.price(named(&[("3_fee", FEE)])), Ok(501));
    shop.assert_rejects(named(&[("3_backfill", CENTS)]), "give it a new number");
}

#[test]
fn a_new_script_may_repeat_the_name_or_the_text_of_one_that_the_program_keeps() {
    let first = ("2_fee.sql", FEE);

    for (later, price) in [
        ([first, ("3_fee.sql", FEE)], 7),
        ([first, ("3_again.sql", FEE)], 7),
        ([first, ("3_fee.sql", CENTS)], 600),
        ([("2_renamed.sql", FEE), ("3_fee.sql", CENTS)], 600),
        ([("3_fee.sql", FEE), ("4_fee.sql", FEE)], 7),
    ] {
        let mut shop = Shop::with(folder(&[first]));
        assert_eq!(shop.price(folder(&later)), Ok(price), "{later:?}");
    }

    let mut shop = Shop::with(program(&[CREATE, FEE]));
    assert_eq!(shop.price(program(&[CREATE, FEE, FEE])), Ok(7));
}

#[test]
fn a_script_that_is_inserted_among_nameless_ones_fails_until_it_moves_to_the_end() {
    let mut shop = Shop::with_nameless([CREATE, CENTS]);

    shop.assert_rejects(program(&[CREATE, FEE, CENTS]), "give it a new number");
    assert_eq!(shop.price(program(&[CREATE, "", CENTS, FEE])), Ok(501));
}

#[test]
fn nameless_migrations_may_become_a_folder_with_reformatted_scripts() {
    let mut shop = Shop::with_nameless([CREATE, CENTS]);
    let reformatted = format!("{CENTS};\n");
    assert_eq!(
        shop.price(folder(&[("2_cents.sql", &reformatted)])),
        Ok(500)
    );
}
