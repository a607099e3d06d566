//! Checks by simulation that the health verdict stays true on links that carry heartbeats, but lose
//! or delay entries.
//!
//! All members look alive on such links, for example with a wrong MTU, although nothing commits.

use std::collections::VecDeque;
use std::time::Duration;

use raft_sim::driven::{LinkFault, Reply};

use super::group::{Group, Layout, Mutation, OUTAGE, Outcome, Requester, SECOND, TICK};
use super::{finds, holds};
use crate::api::{ChangeRequest, NewMember};
use crate::health::HealthState;

const COMMITS: &str = "an available group commits";
const MOVES_ON: &str = "sound voters go on without a leader that loses entries";
const STOP: &str = "writes go on after a permitted stop";
const RECOVERS: &str = "a peak on slow links leaves no backlog";
const CALM: &str = "no alarm without a fault";

/// The size of a large command, in bytes. The clients of the plan send small ones.
const LARGE: usize = 4_000;
/// A link of this many bytes a second carries the small commands, and takes 2 s for a large one.
const SLOW_LINK: LinkFault = LinkFault::Slow(2_000);
const WRONG_MTU: LinkFault = LinkFault::LosesAbove(1_400);

/// Breaks the links of the leader or of any node, in one direction or both, and perhaps crashes a
/// further node. The group must then either commit, or be reported as unavailable.
fn check_headline(group: &mut Group) -> Outcome {
    group.begin()?;
    let faults = [WRONG_MTU, LinkFault::LaneDown, SLOW_LINK];
    let fault = *group.chance().pick(&faults).unwrap();
    let (leader, _) = group.leader().ok_or("bootstrap: no leader")?;
    let any = group.any_node();
    let victim = if group.chance().coin() { leader } else { any };

    break_links_from(group, victim, fault);
    if group.chance().coin() {
        break_links_to(group, victim, fault);
    }
    if group.chance().below(3) == 0 {
        let other = group.any_node();
        group.crash(other);
    }
    write_large(group, 10, TICK)?;

    for _ in 0..2 {
        let mut writes: Vec<Reply> = Vec::new();
        let mut has_committed = false;
        let is_settled = group.wait_for(OUTAGE, TICK, |group| {
            has_committed = writes.iter_mut().any(|write| write.take() == Some(Ok(())));
            writes.extend(group.leader().map(|(id, _)| group.sim.write(id)));
            Ok(has_committed || group.health().0 == HealthState::Unavailable)
        })?;
        if !is_settled {
            let (_, health) = group.health();
            return Err(format!("{COMMITS}: none has, and the status is: {health}"));
        }

        group
            .events
            .push(if has_committed { "service" } else { "outage" });
        group.run_for(4 * SECOND)?;
    }
    Ok(())
}

/// Checks that a leader whose links lose large packets is replaced.
fn check_step_down(group: &mut Group) -> Outcome {
    group.begin()?;
    let (leader, _) = group.leader().ok_or("bootstrap: no leader")?;
    break_links_from(group, leader, WRONG_MTU);
    write_large(group, 1, SECOND)?;

    let has_successor = |group: &mut Group| Ok(group.leader().is_some_and(|(id, _)| id != leader));
    if !group.wait_for(OUTAGE, TICK, has_successor)? {
        return Err(format!("{MOVES_ON}: node {leader} still leads"));
    }

    // Neither its priority nor leader balancing may make the faulty node the leader again at once.
    for _ in 0..10 {
        write_large(group, 1, SECOND)?;
        if !has_successor(group)? || !group.serves()? {
            return Err(format!("{MOVES_ON}: they do not serve"));
        }
    }
    Ok(())
}

