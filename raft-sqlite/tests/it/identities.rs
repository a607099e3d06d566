//! Scripts whose number, name or text changes after a database has applied them.

use raft_sqlite::Options;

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
fn a_script_that_is_inserted_into_a_list_fails_until_it_moves_to_the_end() {
    let mut shop = Shop::with(program(&[CREATE, CENTS]));

    shop.assert_rejects(program(&[CREATE, FEE, CENTS]), "to the end");
    assert_eq!(shop.price(program(&[CREATE, "", CENTS, FEE])), Ok(501));
}

#[test]
fn a_list_may_become_a_folder_with_reformatted_scripts() {
    let mut shop = Shop::with(program(&[CREATE, CENTS]));
    let reformatted = format!("{CENTS};\n");
    assert_eq!(
        shop.price(folder(&[("2_cents.sql", &reformatted)])),
        Ok(500)
    );
}
