//! `kv demo`: runs three nodes as three processes, writes a real file's lines, kills the leader
//! half way, and verifies the result. `kv demo machines` replaces and loses whole machines instead.

mod course;
mod input;
mod machines;
mod options;
mod place;
mod report;
mod stream;
mod verify;

use options::AnotherDemo;
pub(crate) use options::DemoOptions;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::signals::stop_signal;
use raft_admin::terminal::say;

use self::course::Course;
use self::input::Input;
use self::place::Place;

/// Runs the demonstration.
///
/// All servers are ended with it, unless `--keep` was given and it succeeded. The data is removed, unless
/// the user has named a directory or the demonstration failed.
///
/// # Errors
/// [`Failure`] describes the problem, and names the directory with the data and the servers' logs.
pub(crate) async fn run(options: DemoOptions) -> Result<(), Failure> {
    if let Some(AnotherDemo::Machines(options)) = options.another {
        let place = Place::choose(options.directory.as_deref())?;
        let outcome = unless_interrupted(machines::run(options, place.path())).await;
        return end(place, outcome, false);
    }
    let input = Input::read(options.input.as_deref(), options.entries)?;
    let place = Place::choose(options.directory.as_deref())?;
    let keep = options.keep;
    let outcome = unless_interrupted(Course::run(options, input, place.path())).await;
    end(place, outcome, keep)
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
fn end(place: Place, outcome: Option<Result<(), Failure>>, keep: bool) -> Result<(), Failure> {
    match outcome {
        None => Err(place.interrupted()),
        Some(Ok(())) if keep => {
            place.keep();
            Ok(())
        }
        Some(Ok(())) => {
            if let Some(removed) = place.remove() {
                say(format_args!("{removed}"));
            }
            Ok(())
        }
        Some(Err(failure)) => {
            let kept = place.keep();
            Err(Failure::new(format!(
                "{failure}\nthe data and the servers' logs are in {}",
                kept.display()
            )))
        }
    }
}
