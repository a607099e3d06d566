//! Loads a snapshot or a backup of a state, which a different build may have written.
//!
//! The other build may have had fields that this one lacks. So its state is [searched for dropped
//! values](crate::edits::dropped), and rejected if it would lose data. This build's own snapshots skip the search.

use std::cell::Cell;
use std::io::{self, Read};

use raft_core::StateMachineError;
use raft_core::id::GroupId;
use raft_core::internal::program::{filter_panic_hook, not_understood};
use raft_core::internal::states::{Spellings, skip_sessions};

use super::draining::Draining;
use super::format::{HEADER_BYTES, Writer, decode, encode, is_written_by, split_header, trailer};
use super::load_context::LoadContext;
use super::state_type::{
    AnyState, Decoded, Encoding, ErrorPaths, StateType, StoredEncoding, input,
};
use crate::edits::dropped::{
    Author, Decoder, DroppedField, Loss, LossPolicy, Occurrence, dropped_fields,
};
use crate::edits::message_pack::{Marks, is_empty, take_value};

/// A state that is only tested keeps its encoding while it is decoded, up to this size, so that an error can name its
/// path.
const REREAD_BYTES_MAX: usize = 8 << 20;

impl StateType {
    /// Loads a state. Fails if it cannot be decoded, or would lose a value that the [`LossPolicy`] protects. A replica
    /// that has received such a state waits for an upgrade. `group` is `None` if the state is only tested.
    pub(crate) fn load(
        self,
        loading: &LoadContext,
        group: Option<GroupId>,
        from: &mut dyn Read,
    ) -> Decoded {
        let mut stored = Vec::new();
        from.read_to_end(&mut stored)?;

        let kept = if is_written_by(&stored, loading.build()) {
            None
        } else {
            self.check_losses(loading, group, &stored)
                .inspect_err(|_| {
                    if group.is_some() {
                        loading.note_rejection();
                    }
                })?
        };

        if let Some(state) = kept {
            return Ok(state);
        }

        // Finding the path of an error takes a second reading. A build has already loaded what it wrote, so a large
        // encoding is not kept for that.
        let (state, _) = match group {
            None if stored.len() <= REREAD_BYTES_MAX => self.load_unchecked(&stored)?,
            None | Some(_) => self.read(ErrorPaths::Untracked, &mut Draining::new(stored))?,
        };
        Ok(state)
    }

    /// Fails if the state would lose data. Returns the decoded state, unless the search had to free it.
    fn check_losses(
        self,
        loading: &LoadContext,
        group: Option<GroupId>,
        stored: &[u8],
    ) -> Result<Option<Box<dyn AnyState>>, StateMachineError> {
        let (state, writer) = self.load_unchecked(stored)?;
        let author = Author {
            revision: writer.revision,
            id: writer.id(),
            retired_fields: writer.retired_fields().collect(),
        };
        let policy = LossPolicy::new(
            author,
            self.retired_fields,
            self.list_of_retired,
            loading.accepted(),
        );

        let has_dropped_blank = Cell::new(false);
        let (dropped, state) = self.dropped(stored, state, &|field| {
            let loss = policy.judge(field);
            has_dropped_blank.update(|earlier| earlier || loss == Loss::Harmless);
            loss
        });
        if let Some(rejection) = policy.rejection(&dropped) {
            return Err(not_understood(rejection));
        }

        // The snapshot lists a retired field that this program does not, as after a rollback. If it stayed, a later
        // release could not retire that field.
        let has_withdrawn_entry = writer
            .retired_fields()
            .any(|entry| !self.retired_fields.contains(&entry));
        let is_outdated = has_dropped_blank.get() || !dropped.is_empty() || has_withdrawn_entry;
        if let Some(group) = group.filter(|_| is_outdated) {
            loading.note_outdated(group);
        }
        for field in dropped {
            tracing::warn!(field = ?field.path, "dropped a field of the stored state that this program does not have");
        }
        Ok(state)
    }

    /// Tests that a snapshot, which begins with the session table, would load. Skips one that is not MessagePack,
    /// unless it `must_be_state`.
    pub(crate) fn check_snapshot(
        self,
        loading: &LoadContext,
        snapshot: &mut dyn Read,
        must_be_state: bool,
    ) -> Result<(), StateMachineError> {
        let mut rest = skip_sessions(snapshot)?;
        let mut header = Vec::new();
        rest.by_ref()
            .take(HEADER_BYTES as u64)
            .read_to_end(&mut header)?;

        if must_be_state || split_header(&header).is_some() {
            self.load(loading, None, &mut header.as_slice().chain(rest))?;
        }
        Ok(())
    }

