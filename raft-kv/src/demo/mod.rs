//! `kv demo`: runs three nodes as three processes, writes a real file's lines, kills the leader
//! half way, and verifies the result. `kv demo machines` replaces and loses whole machines instead.

mod directory;
mod input;
mod machines;
mod options;
mod report;
mod steps;
mod stream;
mod verify;

use options::AnotherDemo;
pub(crate) use options::DemoOptions;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::signals::stop_signal;
use raft_admin::terminal::say;

use self::directory::DemoDirectory;
use self::input::Input;
use self::steps::Demo;

/// Runs the demonstration.
///
/// All servers are ended with it, unless `--keep` was given and it succeeded. The data is removed,
/// unless the user has named a directory or the demonstration failed.
///
/// # Errors
/// [`Failure`] describes the problem, and names the directory with the data and the servers' logs.
pub(crate) async fn run(options: DemoOptions) -> Result<(), Failure> {
    if let Some(AnotherDemo::Machines(options)) = options.another {
        let directory = DemoDirectory::choose(options.directory.as_deref())?;
        let outcome = unless_interrupted(machines::run(options, directory.path())).await;
        return end(directory, outcome, false);
    }
    let input = Input::read(options.input.as_deref(), options.entries)?;
    let directory = DemoDirectory::choose(options.directory.as_deref())?;
    let keep = options.keep;
    let outcome = unless_interrupted(Demo::run(options, input, directory.path())).await;
    end(directory, outcome, keep)
}

/// The outcome; `None` if the user has interrupted it.
async fn unless_interrupted(
    demonstration: impl Future<Output = Result<(), Failure>>,
) -> Option<Result<(), Failure>> {
    let interrupted = match stop_signal().or_fail(|| "cannot install the signal handlers".into()) {
        Ok(interrupted) => interrupted,
        Err(failure) => return Some(Err(failure)),
    };
    tokio::select! {
        outcome = demonstration => Some(outcome),
        () = interrupted => None,
    }
}

/// Removes the data, or tells where it is.
fn end(
    directory: DemoDirectory,
    outcome: Option<Result<(), Failure>>,
    keep: bool,
) -> Result<(), Failure> {
    match outcome {
        None => Err(directory.interrupted()),
        Some(Ok(())) if keep => {
            directory.keep();
            Ok(())
        }
        Some(Ok(())) => {
            if let Some(removed) = directory.remove() {
                say(format_args!("{removed}"));
            }
            Ok(())
        }
        Some(Err(failure)) => {
            let kept = directory.keep();
            Err(Failure::new(format!(
                "{failure}\nthe data and the servers' logs are in {}",
                kept.display()
            )))
        }
    }
}
