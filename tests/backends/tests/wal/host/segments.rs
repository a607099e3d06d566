//! Old segments are released, whatever the groups in them do.

use raft_core::id::GroupId;
use raft_core::store::{HostStore, SpaceUse};
use raft_test_support::sampled;

use super::model::{BUSY, Model};
use crate::used::{SMALL, frames, segments};

#[test]
fn a_group_that_is_erased_and_created_again_survives_being_copied() {
    let mut model = Model::new(SMALL);
    model.append(1, 1, 9, 100);
    model.snapshot(1, 100);
    model.churn(10);
    model.erase(1);
    model.put(1, "again");
    model.append(1, 2, 3, 100);
    model.verify();
    let newest = *model.segments().last().expect("a segment");
    model.churn(80);
    assert!(model.segments()[0] > newest, "{:?}", model.segments());
    model.verify();
}

/// The log has several segments of its own, so at times its beginning is in a later segment than
/// its end.
#[test]
fn a_long_idle_log_is_copied_in_parts_and_is_whole_after_each() {
    let mut model = Model::new(SMALL);
    for _ in 0..10 {
        model.append(1, 1, 3, 8 << 10);
        model.commit();
    }
    let newest = *model.segments().last().expect("a segment");
    for _ in 0..40 {
        if model.segments()[0] > newest {
            return;
        }
        model.churn(9);
        model.verify();
    }
    panic!("the log was not copied: {:?}", model.segments());
}

#[test]
fn a_commit_copies_at_most_about_one_mebibyte() {
    let mut model = Model::new(4 << 20);
    model.append(1, 1, 30, 100 << 10);
    let mut largest = 0;
    while model.segments()[0] == 1 {
        model.purge(BUSY, 0);
        model.append(BUSY, 1, 1, 1 << 20);
        model.commit();
        assert!(model.segments().len() < 12);
    }
    for path in segments(model.path()) {
        let (bytes, mut start) = (std::fs::read(path).expect("read"), 0);
        for frame in frames(&bytes)
            .into_iter()
            .filter(|it| bytes[it.start + 24] != 0)
        {
            largest = largest.max(frame.end - std::mem::replace(&mut start, frame.end));
        }
    }
    assert!((3 << 19..9 << 18).contains(&largest), "{largest}");
    model.verify();
}

#[test]
fn a_commit_copies_few_small_frames_unless_the_log_is_above_its_limit() {
    let commits_until_released = |log_bytes_max| {
        let mut model = Model::new(SMALL);
        (1..=200).for_each(|group| model.append(group, 1, 1, 1));
        model.commit();
        let (newest, mut commits) = (*model.segments().last().expect("a segment"), 0);
        while model.segments()[0] <= newest {
            model.churn(1);
            model.store().oldest_groups(log_bytes_max);
            commits += 1;
            assert!(commits < 400);
        }
        model.verify();
        commits
    };
    let (paced, urgent) = (commits_until_released(u64::MAX), commits_until_released(1));
    assert!(paced > 130 && urgent < 50, "{paced}, {urgent}");
}

#[test]
fn a_long_log_of_small_frames_is_copied_at_once_above_the_limit() {
    let mut model = Model::new(4 << 20);
    for _ in 0..640 {
        model.append(1, 1, 1, 100);
        model.commit();
    }
    let mut commits = 0;
    while model.segments()[0] == 1 {
        model.purge(BUSY, 0);
        model.append(BUSY, 1, 1, 512 << 10);
        model.commit();
        model.store().oldest_groups(1);
        commits += usize::from(model.segments().len() > 1);
        assert!(commits < 7, "{:?}", model.segments());
    }
    model.verify();
}

#[test]
fn the_groups_with_the_oldest_entries_are_named_above_the_limit() {
    let mut model = Model::new(SMALL);
    model.vote(9, "only a vote");
    for group in 1..=8 {
        model.append(group, 1, 1, 50 << 10);
        model.commit();
    }
    let mut oldest = |limit| model.store().oldest_groups(limit);
    assert_eq!(oldest(1 << 20), []);
    assert_eq!(oldest(330 << 10), [1, 2].map(GroupId::new));
    // The host takes snapshots, and keeps some entries. The rest is copied, though little of the
    // log is waste.
    model.snapshot(1, 10);
    model.purge(1, 0);
    for _ in 0..3 {
        model.churn(1);
        model.store().oldest_groups(330 << 10);
    }
    model.churn(3);
    assert!(model.segments()[0] > 2, "{:?}", model.segments());
    model.verify();
}

