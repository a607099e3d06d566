//! Compares the members' digests with the majority's, to decide whose state has diverged.

use std::collections::BTreeMap;

use super::digest::Digest;
use super::message::Answer;
use crate::consensus::has_majority;
use crate::entry::{Findings, Suspect};
use crate::id::{Incarnation, LogIndex, NodeId};
use crate::membership::Membership;
use crate::replica::api::verification::{Agreement, Verification, VerifiedMember};

/// The answer of each member, with the incarnation that has given it.
pub(super) type Answers = BTreeMap<NodeId, (Incarnation, Answer)>;

const SILENT: &str = "it has not answered in time: it is down or slow";
const OTHER_VERSION: &str = "its digest differs, which proves nothing: it runs a different build, or computes a different version of the digest";
const TOO_FEW: &str = "no majority of the voters has given a comparable digest";

/// Classifies each member by its answer. A digest that differs from the majority's counts as
/// diverged only if `decides` is set, and otherwise as disputed. For example, an automatic
/// comparison among different builds only warns.
pub(super) fn compare(
    index: LogIndex,
    membership: &Membership,
    answers: &Answers,
    decides: bool,
) -> Verification {
    let ids = || membership.members().keys().copied();
    let digest_of = |id| match answers.get(&id)? {
        (_, Answer::Digest(digest)) => Some(*digest),
        (_, Answer::Corrupt(_) | Answer::Missing(_)) => None,
    };
    let digests = || ids().filter_map(digest_of);
    // Equal sums show equal states, whichever programs have computed them.
    let has_sum = |id, sum| digest_of(id).is_some_and(|digest| digest.sum == sum);
    let is_agreed = |sum: &u128| has_majority(membership, |id| has_sum(id, *sum));
    let agreed = digests().map(|digest| digest.sum).find(is_agreed);
    let is_outvoted =
        |own: &Digest| digests().any(|other| Some(other.sum) == agreed && own.contradicts(other));
    let outvoted = if decides {
        Agreement::Diverged
    } else {
        Agreement::Disputed
    };

    let members = ids().map(|id| {
        let member = |agreement, detail: Option<&str>| VerifiedMember {
            id,
            agreement,
            digest: digest_of(id).map(|digest| format!("{:032x}", digest.sum)),
            detail: detail.map(str::to_owned),
        };
        let Some((_, answer)) = answers.get(&id) else {
            return member(Agreement::Unknown, Some(SILENT));
        };
        match (answer, agreed) {
            (Answer::Missing(reason), _) => member(Agreement::Unknown, Some(reason)),
            (Answer::Corrupt(detail), Some(_)) => member(Agreement::Diverged, Some(detail)),
            (Answer::Corrupt(detail), None) => member(Agreement::Disputed, Some(detail)),
            (Answer::Digest(own), Some(agreed)) if own.sum == agreed => {
                member(Agreement::Agrees, None)
            }
            (Answer::Digest(own), Some(_)) if is_outvoted(own) => member(outvoted, None),
            (Answer::Digest(_), Some(_)) => member(Agreement::Unknown, Some(OTHER_VERSION)),
            (Answer::Digest(own), None) if digests().any(|other| own.contradicts(other)) => {
                member(Agreement::Disputed, None)
            }
            (Answer::Digest(_), None) => member(Agreement::Unknown, Some(TOO_FEW)),
        }
    });

    Verification {
        index,
        members: members.collect(),
    }
}

/// The members whose state is suspect after a verification. One of the `former` suspects is cleared
/// only by agreeing with a majority.
pub(super) fn findings(
    verification: &Verification,
    answers: &Answers,
    former: &[Suspect],
) -> Findings {
    let suspects = verification.members.iter().filter_map(|member| {
        let incarnation = answers.get(&member.id).map(|(incarnation, _)| *incarnation);
        let former = former
            .iter()
            .copied()
            .find(|suspect| suspect.node == member.id);
        let has_diverged = match member.agreement {
            Agreement::Agrees => return None,
            Agreement::Unknown => return former,
            Agreement::Diverged => true,
            Agreement::Disputed => former.is_some_and(|suspect| suspect.has_diverged),
        };
        Some(Suspect {
            node: member.id,
            incarnation: incarnation?,
            has_diverged,
        })
    });

    Findings {
        at: verification.index,
        suspects: suspects.collect(),
        conclusion: None,
    }
}

#[cfg(test)]
mod tests {
    use super::Agreement::{Agrees, Disputed, Diverged, Unknown};
    use super::*;

    /// A letter is a digest, of a different build if it is a capital. `!` is corruption, and `-` silence.
    fn answers(states: &str) -> Answers {
        let answers = (1..).zip(states.chars()).filter_map(|(id, state)| {
            let answer = match state {
                '-' => return None,
                '!' => Answer::Corrupt(String::new()),
                _ => Answer::Digest(Digest {
                    command_version: 0,
                    version: state.is_uppercase().into(),
                    sum: state.to_ascii_lowercase().into(),
                }),
            };
            Some((NodeId::new(id), (Incarnation::new(7), answer)))
        });
        answers.collect()
    }

    fn compared(states: &str) -> Verification {
        let membership = Membership::of_voters([(1, "a"), (2, "b"), (3, "c")]).unwrap();
        compare(LogIndex::new(9), &membership, &answers(states), true)
    }

    #[test]
    fn only_a_majority_of_all_voters_outvotes_a_member() {
        for (states, expected) in [
            ("aaa", [Agrees, Agrees, Agrees]),
            ("baa", [Diverged, Agrees, Agrees]),
            ("aa!", [Agrees, Agrees, Diverged]),
            ("aa-", [Agrees, Agrees, Unknown]),
            ("aaB", [Agrees, Agrees, Unknown]),
            ("aaA", [Agrees, Agrees, Agrees]),
            ("aAb", [Agrees, Agrees, Diverged]),
            ("aB-", [Unknown, Unknown, Unknown]),
            ("abc", [Disputed, Disputed, Disputed]),
            ("ab-aa", [Disputed, Disputed, Unknown]),
            ("a!!", [Unknown, Disputed, Disputed]),
        ] {
            let members = compared(states).members;
            let found: Vec<_> = members.iter().map(|member| member.agreement).collect();
            assert_eq!(found, expected, "{states}");
        }
    }

    #[test]
    fn a_finding_lasts_until_the_member_agrees() {
        let lasts = |states, incarnation| {
            let former = Suspect {
                node: NodeId::new(3),
                incarnation: Incarnation::new(incarnation),
                has_diverged: true,
            };
            let now = findings(&compared(states), &answers(states), &[former]);
            now.suspects.iter().any(|suspect| suspect.has_diverged)
        };
        assert!(lasts("aa-", 7));
        assert!(lasts("a-b", 7));
        assert!(lasts("a-b", 6));
        assert!(!lasts("a-a", 7));
    }
}
