//! The shape of a program's commands and responses.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use raft_admin::failure::{Failure, OrFail};
use raft_core::internal::program::{
    Comparison, RealSamples, TypeReader, TypeShape, Variants, shapes_of,
};
use raft_core::state_machine::CommandVersions;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

/// The meaning of each position in encoded commands and responses, as read from their `Deserialize`.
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shape(pub(super) Arc<Types>);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Types {
    pub(super) command: TypeShape,
    response: TypeShape,
    /// Reads the shape of the commands again. Only the running program has it.
    #[serde(skip)]
    pub(super) reader: Option<TypeReader>,
}

/// The commands that a program knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Program {
    #[serde(with = "as_types")]
    pub(crate) shape: Shape,
    /// The latest command version. `None` if the groups of a host may have different ones.
    pub(super) version: Option<u16>,
}

/// The largest shape as JSON. With its used variants, it must fit into a message.
const BYTES_MAX: usize = 384 << 10;
const UPDATE: &str = "UPDATE_SHAPE";

impl Shape {
    /// The shape of commands of type `C`, and of responses of type `R`.
    pub fn of<C: DeserializeOwned, R: DeserializeOwned>() -> Self {
        let reader = TypeReader::of::<C>();
        let command = reader.shape(&RealSamples::new());
        Self::new(command, TypeShape::of::<R>(), Some(reader))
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

    fn new(command: TypeShape, response: TypeShape, reader: Option<TypeReader>) -> Self {
        let types = Types {
            command,
            response,
            reader,
        };
        if to_json(&types).len() > BYTES_MAX {
            tracing::warn!(
                "the types of the commands and responses are too large to record, so their changes are not checked"
            );
            return Self(Arc::default());
        }
        Self(Arc::new(types))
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
                if stored == *self {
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
        responses.mismatches.retain(|it| !it.is_missing_variant());
        commands.mismatches.append(&mut responses.mismatches);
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

impl PartialEq for Types {
    fn eq(&self, other: &Self) -> bool {
        self.command == other.command && self.response == other.response
    }
}

impl Eq for Types {}

impl Program {
    pub(crate) fn new(shape: Shape, version: Option<u16>) -> Self {
        Self { shape, version }
    }

    /// The program with this machine. `None` if its commands are bytes without versions, and no shape is `declared`.
    pub(crate) fn of_machine(versions: &CommandVersions, declared: Option<Shape>) -> Option<Self> {
        let traced =
            || shapes_of(versions).map(|[command, response]| Shape::new(command, response, None));
        let opaque = || (versions.latest() > 0).then(|| Shape(Arc::default()));
        let shape = declared.or_else(traced).or_else(opaque)?;
        Some(Self::new(shape, Some(versions.latest())))
    }
}

pub(super) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("the maps of this module have texts as keys")
}

/// Keeps the stored form out of the public API of [`Shape`].
mod as_types {
    use serde::{Deserialize as _, Deserializer, Serialize as _, Serializer};

    use super::{Shape, Types};

    pub(super) fn serialize<S: Serializer>(shape: &Shape, to: S) -> Result<S::Ok, S::Error> {
        Types::serialize(&shape.0, to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Shape, D::Error> {
        Ok(Shape(Types::deserialize(from)?.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
