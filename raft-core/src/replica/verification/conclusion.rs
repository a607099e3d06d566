//! Decides from a comparison of digests which members are *healed*, that is, get their state
//! replaced, and whose state they get.

use std::collections::BTreeMap;

use super::compare::{Answers, compare, findings};
use super::digest::Digest;
use super::message::Answer;
use crate::entry::build_id::BuildId;
use crate::entry::{Conclusion, Findings};
use crate::id::{LogIndex, NodeId};
use crate::membership::Membership;
use crate::replica::api::verification::{Agreement, Verification};

/// The answers that a leader has collected in one round.
#[derive(Debug, Default)]
pub(super) struct Heard {
    pub(super) answers: Answers,
    /// The build of each member whose answer format includes one. `None` if the member does not
    /// know its own.
    pub(super) builds: BTreeMap<NodeId, Option<BuildId>>,
    /// The members that cannot save a copy of their state, which must precede a healing.
    pub(super) unhealable: Vec<NodeId>,
    /// Whether a healed member has had a different digest than its leader, with no command in between.
    pub(super) has_faulty_digest: bool,
}

impl Heard {
    /// The result of the round at the entry `at`, and the findings that replace `former`.
    /// `is_asked` says that a caller or `verify_interval` has requested the round.
    pub(super) fn conclude(
        &self,
        at: LogIndex,
        (leader, membership): (NodeId, &Membership),
        former: Findings,
        is_asked: bool,
    ) -> (Verification, Findings) {
        let build = self.common_build();
        let mut conclusion = self.carried_over(former.conclusion);
        conclusion.build = conclusion.build.or(build);
        conclusion.has_faulty_digest |= self.has_faulty_digest && build.is_some();

        let trusts_digests = !conclusion.has_faulty_digest;
        let decides = trusts_digests && (is_asked || build.is_some());
        let mut verification = compare(at, membership, &self.answers, decides);
        if !is_asked {
            self.spare_unhealable(&mut verification);
        }
        let mut findings = findings(&verification, &self.answers, &former.suspects);
        if !trusts_digests {
            findings
                .suspects
                .retain(|suspect| self.is_corrupt(suspect.node));
        }
        keep_voters_in_service(&mut findings, membership);

        let mut members = verification.members.iter();
        conclusion.is_complete = verification.is_unanimous()
            || (build.is_some() && members.all(|member| member.agreement != Agreement::Unknown));

        if trusts_digests
            && build.is_some()
            && let Some(reference) = self.reference(&verification, &findings, leader, membership)
        {
            conclusion.to_heal = self.members_with(|digest| digest.contradicts(reference));
            if !conclusion.to_heal.is_empty() {
                conclusion.reference = self.members_with(|digest| digest == reference);
            }
        }

        let is_read_by_all = self.answers.keys().all(|id| self.builds.contains_key(id));
        findings.conclusion = (is_read_by_all || conclusion.has_report()).then_some(conclusion);
        (verification, findings)
    }

    /// Marks outvoted members that cannot be healed as disputed, so that they keep serving. Only a
    /// healing tells a faulty digest from a wrong state, so such a member could otherwise be out of
    /// service permanently although it is correct.
    fn spare_unhealable(&self, verification: &mut Verification) {
        for member in &mut verification.members {
            let is_outvoted = member.agreement == Agreement::Diverged && member.digest.is_some();
            if is_outvoted && self.unhealable.contains(&member.id) {
                member.agreement = Agreement::Disputed;
            }
        }
    }

    /// The build that all answering members run. `None` if their builds differ or one is unknown. A
    /// member without a digest need not know its own.
    fn common_build(&self) -> Option<BuildId> {
        let mut common = None;
        for (member, (_, answer)) in &self.answers {
            match (*self.builds.get(member)?, answer) {
                (Some(build), _) if *common.get_or_insert(build) == build => {}
                (None, Answer::Missing(_)) => {}
                (Some(_), _) | (None, Answer::Digest(_) | Answer::Corrupt(_)) => return None,
            }
        }
        common
    }

    /// The healings and the faulty digest that earlier rounds have reported, unless a member's
    /// build has changed since.
    fn carried_over(&self, former: Option<Conclusion>) -> Conclusion {
        let is_current = |former: &Conclusion| {
            let mut builds = self.builds.values().flatten();
            former.has_report() && builds.all(|build| Some(*build) == former.build)
        };

        let former = former.filter(is_current).unwrap_or_default();
        Conclusion {
            build: former.build,
            healed: former.healed,
            has_faulty_digest: former.has_faulty_digest,
            ..Conclusion::default()
        }
    }

    /// The digest that counts as correct: the majority's, or else the leader's. The leader's counts
    /// only if it has not diverged and every voter has given a digest, because a missing one might
    /// still complete a majority.
    fn reference(
        &self,
        verification: &Verification,
        findings: &Findings,
        leader: NodeId,
        membership: &Membership,
    ) -> Option<Digest> {
        let mut members = verification.members.iter();
        if let Some(member) = members.find(|member| member.agreement == Agreement::Agrees) {
            return self.digest_of(member.id);
        }

        let mut voters = membership
            .members()
            .keys()
            .filter(|id| membership.is_voter(**id));
        let has_heard_all = voters.all(|id| self.digest_of(*id).is_some());
        let mut suspects = findings.suspects.iter();
        let has_diverged = suspects.any(|suspect| suspect.node == leader && suspect.has_diverged);
        self.digest_of(leader)
            .filter(|_| has_heard_all && !has_diverged)
    }

