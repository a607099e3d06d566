//! [`Replicated`]: the trait for a state in memory, for which an application writes only `apply`.

use std::any::type_name;

use raft_core::EntryMeta;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A state that every node keeps in memory, and changes by the same commands in the same order.
///
/// Snapshots and backups hold the state as MessagePack with the names of fields, so a field that you add later needs
/// `#[serde(default)]`, and one that you rename needs `#[serde(rename)]`. One that you remove belongs in
/// [`RETIRED_FIELDS`](Replicated::RETIRED_FIELDS).
///
/// Keep a large binary value in `bytes::Bytes`, in the state and in commands. Serde copies that whole, and handles each element of a `Vec<u8>`.
///
/// Each snapshot is loaded once before it is stored, which needs the memory for a second state. If it does not load as
/// the same state, the node keeps its log, and the health verdict names the field.
///
/// Commands wait while a snapshot is encoded, and while the state is hashed for a
/// [verification](raft_core::Node::verify), unless the state offers a [frozen copy](Replicated::frozen_copy).
///
/// For a machine of your own with the same snapshots, use a [`StateCodec`](crate::StateCodec). To write them yourself, use
/// [`Group::of_machine`](crate::Group::of_machine). For a state in a database, use [`Group::on_disk`](crate::Group::on_disk).
///
/// # A snapshot that does not load
///
/// Serde can write values that it cannot read back. The replica then serves as before, but its backups fail and its log grows.
/// At the first failure, the state is encoded once more to find the field. If a command has removed the value by then, only a later
/// failure names it.
///
/// | usual cause | fix |
/// |---|---|
/// | `skip_serializing_if` without `default` | Add `#[serde(default)]`. |
/// | an `IpAddr` or a 128-bit integer within `tag`, `untagged` or `flatten` | Store it as a `String`. |
/// | `apply` makes a value that `try_from` or `deserialize_with` rejects or changes | Accept the value there. |
/// | `skip_deserializing` on a field that `apply` changes | Remove it. |
/// | a `default` that is not the value which `skip_serializing_if` leaves out | Make them agree. |
/// | an `untagged` variant that is read as an earlier one, such as a `u64` as an `i64` | Give the enum a tag. |
/// | `None` in a flattened `Option` of a struct whose fields are all optional, which serde reads as `Some` | Remove the `Option` or the `flatten`. |
/// | a flattened enum beside a flattened map, which gets its fields too | Remove one `flatten`. |
///
/// Only what the state's `Serialize` writes is compared. So `untagged` variants that write the same bytes count as one
/// value, and are read as the first of them. A type's own conversion of a text, of bytes or of a float is not compared.
pub trait Replicated: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The commands. Use an enum, even for one command. They are stored in the log: add variants at the end, and never change or remove one.
    /// [`ByName`](crate::ByName) allows the serde features that need names, and optional fields that you add later.
    type Command: Serialize + DeserializeOwned + Send;
    /// The responses, which [`Group::execute`](crate::Group::execute) returns.
    type Response: Serialize + DeserializeOwned;

    /// The latest version of the commands. See [`TypedStateMachine::COMMAND_VERSION`](raft_core::TypedStateMachine::COMMAND_VERSION).
    ///
    /// This counter declares its new command:
    ///
    /// ```
    /// use raft_service::{EntryMeta, Replicated};
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Default, Serialize, Deserialize)]
    /// struct Counter {
    ///     value: u64,
    /// }
    ///
    /// #[derive(Serialize, Deserialize)]
    /// enum Command {
    ///     Add(u64),
    ///     Reset, // New in version 1.
    /// }
    ///
    /// #[derive(Serialize, Deserialize)]
    /// enum Response {
    ///     Value(u64),
    /// }
    ///
    /// impl Replicated for Counter {
    ///     type Command = Command;
    ///     type Response = Response;
    ///
    ///     const COMMAND_VERSION: u16 = 1;
    ///
    ///     fn version_of(command: &Command) -> u16 {
    ///         match command {
    ///             Command::Add(_) => 0,
    ///             Command::Reset => 1,
    ///         }
    ///     }
    ///
    ///     fn apply(&mut self, _: EntryMeta, command: Command) -> Response {
    ///         self.value = match command {
    ///             Command::Add(amount) => self.value.wrapping_add(amount),
    ///             Command::Reset => 0,
    ///         };
    ///         Response::Value(self.value)
    ///     }
    /// }
    /// ```
    const COMMAND_VERSION: u16 = 0;

    /// Whether it is harmless to apply any command twice, even with other commands in between. Commands are then retried
    /// without a session, so members need no [`Sessions`](raft_core::sessions::Sessions).
    const IDEMPOTENT: bool = false;

    /// The first [command version](Replicated::COMMAND_VERSION) whose programs have
    /// [`Sessions`](raft_core::sessions::Sessions), for a rolling upgrade from a program without them.
    ///
    /// A command that is sent in a session would stop a member without sessions. So a node treats commands as
    /// [idempotent](Replicated::IDEMPOTENT) until its log has a command of this version, and applies later ones exactly
    /// once. With the default of 0, they are always applied exactly once.
    const SESSIONS_SINCE: u16 = 0;

    /// The stored names of the fields that you have removed from the state, and whose values may be dropped.
    ///
    /// A program does not load a state that has a value in any other field that the program lacks. The same holds for a
    /// variant that `#[serde(other)]` would swallow.
    ///
    /// An entry is the path that the error prints, such as `"orders.*.note"`, with `*` for any key. Its beginning may
    /// be left out, so `"note"` stands for that field in every struct. An entry applies only to snapshots of programs
    /// that did not have the entry yet, so it cannot hide a later edit. Keep it as long as a snapshot may have the
    /// field.
    ///
    /// The release that adds an entry may also remove optional fields of that name from [`ByName`](crate::ByName) in its commands.
    /// Commands are then applied without them, so they must affect nothing but the retired field.
    ///
    /// # Dropped values
    ///
    /// Serde silently skips a stored field that the program lacks. So when a replica loads a state that a different
    /// build has written, it encodes the state again, and compares the two. A field that the program reads and never
    /// writes, as with `#[serde(skip_serializing)]`, counts as one that it lacks, even if its values are null. Order,
    /// aliases, wider numbers, added fields, and values that `from` or `try_from` converts make no difference. The rule
    /// is the same in an upgrade and a rollback, and for a local snapshot and a received one:
    ///
    /// | a stored field that the program lacks | result |
    /// |---|---|
    /// | is always null, empty, zero or `false` | The state loads, unless the program fills a missing field of that struct with any other default, or the zero is in an `Option`. |
    /// | is retired, or the configuration key `accept_loss` names it | The state loads, with a warning in the log. |
    /// | is in a backup | The backup loads. Without `--yes`, `raftctl restore` lists the fields. |
    /// | is in a state with format revision 1 | The state loads, unless the struct has a new field of a similar type. |
    /// | is in a state without a revision, or in JSON | The state loads. |
    /// | in any other case | The state is rejected. A running member waits for an upgrade. |
    ///
    /// Only stored data counts, so two losses go unnoticed:
    ///
    /// - `Some(false)` has the bytes of `false`. It is recognised if a different record has `None`, or if the program writes a new `Option`
    ///   that takes the value. Otherwise it is dropped like a plain zero.
    /// - A field that is in no snapshot yet may get `skip_serializing`, like `skip`. It is then not a part of the state.
    ///
    /// The comparison needs the memory for up to three encoded states beside the loaded one, and 48 bytes for each
    /// record whose type has changed. It loads the state again for each removed or renamed field or variant, but only
    /// once for all structs with the same set of fields. It covers 64 such loads and 128 levels of nesting, and logs a
    /// warning beyond that. The build that wrote a snapshot skips the comparison, and frees the encoded state while it
    /// decodes it.
    const RETIRED_FIELDS: &'static [&'static str] = &[];

    /// Whether snapshots are written as JSON, for a group with members that read nothing else. Both formats are always
    /// read. JSON needs strings or integers as the keys of maps, and does not keep floating-point numbers exactly. A
    /// snapshot with `Some(None)` or `Some(Value::Null)` fails. JSON also
    /// drops a removed or renamed field without an error.
    const JSON_SNAPSHOTS: bool = false;

    /// The [version](raft_core::state_machine::DigestView::version) of the digest by which replicas compare their
    /// states. Raise it if a new program serializes the same state differently, unless it also has a new command
    /// version. A new struct field that is zero, empty or `None` needs neither, unless the struct uses
    /// `#[serde(flatten)]`.
    const DIGEST_VERSION: u32 = 0;

    /// Whether the digest ignores the order in every `Vec`, `VecDeque` and slice, as it does in maps and sets. Set it if
    /// equal states can differ in that order, for instance because `#[serde(into)]` fills a `Vec` from a `HashMap`.
    ///
    /// The state is hashed through its `Serialize`, in which lists and sets look alike. Equal sets can differ in their
    /// order, so by default the order counts only in these types:
    ///
    /// - a `Vec`, `VecDeque`, `LinkedList`, slice, `SmallVec` or `ArrayVec`, or a list of the crates `im`, `imbl` and `rpds`;
    /// - any of these in a newtype, `Box`, `Arc`, `Cow`, `Mutex` or `RwLock`;
    /// - a `Vec` or `VecDeque` in a `#[serde(transparent)]` wrapper, unless the wrapper is directly in a collection or behind a pointer.
    ///   There, use a plain newtype, which has the same snapshots.
    const DIGEST_IGNORES_ORDER: bool = false;

    /// Applies one command. The result may depend only on the state and the arguments: use `at.time` instead of a
    /// clock, and do not iterate over a `HashMap`. If the command makes no sense, say so in the response.
    fn apply(&mut self, at: EntryMeta, command: Self::Command) -> Self::Response;

    /// Returns a copy of the state that later commands do not change. Snapshots and digests are then made from it on a
    /// different thread, and commands wait only for this call. The default returns `None`.
    ///
    /// Return `Some(self.clone())` if that is cheap, because the state consists of persistent collections or keeps its large
    /// values in an `Arc`. A deep copy can take longer than the encoding that it avoids.
    ///
    /// Without a copy, commands also wait for one trial load after each start if the state has a nested `Option` or an `Option<Value>`.
    ///
    /// The copy must serialize as the state does now. So it must not share anything that `apply` changes in place, such as
    /// an `Arc<Mutex<_>>`: its snapshot would contain later commands, and a restart would apply them twice.
    ///
    /// Adding or removing the method changes neither the snapshots nor the digest. The following copy takes time for each document, but
    /// none for its text. A persistent map, such as that of the crate `immutable-chunkmap`, is copied in constant time.
    ///
    /// ```
    /// use std::collections::BTreeMap;
    /// use std::sync::Arc;
    ///
    /// use raft_service::{EntryMeta, Replicated};
    /// use serde::{Deserialize, Serialize};
    ///
    /// #[derive(Clone, Default, Serialize, Deserialize)]
    /// struct Documents(BTreeMap<u64, Arc<str>>);
    ///
    /// #[derive(Serialize, Deserialize)]
    /// enum Command {
    ///     Put { id: u64, text: String },
    /// }
    ///
    /// impl Replicated for Documents {
    ///     type Command = Command;
    ///     type Response = ();
    ///
    ///     fn apply(&mut self, _: EntryMeta, command: Command) {
    ///         let Command::Put { id, text } = command;
    ///         self.0.insert(id, text.into());
    ///     }
    ///
    ///     fn frozen_copy(&self) -> Option<Self> {
    ///         Some(self.clone())
    ///     }
    /// }
    /// ```
    fn frozen_copy(&self) -> Option<Self> {
        None
    }

    /// The version in which `command` was added.
    fn version_of(command: &Self::Command) -> u16 {
        let _ = command;
        0
    }

    /// An older command that takes the place of `command` while a member does not know it, as in a rolling upgrade. By default
    /// there is none, and the command is retried until the timeout.
    ///
    /// This works for a new variant, a new field in [`ByName`](crate::ByName) and a declared version. The fallback may
    /// have a fallback too, up to 256 in a row. A fallback with a later version than its command is ignored.
    fn fallback(command: Self::Command) -> Option<Self::Command> {
        let _ = command;
        None
    }

    /// The kind that backups record; a backup of a different kind is rejected. The default is the crate and the name of
    /// the type, such as `locks::Locks`. If you rename either, return the former kind.
    fn backup_kind() -> String {
        let name = type_name::<Self>();
        let path = name.split('<').next().unwrap_or(name);
        match (path.split_once("::"), path.rsplit_once("::")) {
            (Some((first, _)), Some((_, last))) => format!("{first}::{last}"),
            _ => path.to_owned(),
        }
    }
}
