//! Checks whether a history of one register is linearizable: each operation must have taken effect
//! at one moment between its call and its answer.
//!
//! No value is written twice, so this needs no search (Gibbons and Korach, "Testing shared
//! memories", 1997). The register has each value for one period, which contains the write and all
//! reads of the value. If one of these operations ends before another begins, the register
//! certainly had the value from that end to that beginning: the value is *held* during this time.
//! Otherwise the register must have the value at some moment between the last beginning and the
//! first end. The history is linearizable if and only if three conditions are true: no read ends
//! before its value's write begins, no two values are held at the same time, and each value that is
//! not held has a possible moment left.

use std::collections::BTreeMap;
use std::fmt;

/// A position in the order of all calls and answers, from 1.
pub type Moment = u64;

/// The value of a write. No two writes may have the same.
pub type Value = u64;

/// A history of one register. It begins without a value.
#[derive(Debug, Default)]
pub struct Register {
    /// `None` is the time before the first write.
    values: BTreeMap<Option<Value>, Stretch>,
}

/// The known facts about the period in which the register had a value.
#[derive(Clone, Copy, Debug)]
struct Stretch {
    /// When the value's write began. `None` if the value was never written.
    write_began: Option<Moment>,
    /// The earliest end among the write and the reads of the value.
    first_end: Moment,
    /// The latest beginning among the write and the reads of the value.
    last_beginning: Moment,
    is_read: bool,
    is_acknowledged: bool,
}

/// The reason why a history is not linearizable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Violation {
    /// A value was read that was never written, or not yet.
    NotWritten(Value),
    /// The register had one value before and after a time in which it must have had another.
    Contradiction {
        /// The value before and after. `None`: it had no value.
        held: Option<Value>,
        /// The value in between.
        other: Option<Value>,
    },
}

impl Register {
    /// Adds a write. `ended` is `None` if its outcome is unknown, because it may then take effect
    /// at any later time.
    pub fn write(&mut self, value: Value, began: Moment, ended: Option<Moment>) {
        let stretch = self.stretch(Some(value));
        stretch.write_began = Some(began);
        stretch.is_acknowledged = ended.is_some();
        stretch.cover(began, ended.unwrap_or(Moment::MAX));
    }

    /// Adds a read that was answered. `None` is the result of a register without a value.
    pub fn read(&mut self, value: Option<Value>, began: Moment, ended: Moment) {
        let stretch = self.stretch(value);
        stretch.is_read = true;
        stretch.cover(began, ended);
    }

    /// The contradictions to every possible order of the operations.
    pub fn violations(&self) -> Vec<Violation> {
        let mut violations = Vec::new();
        let (mut held, mut brief) = (Vec::new(), Vec::new());
        for (value, stretch) in &self.values {
            let is_written = stretch
                .write_began
                .is_some_and(|began| began < stretch.first_end);
            match value {
                Some(value) if !is_written => violations.push(Violation::NotWritten(*value)),
                // The write was neither acknowledged nor read, so it need not have happened.
                _ if !stretch.is_read && !stretch.is_acknowledged => {}
                _ if stretch.first_end < stretch.last_beginning => held.push((stretch, *value)),
                _ => brief.push((stretch, *value)),
            }
        }

        held.sort_by_key(|(stretch, _)| stretch.first_end);
        let neighbours = held.iter().zip(held.iter().skip(1));
        for ((earlier, value), (later, other)) in neighbours {
            if later.first_end < earlier.last_beginning {
                let (held, other) = (*value, *other);
                violations.push(Violation::Contradiction { held, other });
            }
        }

        for (stretch, other) in brief {
            let before = held.partition_point(|(held, _)| held.first_end < stretch.last_beginning);
            let around = before.checked_sub(1).and_then(|at| held.get(at));
            if let Some((around, value)) = around
                && stretch.first_end < around.last_beginning
            {
                let held = *value;
                violations.push(Violation::Contradiction { held, other });
            }
        }

        violations
    }

