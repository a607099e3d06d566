//! The state machine of a range, with commands that arrive late.

use super::store::range::{Command, Key, Range, Response, Stage};

fn put(range: &mut Range, key: Key) -> Response {
    let value = "new".into();
    range.apply(Command::Put { key, value })
}

fn plan(at: Key) -> Command {
    let voters = Vec::new();
    Command::Plan { at, voters }
}

/// The parent's commands for one split.
fn split(at: Key) -> [Command; 4] {
    use Command::{Drop, Freeze, HandOver};
    [plan(at), Freeze { at }, HandOver { at }, Drop { at }]
}

fn active() -> Range {
    let mut range = Range::new(10);
    range.apply(Command::Activate { last: 99 });
    range
}

#[test]
fn a_write_that_is_applied_after_the_freeze_or_before_the_activation_is_rejected() {
    let mut parent = active();
    parent.apply(plan(50));
    assert_eq!(put(&mut parent, 50), Response::Done);
    parent.apply(Command::Freeze { at: 50 });
    assert_eq!(put(&mut parent, 49), Response::Done);
    assert_eq!(put(&mut parent, 51), Response::NotServed);
    assert_eq!(put(&mut Range::new(50), 51), Response::NotServed);
    assert!(parent.values.keys().eq(&[49, 50]));
}

#[test]
fn a_split_is_changed_only_by_its_own_next_step() {
    let mut range = active();
    let steps = split(50);
    for (done, stage) in [Stage::Planned, Stage::Frozen, Stage::HandedOver]
        .iter()
        .enumerate()
    {
        range.apply(steps[done].clone());
        let mut others = steps.to_vec();
        others.remove(done + 1);
        for command in others.into_iter().chain(split(30)) {
            range.apply(command);
            let split = range.split.as_ref().unwrap();
            assert_eq!((split.at, split.last, split.stage), (50, 99, *stage));
        }
    }
}

#[test]
fn a_split_outside_the_range_or_at_its_first_key_does_not_begin() {
    let mut range = active();
    for at in [0, 10, 100] {
        range.apply(plan(at));
        assert!(range.split.is_none(), "{at}");
    }
}

#[test]
fn an_active_range_ignores_imports_and_activations() {
    let mut range = active();
    put(&mut range, 20);
    for command in split(50) {
        range.apply(command);
    }
    let values = vec![(20, "old".into())];
    range.apply(Command::Import { values });
    range.apply(Command::Activate { last: 99 });
    assert_eq!((range.keys(), &*range.values[&20]), (Some(10..=49), "new"));
}