/// Checks that a leader whose streams are blocked is replaced. A stream delivers nothing after a
/// lost packet, so the leader learns of the loss only when its connections end. Some followers may
/// no longer reach it at all, because their handshakes need large packets too.
fn check_blocked_stream(group: &mut Group) -> Outcome {
    group.begin()?;
    // Wait until the hosts have balanced their leaders.
    group.run_for(20 * SECOND)?;
    let (leader, _) = group.leader().ok_or("bootstrap: no leader")?;
    let mut followers = group.ids();
    followers.retain(|id| *id != leader);

    break_links_from(group, leader, LinkFault::LaneDown);
    let has_bare_quorum = group.chance().coin();
    if has_bare_quorum {
        for unheard in followers.iter().take(followers.len() / 2) {
            group.cuts.extend([(leader, *unheard), (*unheard, leader)]);
        }
        group.sim.set_cuts(&group.cuts);
        group.events.push("unheard");
    }
    write_large(group, 1, 10 * SECOND)?;

    // One timeout or two resets make the leader step down, unless a lost heartbeat makes a peer
    // seem down just then. So allow several rounds.
    let times_out = group.chance().coin();
    for round in 0..6 {
        for peer in &followers {
            match times_out {
                true => group.sim.time_out_connection(leader, *peer),
                false => group.sim.reset_connection(leader, *peer),
            }
        }
        group.run_for(3 * SECOND)?;

        if group.leader().is_some_and(|(id, _)| id != leader) {
            return match (round, times_out) {
                // With a bare quorum, a few lost heartbeats end a leadership too.
                (0, false) if has_bare_quorum => Ok(()),
                (0, false) => Err(format!("{CALM}: one reset has deposed node {leader}")),
                (0, true) => {
                    group.events.push("first timeout");
                    Ok(())
                }
                (_, _) => {
                    group.events.extend((!times_out).then_some("resets"));
                    Ok(())
                }
            };
        }
    }
    Err(format!("{MOVES_ON}: none of them leads"))
}

/// Checks that `can-stop` does not count on followers behind slow links, which lack only a few,
/// large entries. All followers but a bare quorum get such links.
fn check_stop(group: &mut Group) -> Outcome {
    group.begin()?;
    let (leader, _) = group.leader().ok_or("bootstrap: no leader")?;
    let mut followers = group.ids();
    followers.retain(|id| *id != leader);
    let (quick, slow) = followers.split_at(group.ids().len() / 2);
    for id in slow {
        break_links_to(group, *id, SLOW_LINK);
    }
    // Stop the clients' writes. Otherwise a snapshot would replace the large entries.
    group.sim.silence_clients();
    write_large(group, 12, 4 * TICK)?;

    let (_, health) = group.health();
    if !group.can_stop(quick[0]) {
        group.events.push("not safe");
        return Ok(());
    }
    group.crash(quick[0]);
    match group.serves()? {
        true => Ok(()),
        false => Err(format!("{STOP}: they do not, and the status was: {health}")),
    }
}

/// Checks that an idle group, a burst, a short pause and a slow learner raise no alarm. A large
/// entry on slow links does raise one, but must not cause an election.
fn check_calm(group: &mut Group) -> Outcome {
    group.begin()?;
    group.sim.silence_clients();
    // Wait until the hosts have balanced their leaders.
    group.run_for(20 * SECOND)?;
    let (leader, _) = group.leader().ok_or("bootstrap: no leader")?;
    let term = |group: &Group| Some(group.sim.status(leader)?.1.leadership.term);
    let first_term = term(group);

    stays_calm(group, 4 * SECOND)?;
    write_large(group, 50, Duration::ZERO)?;
    stays_calm(group, 4 * SECOND)?;
    write_large(group, 1, Duration::ZERO)?;
    let paused = group.any_node();
    group.sim.pause(paused, TICK / 2);
    group.run_for(TICK)?;
    stays_calm(group, 4 * SECOND)?;

    let id = group.start_new(false);
    break_links_to(group, id, SLOW_LINK);
    let mut addition = ChangeRequest::default();
    let address = group.sim.address(id);
    addition.add_learners.push(NewMember { id, address });
    group.change(Requester::Operator, leader, addition);
    group.run_for(5 * SECOND)?;
    if !group.serves()? || group.report(leader).is_none_or(|report| report.is_stalled) {
        return Err(format!("{CALM}: a slow learner stalls the group"));
    }

    break_links_from(group, leader, SLOW_LINK);
    drop(group.sim.write_bytes(leader, 6 * LARGE));
    let is_told = |group: &mut Group| Ok(group.health().0 == HealthState::Unavailable);
    let has_stalled = group.wait_for(OUTAGE, TICK, is_told)?;
    group.events.extend(has_stalled.then_some("stall"));
    group.run_for(10 * SECOND)?;

    match term(group) == first_term {
        true => Ok(()),
        false => Err(format!("{CALM}: there was an election")),
    }
}

/// Checks that the group serves soon after a peak: for 8 s, the clients of all nodes send four
/// times as much as the links carry, and each gives up after 2 s.
fn check_peak(group: &mut Group) -> Outcome {
    group.begin()?;
    group.sim.silence_clients();
    for id in group.ids() {
        break_links_from(group, id, LinkFault::Slow(500_000));
    }

    let mut waiting = VecDeque::new();
    for id in group.ids().into_iter().cycle().take(400) {
        waiting.push_back(group.sim.write_bytes(id, 40_000));
        if waiting.len() > 100 {
            waiting.pop_front();
        }
        group.run_for(TICK / 5)?;
    }
    drop(waiting);

    match group.serves()? {
        true => Ok(()),
        false => Err(format!("{RECOVERS}: the status is: {}", group.health().1)),
    }
}

