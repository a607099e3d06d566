//! Replays the inputs in `tests/fuzz/inputs`: the seeds, and those that have found a fault.

use std::fs;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// Names and inputs.
pub(crate) type Seeds = Vec<(String, Vec<u8>)>;

const SEED: &str = "seed-";
/// Some inputs have found endless loops.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs `body` on `seeds` and on the files of `target`. With `REGENERATE=1`, it first writes the
/// seeds.
///
/// Every seed must be valid and need no repair. Otherwise the body does not know the current
/// format, and fuzzing ends at the first checksum.
pub(crate) fn replay(target: &str, body: fn(&[u8]) -> bool, seeds: &Seeds) {
    let above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let inputs = above
        .map(|it| it.join("tests/fuzz/inputs"))
        .find(|it| it.is_dir())
        .expect("the workspace has inputs");
    let directory = inputs.join(target);
    for (name, seed) in seeds {
        let path = directory.join(format!("{SEED}{name}"));
        if std::env::var_os("REGENERATE").is_some() {
            fs::write(&path, seed).unwrap();
        }
        assert!(path.exists(), "{path:?} is missing: set REGENERATE=1");
        assert!(body(seed), "the body of {target} does not take {name}");
    }
    for file in fs::read_dir(directory).unwrap() {
        let file = file.unwrap();
        let name = file.file_name().into_string().unwrap();
        let input = fs::read(file.path()).unwrap();
        let (sender, receiver) = mpsc::channel();
        let thread = thread::Builder::new().name(format!("{target}/{name}"));
        thread.spawn(move || sender.send(body(&input))).unwrap();
        let outcome = receiver.recv_timeout(TIMEOUT);
        assert!(outcome.is_ok(), "{target}/{name} panics or does not end");
        let is_stale = name.starts_with(SEED) && outcome == Ok(false);
        assert!(!is_stale, "{target}/{name} is invalid: set REGENERATE=1");
    }
}
