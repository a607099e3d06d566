//! The responses that a session keeps until its client acknowledges them.

use std::collections::VecDeque;

use super::Sequence;
use super::reply::Answer;

/// The responses, sorted by sequence number. They are added and removed nearly in that order, so a
/// ring buffer holds them without an allocation for each. Inserting one out of order shifts at most
/// `window_max` others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Answers(VecDeque<(Sequence, Answer)>);

/// A ring with room for this many answers is never shrunk.
const CAPACITY_KEPT: usize = 64;

impl Answers {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(Sequence, Answer)> {
        self.0.iter()
    }

    pub(super) fn sequences(&self) -> impl Iterator<Item = Sequence> {
        self.iter().map(|(sequence, _)| *sequence)
    }

    pub(super) fn get(&self, sequence: Sequence) -> Option<&Answer> {
        let (_, answer) = self.0.get(self.position(sequence).ok()?)?;
        Some(answer)
    }

    /// Keeps the answer to a command. A command is applied once, so its first answer stays.
    pub(super) fn insert(&mut self, sequence: Sequence, answer: Answer) {
        match self.position(sequence) {
            Err(position) if position == self.len() => self.0.push_back((sequence, answer)),
            Err(position) => self.0.insert(position, (sequence, answer)),
            Ok(_) => {}
        }
    }

    pub(super) fn forget_below(&mut self, acknowledged_below: Sequence) {
        while self
            .0
            .front()
            .is_some_and(|(first, _)| *first < acknowledged_below)
        {
            self.0.pop_front();
        }
        if self.0.capacity() > CAPACITY_KEPT.max(8 * self.len()) {
            self.0.shrink_to(CAPACITY_KEPT.max(2 * self.len()));
        }
    }

    /// As `binary_search`: `Ok` with the answer's position, or `Err` with the position at which to
    /// insert it.
    fn position(&self, sequence: Sequence) -> Result<usize, usize> {
        match self.0.back() {
            Some((last, _)) if *last < sequence => Err(self.len()),
            _ => self.0.binary_search_by_key(&sequence, |(kept, _)| *kept),
        }
    }
}

impl FromIterator<(Sequence, Answer)> for Answers {
    fn from_iter<I: IntoIterator<Item = (Sequence, Answer)>>(all: I) -> Self {
        let mut answers = Self::default();
        for (sequence, answer) in all {
            answers.insert(sequence, answer);
        }
        answers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(number: u64) -> (Sequence, Answer) {
        let response = number.to_string();
        (Sequence(number), Answer::Response(response.into()))
    }

    #[test]
    fn answers_are_sorted_in_whatever_order_they_come() {
        let mut answers = Answers::from_iter([4, 7, 2, 5, 7].map(answer));
        assert!(answers.iter().eq(&[2, 4, 5, 7].map(answer)));
        answers.forget_below(Sequence(4));
        for number in 1..9 {
            let (sequence, expected) = answer(number);
            let is_kept = [4, 5, 7].contains(&number);
            assert_eq!(answers.get(sequence), is_kept.then_some(&expected));
        }
    }

    #[test]
    fn the_memory_of_a_burst_is_freed() {
        let mut answers: Answers = (1..=4_096).map(answer).collect();
        answers.forget_below(Sequence(4_096));
        assert!(answers.0.capacity() < 2 * CAPACITY_KEPT);
    }
}
