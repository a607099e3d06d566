//! Edits of `apply`.

use rust_decimal::Decimal;

use super::edit::Edit;
use super::rollout::Outcome;
use super::shop::{Command, Details, Pricing, Response, Shop};

type With<P> = Shop<Command, Response, Details, P>;

pub(super) fn edits() -> Vec<Edit> {
    vec![refactor(), add_panic(), change_result()]
}

fn refactor() -> Edit {
    struct Summed;

    impl Pricing for Summed {
        fn total(price: Decimal, quantity: u32) -> Decimal {
            (0..quantity).map(|_| price).sum()
        }
    }

    Edit::new::<With<Summed>>("rewrite `apply` with the same results", Outcome::Works)
}

fn add_panic() -> Edit {
    struct Limited;

    impl Pricing for Limited {
        fn total(price: Decimal, quantity: u32) -> Decimal {
            assert!(quantity <= 3, "too many items");
            price * Decimal::from(quantity)
        }
    }

    Edit::new::<With<Limited>>(
        "let `apply` panic",
        Outcome::Stops(["Command::Place in entry", "too many items"]),
    )
}

fn change_result() -> Edit {
    struct WithFee;

    impl Pricing for WithFee {
        fn total(price: Decimal, quantity: u32) -> Decimal {
            price * Decimal::from(quantity) + Decimal::ONE
        }
    }

    Edit::new::<With<WithFee>>(
        "change the result of an existing command",
        Outcome::Reported,
    )
}
