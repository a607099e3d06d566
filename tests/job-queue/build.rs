//! Makes two versions from the sources of the example, so that neither can go stale.

use std::error::Error;
use std::path::Path;
use std::{env, fs};

const EXAMPLE: &str = "../../examples/job-queue";
const FILES: [&str; 5] = [
    "queue.proto",
    "src/api.rs",
    "src/main.rs",
    "src/proto.rs",
    "src/state.rs",
];

/// The edits that take the field `priority` out again.
const WITHOUT_PRIORITY: [(&str, &str); 4] = [
    ("uint32 priority = 2;", ""),
    ("const COMMAND_VERSION: u16 = 1;", ""),
    (
        "Some(Action::Submit(job)) if job.priority != 0 => 1,",
        "None => 0,",
    ),
    ("task.job.as_ref().map_or(0, |job| job.priority)", "0"),
];

/// The versions have different crate names, and `include!` takes no inner doc comment.
const AS_ONE_PROGRAM: [(&str, &str); 2] = [
    (
        "fn restore_check(",
        "fn backup_kind(&self) -> String { \"jobs\".into() } fn restore_check(",
    ),
    ("//!", "//"),
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={EXAMPLE}");

    write_version("current", &[])?;
    write_version("previous", &WITHOUT_PRIORITY)
}

fn write_version(name: &str, edits: &[(&str, &str)]) -> Result<(), Box<dyn Error>> {
    let folder = Path::new(&env::var("OUT_DIR")?).join(name);
    fs::create_dir_all(folder.join("src"))?;

    let own_messages = format!("include_proto!(\"{name}/");
    let edits = [
        edits,
        &AS_ONE_PROGRAM,
        &[("include_proto!(\"", &own_messages)],
    ]
    .concat();
    let mut unused = edits.clone();
    for file in FILES {
        let mut text = fs::read_to_string(Path::new(EXAMPLE).join(file))?;
        unused.retain(|(from, _)| !text.contains(from));
        for (from, to) in &edits {
            text = text.replace(from, to);
        }
        fs::write(folder.join(file), text)?;
    }
    if !unused.is_empty() {
        return Err(format!("the example has changed: adapt the edits {unused:?}").into());
    }

    let descriptors = protox::compile(["queue.proto"], [&folder])?;
    Ok(tonic_prost_build::configure()
        .out_dir(folder)
        .compile_fds(descriptors)?)
}
