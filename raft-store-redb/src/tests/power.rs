//! The power fails at every operation, or a sync fails once.

use super::*;

fn created() -> Medium {
    let medium = Medium::new();
    create(&medium).unwrap();
    medium
}

/// Runs the script until it ends or fails. Returns the acknowledged state, and the state after the
/// next step.
fn run(store: &mut Stores, steps: &[Step]) -> (StoreContents, Option<StoreContents>) {
    let mut state = StoreContents::of(store).unwrap();
    for step in steps {
        let next = step.apply(&state);
        if step.run(store).is_err() {
            return (state, Some(next));
        }
        state = next;
    }
    (state, None)
}

#[test]
fn a_new_database_is_whole_once_its_creation_returns() {
    let medium = created();
    for seed in 0..8 {
        let cut = medium.power_cut(seed);
        let store = open(&cut, &directory()).unwrap();
        assert_eq!(StoreContents::of(&store).unwrap(), StoreContents::default());
    }
}

#[test]
fn a_power_cut_during_creation_is_an_error_and_never_a_success() {
    let operations = created().operations();
    for at in 0..operations {
        let medium = Medium::new();
        medium.power_off_at(at);
        assert!(create(&medium).is_err());
    }
}

#[test]
fn a_power_cut_at_any_operation_loses_nothing_that_was_acknowledged() {
    let mut script = Step::script();
    // Adjacent pages share a write. These steps reuse freed pages, which lie apart.
    for term in 4..6 {
        script.extend([
            Step::Vote(term),
            Step::Purge { count: 30 },
            Step::Append { term, count: 40 },
        ]);
    }

    let whole = created();
    let (begun, ended) = {
        let watermark = directory();
        let mut store = open(&whole, &watermark).unwrap();
        let begun = whole.operations();
        run(&mut store, &script);
        (begun, whole.operations())
    };
    assert!(ended - begun > 80, "{begun} to {ended}");

    let mut unfinished_found = 0;
    for at in begun..ended {
        let (medium, watermark) = (created(), directory());
        medium.power_off_at(at);
        let mut store = open(&medium, &watermark).unwrap();
        let (acknowledged, unfinished) = run(&mut store, &script);
        drop(store);

        for seed in 0..3 {
            let cut = medium.power_cut(at as u64 * 100 + seed);
            let copy = copied(&watermark);
            let mut store = open(&cut, &copy).unwrap();
            let found = StoreContents::of(&store).unwrap();
            if Some(&found) == unfinished.as_ref() {
                unfinished_found += 1;
            } else {
                assert_eq!(found, acknowledged, "operation {at}, seed {seed}");
            }

            // The store continues from there, and keeps further commits too.
            let more = [Step::Vote(9), Step::Append { term: 9, count: 2 }];
            let (expected, none) = run(&mut store, &more);
            assert_eq!((StoreContents::of(&store).unwrap(), none), (expected, None));
        }
    }

    assert!(unfinished_found > 0, "no unfinished commit was ever found");
}

#[test]
fn a_power_cut_while_opening_after_a_power_cut_loses_nothing() {
    let script = Step::script();
    let (medium, watermark) = (created(), directory());
    let mut store = open(&medium, &watermark).unwrap();
    let begun = medium.operations();
    let (expected, _) = run(&mut store, &script);
    // The process is killed: its writes are in the file, but it never closed the database.
    let killed = medium.power_cut(0);
    drop(store);
    let operations = {
        drop(open_copy(&killed, &watermark));
        killed.operations()
    };
    assert!(begun > 0 && operations > 3, "{operations}");
    for at in 0..operations {
        let again = Medium::holding(killed.files());
        again.power_off_at(at);
        drop(open(&again, &copied(&watermark)));
        for seed in 0..3 {
            let cut = again.power_cut(seed);
            let store = open_copy(&cut, &watermark);
            assert_eq!(
                StoreContents::of(&store).unwrap(),
                expected,
                "operation {at}"
            );
        }
    }
}

#[test]
fn a_failed_sync_ends_the_use_of_the_store() {
    let (medium, watermark) = (created(), directory());
    let mut store = open(&medium, &watermark).unwrap();
    let (before, _) = run(&mut store, &[Step::Vote(1)]);
    medium.fail_next_sync();
    let step = Step::Append { term: 1, count: 4 };
    assert!(matches!(step.run(&mut store), Err(StoreError::Io { .. })));
    // From now on the device would report success again.
    for step in [step, Step::Vote(2)] {
        assert!(matches!(step.run(&mut store), Err(StoreError::Io { .. })));
    }
    drop(store);
    let cut = medium.power_cut(1);
    let found = StoreContents::of(&open(&cut, &watermark).unwrap()).unwrap();
    assert_eq!(found, before);
}

#[test]
fn a_device_that_lied_about_a_sync_is_found_out() {
    let (medium, watermark) = (created(), directory());
    let mut store = open(&medium, &watermark).unwrap();
    run(&mut store, &Step::script()[..3]);
    let old = Medium::holding(medium.files());
    run(&mut store, &Step::script()[3..5]);
    drop(store);
    let opened = open(&old, &watermark).err().unwrap();
    assert!(opened.is_damage(), "{opened}");
    assert!(
        opened.to_string().contains("commit 5 was made durable"),
        "{opened}"
    );
}

/// The control experiment: on a medium that breaks its promise, the same losses of power do lose
/// commits. The store notices every loss, and never opens with less than it had acknowledged.
#[test]
fn commits_lost_by_syncs_that_lie_are_noticed() {
    let (mut noticed, mut kept) = (0, 0);
    for seed in 0..60_u64 {
        let (medium, watermark) = (created(), directory());
        let mut store = open(&medium, &watermark).unwrap();
        medium.lie();
        let steps = usize::try_from(1 + seed % 11).unwrap();
        let (acknowledged, _) = run(&mut store, &Step::script()[..steps]);
        let cut = medium.power_cut(seed);
        drop(store);
        match open(&cut, &watermark) {
            Ok(store) => {
                assert_eq!(
                    StoreContents::of(&store).unwrap(),
                    acknowledged,
                    "seed {seed}"
                );
                kept += 1;
            }
            Err(error) => {
                assert!(error.is_damage(), "seed {seed}: {error}");
                noticed += 1;
            }
        }
    }
    assert!(noticed > 20 && kept > 5, "{noticed} noticed, {kept} kept");
}

/// Opens the store with a copy of the watermark, so that another loss of power can be tried on the
/// same one.
fn open_copy(medium: &Medium, watermark: &TempDir) -> Stores {
    open(medium, &copied(watermark)).unwrap()
}

fn copied(watermark: &TempDir) -> TempDir {
    let copy = directory();
    let (from, to) = (watermark.path().join("floor"), copy.path().join("floor"));
    std::fs::copy(from, to).unwrap();
    copy
}
