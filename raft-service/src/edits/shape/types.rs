//! [`Shape`]: describes how a program encodes its commands and responses, so that two programs can be compared.
//!
//! A variant is *shifted* if it follows one with `#[serde(skip)]`. Serde then writes it with a different index than it
//! reads.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use raft_admin::failure::{Failure, OrFail};
use raft_core::internal::program::{
    Comparison, Mismatch, RealSamples, TypeReader, TypeShape, Variants,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// A description of how a program encodes its commands and responses, which detects edits that would misread stored
/// data.
///
/// Commands and responses are stored by position, without names. The shape says what each position means, and is read
/// from the types' `Deserialize`.
///
/// A [`Service`](crate::Service) records it without your help, and does not start if it would misread its data. Use this type
/// to learn of such an edit earlier, in a test:
///
/// ```no_run
/// # #[derive(serde::Deserialize)]
/// # enum Command {}
/// # type Response = ();
/// raft_service::Shape::of::<Command, Response>().check_file("tests/commands.shape").unwrap();
/// ```
///
/// `docs/reference/edits.md` in the repository lists the usual edits with their results.
///
/// | application | compared at the start | compared by `check` |
/// |---|---|---|
/// | `Service::one_group` or `Service::many_groups`, with any kind of state | yes | yes |
/// | `Service::open` with a typed machine, or `Service::open_host` with `HostApp::of` | yes | with [`Service::shape`](crate::Service::shape) |
/// | `HostApp::new`, whose groups may have different types | with `Service::shape` | with `Service::shape` |
/// | commands that are bytes; a `Node` or `Host` without a service | no | no |
///
/// # The rule
///
/// A program may make any edit that keeps the bytes and their meaning. It may:
///
/// - rename a type, a field or a variant, or add an alias or a `#[serde(skip)]` field;
/// - use a newtype, a `Box`, a set for a `Vec`, a different map, or a struct for a tuple;
/// - append a variant to an enum at any depth, and change or remove an appended variant that was never used;
/// - rename `Add` to `AddV1`, and append an `Add` with different fields.
///
/// It must not move a variant or a field, add or remove a field, or remove a variant that may have been used. Nor may
/// it change a type, such as `u32` to `u64`, `u64` to `i64`, `T` to `Option<T>`, `String` to `Uuid` or bytes to
/// `ByName`. Such a program does not start, applies nothing, and leaves the recorded shape as it is. Its error names
/// the path, both forms and the safe edit.
///
/// A command must also decode as the value that was encoded. Serde's `tag` and `untagged` prevent that. So does a
/// variant with `skip` or `skip_deserializing`, for all variants after it. If an edit does this to a command that is in
/// use, the service does not start. Otherwise it starts, and only the affected proposals fail. For a response that has
/// always followed a skipped variant, it only warns.
///
/// Inside [`ByName`](crate::ByName), names count instead of positions, and each name is treated like a variant.
///
/// Responses follow the same rule, because they are kept for retries and travel between nodes. The exception is a
/// variant at the end of an enum, which may be added and removed. A response cannot be held back until all members know
/// it, so return a new variant only for a new command. An older node that receives it answers with the status 500 and
/// the code `unknown`.
///
/// # New variants
///
/// The first command with a new variant waits until every member of its group runs a program that knows the variant.
/// Hosts outside the group do not matter, but no replica is moved to them until they know it too. A
/// [`Group`](crate::Group) retries until its timeout, and then fails with the status 503; nothing was applied. A `Node`
/// reports `ProposeError::NewVariant`, or `TooNew` if the member also lacks the command's declared version.
///
/// The nodes record the first use just before the command is proposed. Until then you can roll back. Afterwards a program without
/// the variant does not start.
///
/// Nodes announce their programs to each other after each start, and store what they hear. So a member that is down counts with the
/// program that it last ran, for variants and for declared versions. A quorum must answer, and the first use of a variant waits 1 s
/// for the others. If such a member returns with an older program, its replicas apply nothing from the new command on, and keep
/// their data. A member that was never upgraded blocks the variant until you upgrade or remove it.
///
/// # Validated values in tuples
///
/// The shape is read by feeding made-up values to `Deserialize`, and serde reaches an element of a tuple only after it
/// has accepted each earlier one. The made-up values cover numbers, UUIDs, dates, decimals and URLs. A type that
/// rejects them all, such as an ID with a prefix, hides the rest of its tuple. Named fields do not have this problem.
///
/// A node therefore takes a real value of that type from the first command that it applies. It stores this sample in
/// the file `shape-samples`, with the part of the shape that it reveals. A starting program reads its own shape with
/// those samples, and is rejected if the two differ. While a part is still hidden, it also asks its peers for their
/// samples. The file keeps up to 64 values of up to 4 KiB, also after the application has deleted them.
///
/// This covers the commands of a `Group` or `Groups`, once a command with that type has been applied. Until then each
/// start logs the type's name, and an edit to the elements after it goes unnoticed. Responses and [`Shape::check_file`]
/// get no real samples. To have all of these checked, give the variant named fields, which keeps the bytes.
///
/// # The record
///
/// A node records its shape in the file `shape` of its data directory, unless its store is `memory`. Data without a
/// record adopts the shape of the next program that starts on it.
///
/// A node without a record first asks the nodes of `[peers]` or `join` at `GET /raft/shape`, for up to 2 s. That route needs the
/// operate permission, and is only for nodes. If none answers, the node starts, assumes that all its variants are in use, and compares
/// when it hears an announcement. It then stops at a mismatch, and needs an empty data directory, because it may have applied commands.
///
/// A node that repairs itself treats a corrupt record as a missing one. Any other node asks you to delete the file. A node that cannot
/// write the record logs a warning, runs, and tries again.
///
/// # Override a rejection
///
/// To start a rejected program anyway, set `accept_shape` in the configuration to the ID in the error. The ID names one
/// change between two shapes, so a forgotten key permits no later change. Use it only if no log holds an affected
/// command, and no node proposes one during the rollout.
///
/// The exception is a removed optional field in `ByName`: a `Group` or `Groups` then applies its commands without that
/// field. A variant of a protobuf oneof is such a field, and its commands would do nothing. So first stop each node
/// cleanly, which takes a snapshot. The command `dev` reads no configuration: delete its data directory instead.
///
/// A backup holds no commands, so you can make any change to them by restoring a backup into a new cluster. A backup does hold the
/// responses to recent idempotency keys, and has no shape. If the responses have changed, let no client repeat an earlier request there.
///
/// # Undetected changes
///
/// - A change between types with the same encoding, such as `String` to a date or a decimal that is stored as text, or swapped
///   elements of one type in a tuple.
/// - A variant or field that is replaced by one with a new name and the same types. That looks like a rename.
/// - Inside `ByName`, a narrower or wider number, a removed default, or a new required field after one that rejects every made-up
///   sample. A member that cannot read such a command whole waits for an upgrade.
/// - A change in an opaque part, which agrees with everything. A new variant after such a part of a command does not wait.
/// - A new variant on hosts that have never formed a cluster directory. It does not wait either.
///
/// | opaque part | reason |
/// |---|---|
/// | the rest of a tuple after a validated value, until there is a real one | Serde reaches an element only through those before it. |
/// | the same after every element, with `panic = "abort"` | A type might panic at a made-up sample. |
/// | inside `ByName`: a `Value`, a struct with `flatten`, an enum with `tag` or `untagged` | Serde does not tell their names. |
/// | an enum whose hand-written `Deserialize` does not identify variants by both name and index | Its positions are unknown. |
/// | an array of more than 256 elements; more than 8 levels of options, collections and tuples in one field; more than 128 levels in all | These limits bound the time of a start. |
/// | a whole shape of more than 384 KiB as JSON | It must fit into a message. The node logs a warning. |
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape(pub(super) Arc<Types>);

/// The content of a [`Shape`], in the form in which it is stored and sent.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Types {
    pub(super) command: TypeShape,
    response: TypeShape,
    /// `None` in a shape that was stored or received: only the running program has its types.
    #[serde(skip)]
    pub(super) code: Option<TypeReaders>,
    /// `None` if the variants were not tested for this, which needs the types' `Serialize`.
    #[serde(skip)]
    pub(super) shifted: Option<Shifted>,
}

