//! Explains a failed property. A bare assertion does not tell a backend's author what to fix, so
//! the failure also quotes the contract's sentences that the property tests, and names the usual
//! cause.
//!
//! The text files of this folder consist of paragraphs. Each line has a key:
//!
//! | key | value |
//! |---|---|
//! | the name of a trait or method | a sentence of its documentation |
//! | `property` | a property that tests the paragraph's sentences |
//! | `symptom` | words of an error that tell the cause, whichever property has met that error |
//! | `cause` | the mistake that usually makes those properties fail |
//! | `engine` | the topic that replaces the paragraph if the store is built on a `KeyValueEngine`; by default `values` |
//! | `topic` | the name of a paragraph in `engines.txt` |
//! | `exempt` | the reason why the sentences have no property |
//!
//! `tests/it/contract.rs` compares them with the traits, the macros and the broken backends.

pub(crate) mod engine;
pub(crate) mod opening;
mod screen;

use std::panic;

use raft_core::internal::sim::scratch_parent;

use crate::environment::{is_unsuitable, lack_of_room};

const CONTRACTS: [&str; 3] = [
    include_str!("engines.txt"),
    include_str!("stores.txt"),
    include_str!("transports.txt"),
];

/// Runs the property of this name. If it panics, panics again with the explanation.
#[doc(hidden)]
#[track_caller]
#[expect(clippy::panic, reason = "a property that fails panics")]
pub fn explained<T>(name: &str, property: &mut dyn FnMut() -> T) -> T {
    let (outcome, is_engine) = engine::watch(|| screen::catch(property));
    let openings = opening::take();
    let failure = match outcome {
        Ok(outcome) => return outcome,
        Err(failure) if is_unsuitable(failure.as_ref()) => panic::resume_unwind(failure),
        Err(failure) => failure,
    };

    let message = failure.downcast_ref::<String>().map_or("", String::as_str);
    let of_property = explanation(name, message, is_engine);
    let Some(explanation) = openings.explain(name, of_property) else {
        panic::resume_unwind(failure)
    };
    match lack_of_room(&scratch_parent()) {
        Some(advice) => panic!("{advice}\nIf it fails there too: {explanation}"),
        None => panic!("{explanation}"),
    }
}

fn explanation(name: &str, message: &str, is_engine: bool) -> Option<String> {
    let lines: Vec<&str> = CONTRACTS.into_iter().flat_map(str::lines).collect();
    let paragraphs = || lines.split(|line| line.is_empty());
    let is_shown = |line: &&str| {
        line.strip_prefix("symptom: ")
            .is_some_and(|words| message.contains(words))
    };
    let with_line =
        |line: String| paragraphs().find(|paragraph| paragraph.contains(&line.as_str()));

    let mut paragraph = paragraphs()
        .find(|paragraph| paragraph.iter().any(is_shown))
        .or_else(|| with_line(format!("property: {name}")))?;
    if is_engine && !paragraph.first()?.starts_with("KeyValueEngine") {
        let topic = paragraph
            .iter()
            .find_map(|line| line.strip_prefix("engine: "));
        paragraph = with_line(format!("topic: {}", topic.unwrap_or("values")))?;
    }

    let mut text = vec![format!(
        "`{name}` has failed, as shown above. The contract says:"
    )];
    for line in paragraph {
        if let Some(cause) = line.strip_prefix("cause: ") {
            text.push(format!("Usual cause: {cause}"));
        } else if line.starts_with(char::is_uppercase) {
            text.push(format!("  {line}"));
        }
    }
    Some(text.join("\n"))
}
