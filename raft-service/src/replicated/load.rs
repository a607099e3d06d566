//! Loads a state that a different build may have written.

use std::io::{self, Read};

use raft_core::StateMachineError;
use raft_core::internal::program::not_understood;
use raft_core::internal::states::skip_sessions;

use super::builds::Builds;
use super::draining::Draining;
use super::dropped_fields::{DroppedField, Occurrence, dropped_fields};
use super::format::{HEADER, Writer, decode, encode, is_written_by, trailer};
use super::message_pack::take_value;
use super::permission::may_drop;
use super::state_type::{Decoded, Encoding, State, StateType, input};

impl StateType {
    /// Fails if a stored value would be dropped without [permission](super::permission). A replica that has received such a
    /// state, or one that it cannot decode, waits for an upgrade.
    pub(super) fn load(self, builds: &Builds, from: &mut dyn Read) -> Decoded {
        let mut stored = Vec::new();
        from.read_to_end(&mut stored)?;

        let (state, writer) = if is_written_by(&stored, builds.own()) {
            self.load_unchecked(&mut Draining::new(stored))?
        } else {
            let (state, writer) = self.load_unchecked(&mut stored.as_slice())?;
            let own = builds.own();
            let dropped = self.dropped(&stored, &*state, &|field| {
                may_drop(field, self.retired_fields, &writer, own)
            });

            accept(&dropped)?;
            (state, writer)
        };

        if let Writer::Known(Some(origin)) = writer {
            builds.learn(origin.build, &origin.earlier);
        }
        Ok(state)
    }

    /// Loads and drops a snapshot with its sessions. Passes over one that is not MessagePack, unless it `must_be_state`.
    pub(crate) fn check_snapshot(
        self,
        builds: &Builds,
        snapshot: &mut dyn Read,
        must_be_state: bool,
    ) -> Result<(), StateMachineError> {
        let mut rest = skip_sessions(snapshot)?;
        let mut header = Vec::new();
        rest.by_ref()
            .take(HEADER.len() as u64)
            .read_to_end(&mut header)?;

        if must_be_state || header == HEADER {
            self.load(builds, &mut header.as_slice().chain(rest))?;
        }
        Ok(())
    }

    /// The names of the fields that the restore of `backup` drops.
    pub(crate) fn dropped_by_restore(
        self,
        backup: &[u8],
    ) -> Result<Vec<String>, StateMachineError> {
        let (_, stored) = split_sessions(backup)?;
        let (state, _) = self.load_unchecked(&mut &*stored)?;

        let dropped = self.dropped(stored, &*state, &|_| true);
        Ok(dropped.into_iter().map(|field| field.name).collect())
    }

    /// The same backup without the fields that this program lacks: the operator has asked for it. `None` if it has no such field.
    /// Also if it does not load, which the check of the restore then reports.
    pub(super) fn convert_backup(self, builds: &Builds, backup: &[u8]) -> Option<Vec<u8>> {
        if is_written_by(backup, builds.own()) {
            return None;
        }

        let (sessions, stored) = split_sessions(backup).ok()?;
        let (state, _) = self.load_unchecked(&mut &*stored).ok()?;
        let dropped = self.dropped(stored, &*state, &|_| true);
        if dropped.is_empty() {
            return None;
        }

        let mut converted = sessions.to_vec();
        encode(&*state, self.encoding, &mut converted).ok()?;
        converted.extend(trailer(self, builds).ok()?);

        for field in dropped {
            tracing::warn!(field = ?field.path, "the restore drops a field of the backup that this program does not have");
        }
        Some(converted)
    }

    fn load_unchecked(
        self,
        from: &mut dyn Read,
    ) -> Result<(Box<dyn State>, Writer), StateMachineError> {
        let mut from = input(from);
        let state = decode(self, &mut from).map_err(|error| unreadable(&error))?;

        let mut rest = Vec::new();
        from.read_to_end(&mut rest)?;
        Ok((state, Writer::of(&rest)))
    }