/// The variants that follow a skipped one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shifted {
    pub(super) commands: Variants,
    pub(super) responses: Variants,
}

/// The running program's types, from which its shape can be read again with new samples.
#[derive(Clone, Copy, Debug)]
pub(super) struct TypeReaders {
    command: TypeReader,
    response: TypeReader,
    pub(super) retired_fields: &'static [&'static str],
}

/// The largest shape as JSON. With its used variants, it must fit into a message.
const BYTES_MAX: usize = 384 << 10;
const UPDATE: &str = "UPDATE_SHAPE";

impl Shape {
    /// The shape of commands of type `C`, and of responses of type `R`.
    pub fn of<C: DeserializeOwned, R: DeserializeOwned>() -> Self {
        Self::of_types([TypeReader::of::<C>(), TypeReader::of::<R>()], &[])
    }

    /// As [`Shape::of`], with the facts that need more than `Deserialize`.
    pub(crate) fn of_program<C: Serialize + DeserializeOwned, R: Serialize + DeserializeOwned>(
        retired_fields: &'static [&'static str],
    ) -> Self {
        Self::of_types(
            [
                TypeReader::of_commands::<C>(),
                TypeReader::of_commands::<R>(),
            ],
            retired_fields,
        )
    }

    /// Compares this shape with the one in a file that you keep under version control.
    ///
    /// With the environment variable `UPDATE_SHAPE=1`, it creates the file, or updates it after a safe edit. To accept an
    /// unsafe edit, delete the file first.
    ///
    /// # Errors
    /// [`Failure`] names an edit after which the program would misread stored data. It also fails if the file is missing or
    /// outdated, because only the variants in the file are protected.
    pub fn check_file(&self, path: impl AsRef<Path>) -> Result<(), Failure> {
        let may_update = std::env::var_os(UPDATE).is_some_and(|value| value == "1");
        self.check_or_update(path.as_ref(), may_update)
    }

    pub(super) fn of_types(
        [command, response]: [TypeReader; 2],
        retired_fields: &'static [&'static str],
    ) -> Self {
        let code = TypeReaders {
            command,
            response,
            retired_fields,
        };
        let whole = code.read(&RealSamples::new());
        if whole.fits() {
            return whole;
        }

        tracing::warn!(
            "the types of the commands and responses are too large to record, so some or all of their changes are not checked"
        );
        let smaller = whole.without_names();
        if smaller.fits() {
            smaller
        } else {
            Self(Arc::default())
        }
    }

    /// The running program's shape, including the parts that these real samples reveal.
    pub(super) fn opened(&self, samples: &RealSamples) -> Self {
        self.0
            .code
            .filter(|_| !samples.is_empty() && self.0.command.has_opaque_part())
            .map(|code| code.read(samples))
            .filter(Self::fits)
            .unwrap_or_else(|| self.clone())
    }

    /// The running program's shape without the names in its `ByName` values.
    pub(super) fn without_names(&self) -> Self {
        let Some(code) = self.0.code else {
            return self.clone();
        };

        Self(Arc::new(Types {
            command: code.command.shape_without_names(),
            response: code.response.shape_without_names(),
            code: Some(code),
            shifted: None,
        }))
    }

    /// The first variant of the commands, or of the responses, that follows a skipped one.
    pub(super) fn first_shifted(&self) -> Option<Mismatch> {
        self.first_shifted_command(&self.0.command.variants())
            .or_else(|| self.first_shifted_response())
    }

    pub(super) fn first_shifted_command(&self, among: &Variants) -> Option<Mismatch> {
        let shifted = &self.0.shifted.as_ref()?.commands;
        let variant = shifted.intersection(among).next()?;
        Some(Mismatch::shifted(&self.0.command, *variant))
    }

    pub(super) fn first_shifted_response(&self) -> Option<Mismatch> {
        let variant = self.0.shifted.as_ref()?.responses.first()?;
        Some(Mismatch::shifted(&self.0.response, *variant))
    }

    fn fits(&self) -> bool {
        to_json(&*self.0).len() <= BYTES_MAX
    }

    fn check_or_update(&self, path: &Path, may_update: bool) -> Result<(), Failure> {
        let name = path.display();
        let state = match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => "is missing",
            read => {
                let bytes = read.or_fail(|| format!("cannot read {name}"))?;
                let types =
                    serde_json::from_slice(&bytes).or_fail(|| format!("{name} is not a shape"))?;
                let stored = Self(Arc::new(types));
                // An upgrade of the library alone must not fail the test.
                if stored == *self || (!may_update && stored == self.without_names()) {
                    return Ok(());
                }

                let compared = self.compare(&stored, &stored.0.command.variants());
                if let Some(mismatch) = compared.mismatches.first() {
                    return Err(Failure::new(format!(
                        "this program would misread the data that {name} describes: {mismatch}"
                    )));
                }
                "is outdated after a safe edit"
            }
        };

        if !may_update {
            return Err(Failure::new(format!(
                "{name} {state}: run this test with {UPDATE}=1, and commit the file"
            )));
        }
        let cannot = || format!("cannot write {name}");
        let text = serde_json::to_string_pretty(&*self.0).or_fail(cannot)?;
        fs::write(path, text + "\n").or_fail(cannot)
    }

    /// Compares with the shape of stored data, whose commands contain only the variants `used`.
    pub(super) fn compare(&self, stored: &Self, used: &Variants) -> Comparison {
        let mut commands = self.compare_commands(stored, used);
        let old = &stored.0.response;
        let mut responses = self.0.response.compare(old, &old.variants(), "response");

        // An unknown response fails one request and stops no replica, so it must not prevent a rollback.
        responses
            .mismatches
            .retain(|mismatch| !mismatch.is_missing_variant() && !mismatch.is_required_field());
        commands.mismatches.append(&mut responses.mismatches);
        commands.doubtful.append(&mut responses.doubtful);
        commands
    }

    pub(super) fn compare_commands(&self, stored: &Self, used: &Variants) -> Comparison {
        self.0.command.compare(&stored.0.command, used, "command")
    }

    /// Names the change from `stored` to this shape, so that an override that stays in a file permits no later change.
    pub(super) fn change_id(&self, stored: &Self) -> String {
        format!("{:016x}", xxh3_64(&to_json(&[&*stored.0, &*self.0])))
    }
}

