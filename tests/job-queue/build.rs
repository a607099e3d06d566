//! Makes versions from the sources of the example, so that none can go stale.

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

/// Replaces the first text by the second.
type Edit<'a> = (&'a str, &'a str);

/// An enum in each place that protobuf has for one, and a field to retire. Their generated code meets two more lints.
const WITH_KINDS: &[Edit<'_>] = &[
    (
        "clippy::too_many_lines,",
        "clippy::too_many_lines, clippy::disallowed_types, clippy::uninlined_format_args,",
    ),
    (
        "message Job {",
        "enum Kind { PLAIN = 0; SLOW = 1; }
     message Job {
       Kind kind = 3;
       optional Kind fallback = 4;
       repeated Kind kinds = 5;
       map<uint32, Kind> kind_by_worker = 6;
       oneof hint { Kind preferred = 7; }
       string worker_pool = 8;",
    ),
];

/// A field, a timestamp, an enum value and a variant without content. No version is declared.
const ADDITIONS: &[Edit<'_>] = &[
    (
        "package queue;",
        "package queue; import \"google/protobuf/timestamp.proto\";",
    ),
    (
        "bytes payload = 1;",
        "bytes payload = 1; string owner_id = 9; google.protobuf.Timestamp due = 10;",
    ),
    ("SLOW = 1;", "SLOW = 1; BULK = 2;"),
    ("Expire expire = 4;", "Expire expire = 4; Expire clear = 5;"),
    (
        "service Queue {",
        "service Queue { rpc Clear(Expire) returns (Task);",
    ),
    (
        "Action::Finish(task) =>",
        "Action::Clear(_) => { self.waiting.clear(); None } Action::Finish(task) =>",
    ),
    (
        "async fn take(",
        "async fn clear(&self, request: Request<Expire>) -> Result<Response<Task>> {
             self.execute(request.map(Action::Clear)).await
         }
         async fn take(",
    ),
];

const RETIREMENT: &[Edit<'_>] = &[
    ("string worker_pool = 8;", ""),
    (
        "StateCodec::new()",
        "StateCodec::new().retired_fields(&[\"worker_pool\"])",
    ),
];

const RENAME: &[Edit<'_>] = &[(
    "repeated Kind kinds = 5;",
    "repeated Kind allowed = 5 [json_name = \"kinds\"];",
)];

/// The edits that `docs/reference/edits.md` gives for the data of release 0.1.6.
const FROM_PROTOBUF: &[Edit<'_>] = &[
    (
        "message Command {",
        "message Snapshot { repeated Task tasks = 1; } message Command {",
    ),
    (
        "type Command = ByName<Command>;",
        "type Command = ByName<Command>; const COMMAND_VERSION: u16 = 1;",
    ),
    (
        "StateCodec::new()",
        "StateCodec::new().former_format(state::Tasks::from_protobuf)",
    ),
    (
        "impl Tasks {",
        "impl Tasks {
             pub(crate) fn from_protobuf(backup: &[u8]) -> Result<Self, StateMachineError> {
                 let snapshot: crate::proto::Snapshot =
                     prost::Message::decode(backup).map_err(StateMachineError::new)?;

                 let mut tasks = Self::default();
                 for task in snapshot.tasks {
                     tasks.insert(task);
                 }
                 Ok(tasks)
             }",
    ),
];

/// The versions have different crate names, and `include!` takes no inner doc comment.
const AS_ONE_PROGRAM: &[Edit<'_>] = &[
    (
        "fn restore_check(&self)",
        "fn backup_kind(&self) -> String { \"job_queue::State\".into() } fn restore_check(&self)",
    ),
    ("//!", "//"),
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={EXAMPLE}");

    write_version("current", &[WITH_KINDS])?;
    write_version("next", &[WITH_KINDS, ADDITIONS, RETIREMENT])?;
    write_version("renamed", &[WITH_KINDS, RENAME])?;
    write_version("moved", &[FROM_PROTOBUF])?;
    write_version("client", &[WITH_KINDS, ADDITIONS])
}

fn write_version(name: &str, edits: &[&[Edit<'_>]]) -> Result<(), Box<dyn Error>> {
    let folder = Path::new(&env::var("OUT_DIR")?).join(name);
    fs::create_dir_all(folder.join("src"))?;

    let own_messages = format!("include_proto!(\"{name}/");
    let mut edits = edits.concat();
    edits.extend(AS_ONE_PROGRAM);
    edits.push(("include_proto!(\"", &own_messages));

    let mut unused = edits.clone();
    for file in FILES {
        let mut text = fs::read_to_string(Path::new(EXAMPLE).join(file))?;
        for edit @ (from, to) in &edits {
            if text.contains(from) {
                unused.retain(|it| it != edit);
            }
            text = text.replace(from, to);
        }
        fs::write(folder.join(file), text)?;
    }
    if !unused.is_empty() {
        return Err(format!("the example has changed: adapt the edits {unused:?}").into());
    }

    generate(&folder)
}

/// As the example's build script, with the lines that the manual adds for well-known types.
fn generate(folder: &Path) -> Result<(), Box<dyn Error>> {
    let descriptors = protox::compile(["queue.proto"], [folder])?;

    let mut serde = pbjson_build::Builder::new();
    for file in &descriptors.file {
        serde.register_file_descriptor(file.clone());
    }
    serde
        .out_dir(folder)
        .preserve_proto_field_names()
        .ignore_unknown_fields()
        .btree_map(["."])
        .build(&[".queue"])?;

    Ok(tonic_prost_build::configure()
        .out_dir(folder)
        .btree_map(".")
        .compile_well_known_types(true)
        .extern_path(".google.protobuf", "::pbjson_types")
        .compile_fds(descriptors)?)
}