    /// Compares the `stored` bytes with the `state` that was loaded from them. JSON names no writer, and is not compared.
    fn dropped(
        self,
        stored: &[u8],
        state: &dyn State,
        is_allowed: &dyn Fn(&Occurrence<'_>) -> bool,
    ) -> Vec<DroppedField> {
        let Some(stored) = body_of(stored) else {
            return Vec::new();
        };

        // A state that cannot be written is reported at its next snapshot.
        let mut rewritten = Vec::new();
        if encode(state, Encoding::MessagePack, &mut rewritten).is_err() {
            return Vec::new();
        }

        let rewritten = rewritten.strip_prefix(HEADER).unwrap_or_default();
        let loads =
            |from: &mut dyn Read| (self.decode)(Encoding::MessagePack, &mut input(from)).is_ok();
        dropped_fields(stored, rewritten, &loads, is_allowed)
    }
}

/// The MessagePack between the header and the trailer.
fn body_of(stored: &[u8]) -> Option<&[u8]> {
    take_value(&mut stored.strip_prefix(HEADER)?)
}

/// The table of sessions in a backup, and the state after it.
fn split_sessions(backup: &[u8]) -> Result<(&[u8], &[u8]), StateMachineError> {
    let mut rest = backup;
    let state_bytes = io::copy(&mut skip_sessions(&mut rest)?, &mut io::sink())?;
    let state_bytes = usize::try_from(state_bytes).map_err(StateMachineError::new)?;
    Ok(backup.split_at(backup.len() - state_bytes))
}

fn accept(dropped: &[DroppedField]) -> Result<(), StateMachineError> {
    if let Some(DroppedField { path, name, .. }) = dropped.iter().find(|it| !it.is_allowed) {
        return Err(not_understood(format!(
            "this program would lose the data in `{}` of the stored state. Start the program that wrote it. To rename the field, \
             give it #[serde(rename = {name:?})]. To delete its data, add {name:?} to Replicated::RETIRED_FIELDS",
            path.escape_debug()
        )));
    }

    for field in dropped {
        tracing::warn!(field = ?field.path, "dropped a field of the stored state that this program does not have");
    }
    Ok(())
}

fn unreadable(error: &StateMachineError) -> StateMachineError {
    not_understood(format!(
        "this program cannot read the stored state: {error}. Start the program that wrote it. In a new one, keep the types, keep \
         the stored names with #[serde(rename)], and give new fields #[serde(default)]. Change a new field only in a new \
         command, or the replicas diverge"
    ))
}

#[cfg(test)]
mod tests {
    use raft_core::internal::cluster::BuildId;
    use serde::de::DeserializeOwned;
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Plain {}

    #[derive(Serialize, Deserialize)]
    struct Phone {
        phone: Option<u16>,
    }

    #[derive(Serialize, Deserialize)]
    struct Mobile {
        #[serde(skip_serializing_if = "Option::is_none")]
        mobile: Option<u16>,
    }

    #[derive(Serialize, Deserialize)]
    struct Aliased {
        #[serde(alias = "phone")]
        mobile: Option<u16>,
    }

    const PHONE: Phone = Phone { phone: Some(555) };

    struct Program(StateType, Builds);

    impl Program {
        fn new<S: Serialize + DeserializeOwned + Send + 'static>(
            build: &str,
            retired_fields: &'static [&'static str],
        ) -> Self {
            let builds = Builds::new("State");
            builds.begin(BuildId::of(build.as_bytes()), None);
            let state_type = StateType::of::<S>(Encoding::MessagePack, retired_fields);
            Self(state_type, builds)
        }

        fn write(&self, state: &dyn State) -> Vec<u8> {
            let mut stored = Vec::new();
            encode(state, Encoding::MessagePack, &mut stored).unwrap();
            stored.extend(trailer(self.0, &self.1).unwrap());
            stored
        }

