//! Judges whether the end of a test program shows that the test has noticed a mutation.
//!
//! A program also fails if the machine runs out of memory, or if the test is broken. Neither says anything about the mutation.

use std::process::ExitStatus;

/// The exit code of a test program in which a test has failed.
const TEST_FAILED: i32 = 101;
/// The beginning of the message with which a cluster test passes on the output of its child process, however that has ended.
const RELAYED: &str = "failed with RAFT_VARIANT=";

/// The result of a test program.
#[derive(Debug)]
pub(super) struct Ended {
    pub(super) status: ExitStatus,
    /// Its standard output, and then its standard error.
    pub(super) output: String,
}

impl Ended {
    /// What the test has noticed, in one line. The error tells why the mutation does not count as found.
    ///
    /// `without_mutation` runs the same test without the mutation. It gets the seed that has failed, if the output names one.
    pub(super) fn finding(
        &self,
        without_mutation: impl FnOnce(Option<u64>) -> Result<(), String>,
    ) -> Result<String, String> {
        if self.status.success() {
            return Err("it does not notice the fault".to_owned());
        }
        let reason = self.reason()?;

        let seed = reason
            .trim_start_matches("with ")
            .strip_prefix("seed ")
            .and_then(|rest| rest.split_once([' ', ',', ':']))
            .and_then(|(seed, _)| seed.parse().ok());
        without_mutation(seed).map_err(|problem| format!("without any fault, too: {problem}"))?;

        Ok(reason.chars().take(160).collect())
    }

    /// The error has the reason why the program has failed.
    pub(super) fn passed(&self) -> Result<(), String> {
        match self.status.success() {
            true => Ok(()),
            false => Err(self.reason()?.to_owned()),
        }
    }

    /// The line that says why the program has failed. The error describes an end that the program has not explained.
    pub(super) fn reason(&self) -> Result<&str, String> {
        let lines = || self.output.lines().map(str::trim);
        let violation =
            || lines().find(|line| line.starts_with("seed ") && line.contains(" after "));
        let panic = || {
            lines()
                .zip(lines().skip(1))
                .find(|(line, message)| {
                    line.contains("panicked at") && !message.starts_with(RELAYED)
                })
                .map(|(_, message)| message)
        };
        let returned_error = || lines().find(|line| line.starts_with("Error: "));
        // An endless recursion aborts the process, and the runtime says so.
        let overflow = || lines().find(|line| line.ends_with("has overflowed its stack"));

        // A panic before a different end explains nothing, because some tests expect one.
        let reason = match self.status.code() {
            Some(TEST_FAILED) => violation().or_else(panic).or_else(returned_error),
            Some(_) | None => None,
        };
        reason.or_else(overflow).ok_or_else(|| {
            let last = lines().rfind(|line| !line.is_empty()).unwrap_or_default();
            format!(
                "it has ended without a reason ({}), after: {last}",
                self.status
            )
        })
    }
}

#[cfg(unix)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use super::*;

    const PANIC: &str = "thread 'votes' panicked at vote.rs:7:9:\nnode 1 has voted twice\n";
    const SIGABRT: i32 = 6;
    const SIGKILL: i32 = 9;

    fn exited(code: i32, output: &str) -> Ended {
        Ended {
            status: ExitStatus::from_raw(code << 8),
            output: output.to_owned(),
        }
    }

    fn killed(signal: i32, output: &str) -> Ended {
        Ended {
            status: ExitStatus::from_raw(signal),
            output: output.to_owned(),
        }
    }

    fn relayed(child: &str) -> String {
        format!(
            "thread 'votes' panicked at runner.rs:1:1:\n{RELAYED}lone-wal (signal: 9):\n{child}"
        )
    }

    #[test]
    fn a_failure_with_a_reason_is_a_find() {
        let overflow = "thread 'votes' has overflowed its stack";
        for (ended, reason) in [
            (exited(TEST_FAILED, PANIC), "node 1 has voted twice"),
            (
                exited(TEST_FAILED, &relayed(PANIC)),
                "node 1 has voted twice",
            ),
            (exited(TEST_FAILED, "Error: Timeout"), "Error: Timeout"),
            (killed(SIGABRT, overflow), overflow),
        ] {
            assert_eq!(ended.finding(|_| Ok(())).as_deref(), Ok(reason));
        }
    }

    #[test]
    fn a_test_that_passes_has_found_nothing() {
        let problem = exited(0, PANIC).finding(|_| Ok(())).unwrap_err();
        assert!(problem.contains("does not notice"), "{problem}");
    }

    #[test]
    fn an_unexplained_exit_is_no_find() {
        for ended in [
            killed(SIGKILL, "running 1 test"),
            killed(SIGKILL, PANIC),
            exited(1, PANIC),
            exited(127, "error while loading shared libraries"),
            exited(TEST_FAILED, "test result: FAILED"),
            exited(TEST_FAILED, &relayed("running 1 test")),
        ] {
            let problem = ended.finding(|_| Ok(())).unwrap_err();
            assert!(problem.contains("without a reason"), "{problem}");
            assert!(problem.contains(&ended.status.to_string()), "{problem}");
        }
    }

    #[test]
    fn a_test_that_also_fails_without_the_fault_has_found_nothing() {
        for without_mutation in [exited(TEST_FAILED, PANIC), killed(SIGKILL, "")] {
            let finding = exited(TEST_FAILED, PANIC).finding(|_| without_mutation.passed());

            let problem = finding.unwrap_err();
            assert!(problem.starts_with("without any fault"), "{problem}");
        }
    }

    #[test]
    fn the_run_without_the_fault_gets_the_seed_that_has_failed() {
        let violation = format!("{PANIC}seed 17 fails after 3 s: two leaders");
        let of_cluster = "thread 'moves' panicked at mod.rs:63:13:\nwith seed 8, the move waits";
        for (output, expected) in [
            (violation.as_str(), Some(17)),
            (of_cluster, Some(8)),
            (PANIC, None),
        ] {
            let mut repeated = None;
            let finding = exited(TEST_FAILED, output).finding(|seed| {
                repeated = Some(seed);
                Ok(())
            });

            assert!(finding.is_ok(), "{finding:?}");
            assert_eq!(repeated, Some(expected));
        }
    }
}
