//! The engine's folder in a data directory: `raft-engine-NAME`, with the database at `data` in it.

use std::path::Path;

use raft_core::internal::stores::{ENGINE_PREFIX, remove_directory};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{DirectoryLock, LogBounds, StoreError, create_directory};
use raft_storage_common::{DatabaseFormat, Format, LONE_KEY, Layout, Paths, Records};

use super::contents::{Contents, engine_error};
use super::database::Database;
use super::engine::KeyValueEngine;
use crate::provider::files::place;
use crate::registry::is_valid_name;

const DATABASE: &str = "data";
const NAME_BYTES_MAX: usize = ENGINE_PREFIX.len() + 32;

/// The files of the engine `E`, and the settings to open them with.
pub(super) struct Folder<'a, E: KeyValueEngine>(&'a E::Settings);

impl<'a, E: KeyValueEngine> Folder<'a, E> {
    /// `concat!` takes only literals, so the folder's name is put together in an array.
    const PADDED_NAME: &'static [u8; NAME_BYTES_MAX] = &padded_name(E::NAME);

    /// Rejects a name that is not safe within a path.
    pub(super) fn new(settings: &'a E::Settings, directory: &Path) -> Result<Self, StoreError> {
        if is_valid_name(E::NAME) {
            return Ok(Self(settings));
        }
        Err(StoreError::Misuse {
            place: place(directory),
            detail: format!(
                "the engine's `NAME` is {:?}: use 1 to 32 lowercase letters, digits, `-` and `_`",
                E::NAME
            ),
        })
    }

    fn engine(&self, folder: &Path) -> Result<E, StoreError> {
        E::open(&folder.join(DATABASE), self.0).map_err(engine_error(&place(folder), "open"))
    }

    fn load(&self, paths: &Paths) -> Result<Contents<E>, StoreError> {
        Contents::load(self.engine(&paths.main)?, paths.place())
    }
}

impl<E: KeyValueEngine> Format for Folder<'_, E> {
    const NAME: &'static str = {
        let (name, _) = Self::PADDED_NAME.split_at(ENGINE_PREFIX.len() + E::NAME.len());
        match str::from_utf8(name) {
            Ok(name) => name,
            Err(_) => unreachable!(),
        }
    };
    const NOUN: &'static str = "database";

    fn create(&self, path: &Path, stable: &StableRecords) -> Result<(), StoreError> {
        remove_directory(path)?;
        create_directory(path)?;

        let place = place(path);
        let store = records::encode_store(Layout::Lone.version(), 0);
        let log = records::encode_log(LONE_KEY, LogBounds::default());
        let stable = records::encode_stable(&place, LONE_KEY, stable)?;
        let first = Records::from([
            (records::STORE.to_owned(), store),
            (records::log_name(LONE_KEY), log),
            (records::stable_name(LONE_KEY), stable),
        ]);
        Contents::create(self.engine(path)?, place, first)
    }

    fn salvage(&self, paths: &Paths) -> Result<StableRecords, StoreError> {
        let contents = self.load(paths)?;
        let sealed = contents.record(&records::stable_name(LONE_KEY))?;
        records::decode_stable(&paths.place(), LONE_KEY, sealed)
    }
}

impl<E: KeyValueEngine> DatabaseFormat for Folder<'_, E> {
    type Database = Database<E>;

    fn open(
        &self,
        paths: &Paths,
        lock: DirectoryLock,
        layout: Layout,
    ) -> Result<Database<E>, StoreError> {
        Database::open(self.load(paths)?, paths, lock, layout)
    }
}

const fn padded_name(engine: &str) -> [u8; NAME_BYTES_MAX] {
    let mut bytes = [0; NAME_BYTES_MAX];
    let (prefix, rest) = bytes.split_at_mut(ENGINE_PREFIX.len());
    assert!(
        engine.len() <= rest.len(),
        "the `NAME` of an engine has at most 32 bytes"
    );

    let (name, _) = rest.split_at_mut(engine.len());
    prefix.copy_from_slice(ENGINE_PREFIX.as_bytes());
    name.copy_from_slice(engine.as_bytes());
    bytes
}