    /// The names of the fields that the restore of `backup` drops.
    pub(crate) fn dropped_by_restore(
        self,
        backup: &[u8],
    ) -> Result<Vec<String>, StateMachineError> {
        let (_, stored) = split_sessions(backup)?;
        let (state, _) = self.load_unchecked(stored)?;

        let (dropped, _) = self.dropped(stored, state, &loss_in_restore);
        Ok(dropped.into_iter().map(|field| field.name).collect())
    }

    /// Rewrites a backup without the fields that this program lacks, which a restore may drop. `None` if it has no such
    /// field. Also `None` if it does not load, which the restore's check then reports.
    pub(crate) fn convert_backup(self, loading: &LoadContext, backup: &[u8]) -> Option<Vec<u8>> {
        if is_written_by(backup, loading.build()) {
            return None;
        }

        let (sessions, stored) = split_sessions(backup).ok()?;
        let (state, _) = self.load_unchecked(stored).ok()?;
        let (dropped, _) = self.dropped(stored, state, &loss_in_restore);
        if dropped.is_empty() {
            return None;
        }

        let (state, _) = self.load_unchecked(stored).ok()?;
        let (_, spellings) = self.prepare(&*state, loading);
        let mut converted = sessions.to_vec();
        encode(&*state, self.encoding, &spellings, &mut converted).ok()?;
        converted.extend(trailer(self, loading).ok()?);

        for field in dropped {
            tracing::warn!(field = ?field.path, "the restore drops a field of the backup that this program does not have");
        }
        Some(converted)
    }

    fn load_unchecked(
        self,
        stored: &[u8],
    ) -> Result<(Box<dyn AnyState>, Writer), StateMachineError> {
        self.read(ErrorPaths::Untracked, &mut &*stored)
            .or_else(|_| self.read(ErrorPaths::Tracked, &mut &*stored))
    }

    fn read(
        self,
        paths: ErrorPaths,
        from: &mut dyn Read,
    ) -> Result<(Box<dyn AnyState>, Writer), StateMachineError> {
        let mut from = input(from);
        let state = decode(self, paths, &mut from).map_err(|error| unreadable(&error))?;

        let mut rest = Vec::new();
        from.read_to_end(&mut rest)?;
        Ok((state, Writer::of(&rest)))
    }

    /// Compares the `stored` bytes with the `state` that was loaded from them. JSON names no writer, and is not compared.
    ///
    /// Gives the state back, unless it was freed to make room for a trial.
    fn dropped(
        self,
        stored: &[u8],
        state: Box<dyn AnyState>,
        judge: &dyn Fn(&Occurrence<'_>) -> Loss,
    ) -> (Vec<DroppedField>, Option<Box<dyn AnyState>>) {
        let Some((marks, body)) = body_of(stored) else {
            return (Vec::new(), Some(state));
        };

        // A state that cannot be written is reported at its next snapshot.
        let rewrite = |state: &dyn AnyState| {
            let mut rewritten = Vec::with_capacity(stored.len());
            encode(
                state,
                Encoding::MessagePack,
                &Spellings::default(),
                &mut rewritten,
            )
            .ok()?;
            rewritten.drain(..HEADER_BYTES);
            Some(rewritten)
        };
        let Some(rewritten) = rewrite(&*state) else {
            return (Vec::new(), Some(state));
        };

        let state = Cell::new(Some(state));
        let load = |from: &mut dyn Read| {
            drop(state.take());
            filter_panic_hook();
            (self.decode)(
                StoredEncoding::MessagePack(marks),
                ErrorPaths::Untracked,
                &mut input(from),
            )
            .ok()
        };
        let decoder = Decoder {
            loads: &|from| load(from).is_some(),
            rewrites: &|from| rewrite(&*load(from)?),
            is_state: true,
        };

        let dropped = dropped_fields(body, &rewritten, decoder, judge);
        (dropped, state.take())
    }
}

/// The MessagePack between the header and the trailer.
fn body_of(stored: &[u8]) -> Option<(Marks, &[u8])> {
    let (marks, mut rest) = split_header(stored)?;
    Some((marks, take_value(&mut rest)?))
}

/// The table of sessions in a backup, and the state after it.
fn split_sessions(backup: &[u8]) -> Result<(&[u8], &[u8]), StateMachineError> {
    let mut rest = backup;
    let state_bytes = io::copy(&mut skip_sessions(&mut rest)?, &mut io::sink())?;
    let state_bytes = usize::try_from(state_bytes).map_err(StateMachineError::new)?;
    Ok(backup.split_at(backup.len() - state_bytes))
}

/// A restore may drop any field, because the operator has asked for it. Its plan lists them, even those that are zero.
fn loss_in_restore(field: &Occurrence<'_>) -> Loss {
    if field.is_blank && is_empty(field.value) {
        Loss::Harmless
    } else {
        Loss::Allowed
    }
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
    use std::collections::BTreeMap;
    use std::sync::Arc;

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

    #[derive(Serialize, Deserialize)]
    struct Hotline {
        #[serde(default = "emergency")]
        hotline: u16,
    }

    fn emergency() -> u16 {
        112
    }

    const PHONE: Phone = Phone { phone: Some(555) };

    struct Program(StateType, LoadContext);

    impl Program {
        fn new<S: Serialize + DeserializeOwned + Send + 'static>(
            build: &str,
            retired_fields: &'static [&'static str],
        ) -> Self {
            let loading = LoadContext::new("State");
            loading.begin(BuildId::of(build.as_bytes()), Some(Vec::new()));
            let state_type = StateType::of::<S>(Encoding::MessagePack, retired_fields);
            Self(state_type, loading)
        }