    fn members_with(&self, is_wanted: impl Fn(Digest) -> bool) -> Vec<NodeId> {
        let members = self.answers.keys().copied();
        members
            .filter(|id| self.digest_of(*id).is_some_and(&is_wanted))
            .collect()
    }

    fn digest_of(&self, member: NodeId) -> Option<Digest> {
        match self.answers.get(&member)? {
            (_, Answer::Digest(digest)) => Some(*digest),
            (_, Answer::Corrupt(_) | Answer::Missing(_)) => None,
        }
    }

    fn is_corrupt(&self, member: NodeId) -> bool {
        matches!(self.answers.get(&member), Some((_, Answer::Corrupt(_))))
    }
}

/// If every voter has diverged, the majority that outvoted them has been removed. No better state
/// is left, so they keep serving.
fn keep_voters_in_service(findings: &mut Findings, membership: &Membership) {
    let has_diverged = |id: &NodeId| {
        let mut suspects = findings.suspects.iter();
        suspects.any(|suspect| suspect.node == *id && suspect.has_diverged)
    };

    if membership.voters().iter().all(has_diverged) {
        for suspect in &mut findings.suspects {
            suspect.has_diverged = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Incarnation;

    /// A letter is a digest, of a different build if it is a capital. `-` is silence.
    fn heard(states: &str) -> Heard {
        let mut heard = Heard::default();
        for (id, state) in (1..).zip(states.chars()).filter(|(_, state)| *state != '-') {
            let digest = Digest {
                command_version: 0,
                version: 0,
                sum: state.to_ascii_lowercase().into(),
            };
            let answer = (Incarnation::new(7), Answer::Digest(digest));
            heard.answers.insert(NodeId::new(id), answer);
            let build = BuildId::of(&[state.is_uppercase().into()]);
            heard.builds.insert(NodeId::new(id), Some(build));
        }
        heard
    }

    /// Node 1 leads, and nobody has asked.
    fn concluded(heard: &Heard, former: Findings) -> Findings {
        let membership = Membership::of_voters([(1, "a"), (2, "b"), (3, "c")]).unwrap();
        let group = (NodeId::new(1), &membership);
        heard.conclude(LogIndex::new(9), group, former, false).1
    }

    fn to_heal(findings: &Findings) -> Vec<u64> {
        let members = findings
            .conclusion
            .iter()
            .flat_map(|conclusion| &conclusion.to_heal);
        members.map(|member| member.get()).collect()
    }

    #[test]
    fn the_reference_is_the_majority_or_else_the_leader_of_one_build() {
        for (states, expected) in [
            ("aaa", &[][..]),
            ("aab", &[3]),
            ("baa", &[1]),
            ("abc", &[2, 3]),
            ("ab-", &[]),
            ("aAb", &[]),
            ("abC", &[]),
        ] {
            let findings = concluded(&heard(states), Findings::default());
            assert_eq!(to_heal(&findings), expected, "{states}");
        }
    }

    #[test]
    fn voters_that_have_all_diverged_from_former_members_serve_and_are_healed() {
        let mut former = concluded(&heard("abc"), Findings::default());
        for suspect in &mut former.suspects {
            suspect.has_diverged = true;
        }

        let findings = concluded(&heard("abc"), former);
        let mut suspects = findings.suspects.iter();
        assert!(suspects.all(|suspect| !suspect.has_diverged));
        assert_eq!(to_heal(&findings), [2, 3]);
    }

    #[test]
    fn a_rollout_takes_no_member_out_of_service_and_is_compared_again() {
        let findings = concluded(&heard("aaB"), Findings::default());

        assert!(
            findings
                .suspects
                .iter()
                .all(|suspect| !suspect.has_diverged)
        );
        assert!(!findings.is_complete());
    }

    #[test]
    fn a_member_that_can_never_be_healed_keeps_serving() {
        let mut heard = heard("aab");
        let has_diverged =
            |heard: &Heard| concluded(heard, Findings::default()).suspects[0].has_diverged;
        assert!(has_diverged(&heard));

        heard.unhealable.push(NodeId::new(3));
        assert!(!has_diverged(&heard));
    }

    #[test]
    fn a_member_of_the_previous_release_gets_findings_that_it_reads() {
        let mut heard = heard("aab");
        heard.builds.remove(&NodeId::new(2));

        assert_eq!(concluded(&heard, Findings::default()).conclusion, None);
    }

    #[test]
    fn a_faulty_digest_is_ignored_until_the_build_changes() {
        let mut first = heard("aab");
        first.has_faulty_digest = true;
        let faulty = concluded(&first, Findings::default());

        let later = concluded(&heard("aab"), faulty);
        assert!(later.suspects.is_empty() && to_heal(&later).is_empty());

        assert_eq!(to_heal(&concluded(&heard("AAB"), later)), [3]);
    }
}