    fn stretch(&mut self, value: Option<Value>) -> &mut Stretch {
        // The initial absence of a value counts as a write that was acknowledged before everything
        // else.
        let is_initial = value.is_none();
        self.values.entry(value).or_insert(Stretch {
            write_began: is_initial.then_some(0),
            first_end: if is_initial { 0 } else { Moment::MAX },
            last_beginning: 0,
            is_read: false,
            is_acknowledged: is_initial,
        })
    }
}

impl Stretch {
    fn cover(&mut self, began: Moment, ended: Moment) {
        self.last_beginning = self.last_beginning.max(began);
        self.first_end = self.first_end.min(ended);
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = |value: &Option<Value>| match value {
            Some(value) => format!("value {value}"),
            None => "no value".to_owned(),
        };
        match self {
            Self::NotWritten(value) => {
                write!(f, "value {value} was read, and had not been written")
            }
            Self::Contradiction { held, other } => write!(
                f,
                "it had {} before and after a time at which it must have had {}",
                named(held),
                named(other)
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each operation is `(value, began, ended)`.
    fn violations(
        writes: &[(Value, Moment, Option<Moment>)],
        reads: &[(Option<Value>, Moment, Moment)],
    ) -> Vec<Violation> {
        let mut register = Register::default();
        for (value, began, ended) in writes {
            register.write(*value, *began, *ended);
        }
        for (value, began, ended) in reads {
            register.read(*value, *began, *ended);
        }
        register.violations()
    }

    fn contradiction(held: Option<Value>, other: Option<Value>) -> Vec<Violation> {
        vec![Violation::Contradiction { held, other }]
    }

    #[test]
    fn operations_at_the_same_time_may_take_effect_in_any_order() {
        let writes = [(1, 1, Some(10)), (2, 2, Some(9))];
        for last in [1, 2] {
            assert_eq!(violations(&writes, &[(Some(last), 11, 12)]), []);
        }
        let reads = [(Some(2), 3, 4), (Some(1), 5, 6), (Some(1), 11, 12)];
        assert_eq!(violations(&writes, &reads), []);
    }

    #[test]
    fn an_acknowledged_write_that_is_gone_is_found() {
        let writes = [(1, 1, Some(2))];
        assert_eq!(
            violations(&writes, &[(None, 3, 4)]),
            contradiction(None, Some(1))
        );
        let writes = [(1, 1, Some(2)), (2, 3, Some(4))];
        let gone = violations(&writes, &[(Some(1), 5, 6)]);
        assert_eq!(gone, contradiction(Some(1), Some(2)));
    }

    #[test]
    fn a_value_that_returns_is_found() {
        let writes = [(1, 1, Some(20)), (2, 2, Some(21))];
        let reads = [(Some(1), 3, 4), (Some(2), 5, 6), (Some(1), 7, 8)];
        assert_eq!(violations(&writes, &reads), contradiction(Some(1), Some(2)));
        let reads = [
            (Some(1), 3, 4),
            (Some(2), 5, 6),
            (Some(1), 7, 8),
            (Some(2), 9, 10),
        ];
        assert_eq!(violations(&writes, &reads), contradiction(Some(1), Some(2)));
    }

    #[test]
    fn a_value_that_was_not_written_yet_is_found() {
        let never = violations(&[], &[(Some(1), 1, 2)]);
        assert_eq!(never, [Violation::NotWritten(1)]);
        let later = violations(&[(1, 3, Some(4))], &[(Some(1), 1, 2)]);
        assert_eq!(later, [Violation::NotWritten(1)]);
    }

    #[test]
    fn a_write_of_unknown_outcome_may_take_effect_late_or_never() {
        let writes = [(1, 1, None), (2, 3, Some(4))];
        assert_eq!(violations(&writes, &[(Some(2), 5, 6)]), []);
        assert_eq!(violations(&writes, &[(Some(2), 5, 6), (Some(1), 7, 8)]), []);
        let reads = [(Some(1), 5, 6), (Some(2), 7, 8)];
        assert_eq!(violations(&writes, &reads), contradiction(Some(2), Some(1)));
    }
}