impl TypeReaders {
    fn read(self, samples: &RealSamples) -> Shape {
        let made_up = RealSamples::new();
        let command = self.command.shape(samples);
        let response = self.response.shape(&made_up);

        // Without the real samples, so that every start of a program has the same result.
        let shifted = self
            .command
            .shifted_variants(&command, &made_up)
            .map(|commands| Shifted {
                commands,
                responses: self
                    .response
                    .shifted_variants(&response, &made_up)
                    .unwrap_or_default(),
            });

        Shape(Arc::new(Types {
            command,
            response,
            code: Some(self),
            shifted,
        }))
    }
}

impl Types {
    /// Reads the shape of the commands again. `None` unless they are those of the running program.
    pub(super) fn reader(&self) -> Option<TypeReader> {
        Some(self.code?.command)
    }
}

impl PartialEq for Types {
    fn eq(&self, other: &Self) -> bool {
        self.command == other.command && self.response == other.response
    }
}

impl Eq for Types {}

pub(super) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("the maps of this module have texts as keys")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_release_0_1_5_stays_valid_until_it_is_updated() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let released = r#"{"command":{"root":{"tuple":["checked_bytes","opaque"]},"types":[]},"response":{"root":"opaque","types":[]}}"#;
        fs::write(&file, released).unwrap();

        let shape = Shape::of::<(crate::ByName<u8>, bool), serde_json::Value>();
        shape.check_or_update(file.path(), false).unwrap();
        shape.check_or_update(file.path(), true).unwrap();
        assert!(fs::read_to_string(&file).unwrap().contains("by_name"));
    }

    #[test]
    fn a_file_is_updated_only_on_request_and_only_after_a_safe_edit() {
        let place = tempfile::tempdir().unwrap();
        let path = place.path().join("commands.shape");
        let failure = |shape: &Shape, may_update| {
            shape
                .check_or_update(&path, may_update)
                .unwrap_err()
                .to_string()
        };

        let first = Shape::of::<u32, u8>();
        assert!(failure(&first, false).contains("is missing"));
        first.check_or_update(&path, true).unwrap();

        let unsafe_edit = Shape::of::<u32, u16>();
        assert!(failure(&unsafe_edit, true).contains("response was u8, and is u16 now"));
        first.check_or_update(&path, false).unwrap();

        let safe_edit = Shape::of::<(u32,), u8>();
        assert!(failure(&safe_edit, false).contains("is outdated"));
        safe_edit.check_or_update(&path, true).unwrap();
        safe_edit.check_or_update(&path, false).unwrap();
    }
}