        fn load(&self, mut stored: &[u8]) -> Result<(), String> {
            let loaded = self.0.load(&self.1, &mut stored);
            loaded.map(drop).map_err(|error| error.to_string())
        }
    }

    #[test]
    fn a_value_is_dropped_only_if_its_field_is_retired() {
        let stored = Program::new::<Phone>("old", &[]).write(&PHONE);

        let error = Program::new::<Mobile>("new", &["fax"])
            .load(&stored)
            .unwrap_err();
        assert!(error.contains(r#"rename = "phone""#), "{error}");
        assert!(error.contains("RETIRED_FIELDS"), "{error}");

        Program::new::<Mobile>("new", &["phone"])
            .load(&stored)
            .unwrap();
    }

    #[test]
    fn a_rollback_drops_an_added_field_and_a_different_build_does_not() {
        let old = Program::new::<Phone>("old", &[]);
        let new = Program::new::<Mobile>("new", &["phone"]);
        new.load(&old.write(&PHONE)).unwrap();

        // The restarted build learns its predecessors from its own snapshot.
        let state = Mobile { mobile: Some(7) };
        let restarted = Program::new::<Mobile>("new", &["phone"]);
        restarted.load(&new.write(&state)).unwrap();

        let stored = restarted.write(&state);
        old.load(&stored).unwrap();
        assert!(Program::new::<Phone>("third", &[]).load(&stored).is_err());
    }

    #[test]
    fn a_rollback_does_not_drop_its_own_data_under_a_new_name() {
        let old = Program::new::<Phone>("old", &[]);
        let new = Program::new::<Aliased>("new", &[]);
        new.load(&old.write(&PHONE)).unwrap();

        assert!(
            old.load(&new.write(&Aliased { mobile: Some(555) }))
                .is_err()
        );
    }

    #[test]
    fn the_build_that_wrote_a_state_does_not_compare_it() {
        let stored = Program::new::<Phone>("same", &[]).write(&PHONE);
        Program::new::<Plain>("same", &[]).load(&stored).unwrap();
    }

    #[test]
    fn the_states_of_earlier_releases_load_as_they_did() {
        // The number has the bytes of a revision.
        let without_revision = b"\xc1\x01\x81\xa4note\xcd\xc1\x01".as_slice();
        let revision_1 = [without_revision, b"\xc1\x01"].concat();

        let renamed = Program::new::<Phone>("new", &[]);
        renamed.load(without_revision).unwrap();
        assert!(renamed.load(&revision_1).is_err());
        Program::new::<Plain>("new", &[]).load(&revision_1).unwrap();
    }

    #[test]
    fn a_restore_lists_and_removes_the_fields_that_the_program_lacks() {
        let backup = Program::new::<Phone>("old", &[]).write(&PHONE);
        let Program(state_type, builds) = Program::new::<Mobile>("new", &[]);
        assert_eq!(state_type.dropped_by_restore(&backup).unwrap(), ["phone"]);

        let converted = state_type.convert_backup(&builds, &backup).unwrap();
        Program::new::<Mobile>("rebuilt", &[])
            .load(&converted)
            .unwrap();

        let Program(state_type, builds) = Program::new::<Aliased>("new", &[]);
        assert_eq!(state_type.convert_backup(&builds, &backup), None);
    }

    #[test]
    fn revision_2_is_pinned() {
        let number = |byte| [byte, 0, 0, 0, 0, 0, 0, 0];
        let origin = [
            &number(1)[..],
            &number(1),
            b"a",
            &number(1),
            &number(7),
            &number(9),
        ];
        let stored = [b"\xc1\x02".to_vec(), origin.concat()].concat();

        let Writer::Known(Some(origin)) = Writer::of(&stored) else {
            panic!("the origin is not read");
        };
        assert_eq!(origin.retired_fields, ["a"]);
        assert!(is_written_by(&number(7), origin.earlier[0]));
        assert!(is_written_by(&stored, origin.build));
    }
}