/// Checks that retries do not pile up. A client of a follower retries whenever it has no answer, on
/// a link that takes 2 s for each command.
fn check_repetitions(group: &mut Group) -> Outcome {
    group.begin()?;
    group.sim.silence_clients();
    // Wait until the hosts have balanced their leaders.
    group.run_for(20 * SECOND)?;
    let (leader, _) = group.leader().ok_or("bootstrap: no leader")?;
    let follower = group.ids().into_iter().find(|id| *id != leader);
    let follower = follower.ok_or("bootstrap: no follower")?;
    group.sim.break_link(follower, leader, SLOW_LINK);

    let before = group.sim.commands_written();
    for _ in 0..20 {
        let _caller = group.sim.write_bytes(follower, LARGE);
        group.run_for(7 * SECOND / 10)?;
    }
    // Let the link drain, allowing for duplicates by the network, which take 2 s each too. If all
    // 20 commands were queued, they would need another 26 s.
    group.run_for(14 * SECOND)?;

    let drained = group.sim.commands_written();
    group.run_for(30 * SECOND)?;
    match group.sim.commands_written() - drained {
        0 if drained > before => Ok(()),
        late => Err(format!(
            "{RECOVERS}: {late} commands were still on their way"
        )),
    }
}

fn stays_calm(group: &mut Group, time: Duration) -> Outcome {
    let has_alarm = |group: &mut Group| {
        let (state, text) = group.health();
        Ok(state == HealthState::Unavailable || text.contains("entries behind"))
    };
    match group.wait_for(time, TICK, has_alarm)? {
        true => Err(format!("{CALM}: the status is: {}", group.health().1)),
        false => Ok(()),
    }
}

fn write_large(group: &mut Group, count: usize, pause: Duration) -> Outcome {
    for _ in 0..count {
        if let Some((leader, _)) = group.leader() {
            drop(group.sim.write_bytes(leader, LARGE));
        }
        group.run_for(pause)?;
    }
    Ok(())
}

fn break_links_from(group: &mut Group, id: u64, fault: LinkFault) {
    group.note(&format!("the links from node {id}: {fault:?}"));
    for other in group.ids() {
        group.sim.break_link(id, other, fault);
    }
}

fn break_links_to(group: &mut Group, id: u64, fault: LinkFault) {
    group.note(&format!("the links to node {id}: {fault:?}"));
    for other in group.ids() {
        group.sim.break_link(other, id, fault);
    }
}

#[test]
fn a_group_that_counts_as_available_commits() {
    holds(Layout::Lone, check_headline, 8, &["service", "outage"]);
}

#[test]
fn hosts_that_count_as_available_commit() {
    holds(Layout::Hosts, check_headline, 8, &["service", "outage"]);
}

#[test]
fn a_leader_that_loses_large_messages_makes_way() {
    holds(Layout::Lone, check_step_down, 4, &[]);
    holds(Layout::Hosts, check_step_down, 4, &[]);
}

#[test]
fn a_leader_whose_connections_keep_timing_out_makes_way() {
    let events = ["unheard", "first timeout", "resets"];
    holds(Layout::Lone, check_blocked_stream, 8, &events);
    holds(Layout::Hosts, check_blocked_stream, 8, &events);
}

#[test]
fn a_member_on_a_slow_link_does_not_count_for_a_stop() {
    holds(Layout::Lone, check_stop, 4, &["not safe"]);
    holds(Layout::Hosts, check_stop, 4, &["not safe"]);
}

#[test]
fn a_sound_group_raises_no_alarm_and_a_slow_link_causes_no_election() {
    holds(Layout::Lone, check_calm, 4, &["stall"]);
    holds(Layout::Hosts, check_calm, 4, &["stall"]);
}

#[test]
fn writes_are_served_soon_after_a_peak_on_slow_links() {
    holds(Layout::Lone, check_peak, 2, &[]);
    holds(Layout::Hosts, check_peak, 2, &[]);
}

#[test]
fn commands_without_an_answer_do_not_pile_up_on_a_slow_link() {
    holds(Layout::Lone, check_repetitions, 2, &[]);
    holds(Layout::Hosts, check_repetitions, 2, &[]);
}

#[test]
fn a_verdict_that_takes_contact_for_progress_is_found() {
    finds(
        Layout::Lone,
        check_headline,
        Mutation::LagIgnored,
        COMMITS,
        0,
    );
    finds(Layout::Lone, check_stop, Mutation::LagIgnored, STOP, 0);
}