#[test]
fn states_that_exceed_a_segment_are_restated_in_turn() {
    let mut model = Model::new(SMALL);
    for group in 0..300 {
        model.vote(group, &"v".repeat(200));
    }
    model.commit();
    for _ in 0..8 {
        model.churn(30);
        model.close();
    }
    let numbers = model.segments();
    assert!(numbers[0] > 10 && numbers.len() < 25, "{numbers:?}");
    model.verify();
}

#[test]
fn released_segments_that_a_crash_brought_back_change_nothing() {
    let mut model = Model::new(SMALL);
    model.append(1, 1, 3, 100);
    model.churn(30);
    let read = |path: std::path::PathBuf| (std::fs::read(&path).expect("read"), path);
    let mut old: Vec<_> = segments(model.path()).into_iter().map(read).collect();
    model.erase(1);
    model.churn(30);
    model.close();
    old.retain(|(_, path)| !path.exists());
    assert!(old.len() > 2);
    for skipped in 0..old.len() {
        for (at, (bytes, path)) in old.iter().enumerate() {
            let bytes = if at == skipped { &bytes[9..] } else { bytes };
            std::fs::write(path, bytes).expect("write");
        }
        model.verify();
        model.close();
    }
}

#[test]
fn random_calls_of_many_groups_agree_with_a_model() {
    for seed in 1..=sampled(2_u64, 100) {
        let mut random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut below = |end: usize| {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            usize::try_from(random >> 40).expect("small") % end
        };
        let mut model = Model::new([SMALL / 2, 0][below(2)]);

        for step in 1..=1_200 {
            // Most groups are idle for long.
            let among = 1 + below(12);
            let group = below(among) as u64;
            let found = model.groups.get(&group).cloned().unwrap_or_default();
            match below(40) {
                0..=11 => model.append(group, step, 1 + below(4), below(3_000)),
                12..=15 => model.vote(group, &format!("vote {step}")),
                16..=19 => model.purge(group, below(4)),
                20..=21 if found.snapshots.is_empty() => model.truncate(group, below(6)),
                22..=24 if !found.entries.is_empty() => {
                    model.snapshot(group, [9, 900, 70_000][below(3)]);
                }
                25 => model.erase(group),
                26 => model.put(group, &format!("record {step}")),
                27 => {
                    model.store().oldest_groups(SMALL);
                    model.store().reclaim(full_disk()).expect("reclaim");
                }
                28 if below(4) == 0 => model.verify(),
                _ => model.commit(),
            }
        }

        model.verify();
        assert!(model.segments()[0] > 10, "{:?}", model.segments());
    }
}

#[test]
fn a_reader_is_not_disturbed_while_its_entries_are_copied() {
    let mut model = Model::new(SMALL / 4);
    model.append(1, 1, 20, 100);
    model.commit();
    let log = model.store().open(GroupId::new(1)).expect("open").log;
    let (range, entries) = (
        log.bounds().expect("bounds").range(),
        model.groups[&1].entries.clone(),
    );
    let mut reader = log.reader().expect("a reader");
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| model.churn(200));
        while !writer.is_finished() {
            assert!(reader.read(range.clone(), usize::MAX).expect("read") == entries);
            std::thread::yield_now();
        }
    });
}

fn full_disk() -> SpaceUse {
    let mut space = SpaceUse::default();
    space.is_disk_full = true;
    space
}

/// Returns the number of steps.
fn reclaim(model: &mut Model, space: SpaceUse) -> usize {
    let mut steps = 0;
    while model.store().reclaim(space).expect("reclaim") {
        steps += 1;
        assert!(steps < 100);
    }
    steps
}

#[test]
fn idle_groups_are_copied_without_a_write_only_if_space_is_short_and_can_be_gained() {
    let mut limited = SpaceUse::default();
    limited.log_bytes_max = 2 * SMALL;
    for space in [full_disk(), limited] {
        let mut model = Model::new(SMALL);
        for group in 1..=12 {
            model.append(group, 1, 3, 100);
            model.snapshot(group, 10);
            model.append(BUSY, 1, 1, 100 << 10);
            model.commit();
        }
        assert_eq!(reclaim(&mut model, space), 0);
        model.purge(BUSY, 0);
        model.verify();
        assert_eq!(reclaim(&mut model, SpaceUse::default()), 0);
        assert!(model.segments().len() >= 12);
        reclaim(&mut model, space);
        reclaim(&mut model, space);
        assert!(model.segments().len() <= 3, "{:?}", model.segments());
        model.verify();
        assert_eq!(reclaim(&mut model, space), 0);
    }
}