        fn write(&self, state: &dyn AnyState) -> Vec<u8> {
            let mut stored = Vec::new();
            encode(
                state,
                Encoding::MessagePack,
                &Spellings::default(),
                &mut stored,
            )
            .unwrap();
            stored.extend(trailer(self.0, &self.1).unwrap());
            stored
        }

        fn load(&self, mut stored: &[u8]) -> Result<(), String> {
            let loaded = self.0.load(&self.1, None, &mut stored);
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
    fn a_variant_that_a_catch_all_takes_is_dropped_like_a_field() {
        #[derive(Serialize, Deserialize)]
        enum Status {
            #[serde(other)]
            Unknown,
        }

        type Statuses = BTreeMap<u8, Status>;
        let stored =
            Program::new::<BTreeMap<u8, String>>("old", &[]).write(&BTreeMap::from([(1, "Paid")]));

        let new = Program::new::<Statuses>("new", &[]);
        let error = new.load(&stored).unwrap_err();
        assert!(error.contains(r#"rename = "Paid""#), "{error}");
        assert_eq!(new.0.dropped_by_restore(&stored).unwrap(), ["Paid"]);

        let (_, advice) = error.split_once("accept_loss = ").unwrap();
        new.1
            .begin(BuildId::of(b"new"), serde_json::from_str(advice).unwrap());
        new.load(&stored).unwrap();

        assert!(error.contains(r#"add "*.Paid""#), "{error}");
        Program::new::<Statuses>("new", &["*.Paid"])
            .load(&stored)
            .unwrap();
    }

    #[test]
    fn a_value_that_cannot_be_read_is_named_by_its_path() {
        let stored = Program::new::<(Plain,)>("old", &[]).write(&(Plain {},));

        for build in ["old", "new"] {
            let error = Program::new::<(u8,)>(build, &[]).load(&stored).unwrap_err();
            assert!(error.contains("state: [0]: "), "{error}");
        }
    }

    #[test]
    fn a_loss_is_accepted_for_one_path_and_one_writer() {
        let stored = Program::new::<Phone>("new", &[]).write(&PHONE);
        let old = Program::new::<Plain>("old", &[]);

        let error = old.load(&stored).unwrap_err();
        let (_, advice) = error.split_once("accept_loss = ").unwrap();
        old.1
            .begin(BuildId::of(b"old"), serde_json::from_str(advice).unwrap());
        old.load(&stored).unwrap();

        let other_field = Program::new::<Mobile>("new", &[]).write(&Mobile { mobile: Some(7) });
        let other_writer = Program::new::<Phone>("newer", &[]).write(&PHONE);
        assert!(old.load(&other_field).is_err());
        assert!(old.load(&other_writer).is_err());
    }

    #[test]
    fn an_entry_that_the_writer_had_already_covers_nothing() {
        let stored = Program::new::<Phone>("old", &["phone"]).write(&PHONE);
        let error = Program::new::<Mobile>("new", &["phone"])
            .load(&stored)
            .unwrap_err();
        assert!(error.contains("had it already"), "{error}");
    }

    #[test]
    fn a_snapshot_with_the_entry_of_a_withdrawn_release_is_outdated() {
        let stored = Program::new::<Phone>("withdrawn", &["fax"]).write(&PHONE);

        for (retired_fields, outdated) in [(&["fax"][..], 0), (&[], 1)] {
            let Program(state_type, loading) = Program::new::<Phone>("other", retired_fields);
            let group = Some(GroupId::default());

            let loaded = state_type.load(&loading, group, &mut stored.as_slice());
            assert!(loaded.is_ok());
            assert_eq!(loading.outdated_groups().len(), outdated);
        }
    }

    #[test]
    fn a_zero_is_dropped_unless_a_different_default_may_take_its_place() {
        for phone in [None, Some(0)] {
            let stored = Program::new::<Phone>("old", &[]).write(&Phone { phone });
            Program::new::<Mobile>("new", &[]).load(&stored).unwrap();
            assert!(Program::new::<Hotline>("new", &[]).load(&stored).is_err());
        }
    }

    #[test]
    fn a_field_that_is_no_longer_written_must_be_retired() {
        #[derive(Serialize, Deserialize)]
        struct Hidden {
            #[serde(rename = "phone", skip_serializing)]
            _phone: Option<u16>,
        }

        let stored = Program::new::<Phone>("old", &[]).write(&PHONE);
        let error = Program::new::<Hidden>("new", &[])
            .load(&stored)
            .unwrap_err();
        assert!(error.contains("skip_serializing"), "{error}");

        let retiring = Program::new::<Hidden>("new", &["phone"]);
        retiring.load(&stored).unwrap();
        assert_eq!(retiring.0.dropped_by_restore(&stored).unwrap(), ["phone"]);
    }

    #[test]
    fn a_trial_does_not_hold_a_second_state() {
        thread_local!(static STATES: Arc<()> = Arc::default());

        #[derive(Serialize, Deserialize)]
        struct Counted {
            #[serde(skip, default = "only_one")]
            _token: Arc<()>,
        }

        fn only_one() -> Arc<()> {
            assert_eq!(STATES.with(Arc::strong_count), 1);
            STATES.with(Arc::clone)
        }

        // A trial that panics finds nothing.
        let stored = Program::new::<Phone>("old", &[]).write(&PHONE);
        assert!(Program::new::<Counted>("new", &[]).load(&stored).is_err());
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

        let revision_2 = [b"\xc1\x01\x81\xa4note\xc0\xc1\x02".as_slice(), &[0; 24]].concat();
        Program::new::<Hotline>("new", &[])
            .load(&revision_2)
            .unwrap();
    }

    #[test]
    fn a_restore_lists_and_removes_the_fields_that_the_program_lacks() {
        let backup = Program::new::<Phone>("old", &[]).write(&PHONE);
        let Program(state_type, loading) = Program::new::<Mobile>("new", &[]);
        assert_eq!(state_type.dropped_by_restore(&backup).unwrap(), ["phone"]);

        let converted = state_type.convert_backup(&loading, &backup).unwrap();
        Program::new::<Mobile>("rebuilt", &[])
            .load(&converted)
            .unwrap();

        let Program(state_type, loading) = Program::new::<Aliased>("new", &[]);
        assert_eq!(state_type.convert_backup(&loading, &backup), None);
    }

    #[test]
    fn revisions_2_and_3_are_pinned() {
        let number = |byte| [byte, 0, 0, 0, 0, 0, 0, 0];
        let retired = [&number(1)[..], &number(1), b"a"].concat();
        let second = [
            &b"\xc1\x02"[..],
            &retired,
            &number(1),
            &number(7),
            &number(9),
        ]
        .concat();
        let third = [&b"\xc1\x03"[..], &retired, &number(9)].concat();

        for stored in [&second, &third] {
            let origin = Writer::of(stored).origin.unwrap();
            assert_eq!(origin.retired_fields, ["a"]);
            assert!(is_written_by(stored, origin.build));
        }

        let written = Program::new::<Plain>("any", &["a"]).write(&Plain {});
        assert_eq!(written[3..written.len() - 8], third[..third.len() - 8]);
    }
}
