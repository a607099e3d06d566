//! The settings that a user can change, and the fixed RocksDB options that suit a Raft log.

use raft_core::units::ByteSize;
use rocksdb::{
    BlockBasedOptions, Cache, ChecksumType, DBCompressionType, DBRecoveryMode, InfoLogger,
    LogLevel, Options,
};
use serde::{Deserialize, Serialize};

/// The format version of the table files. It is pinned because RocksDB raises its default from time
/// to time, and an older RocksDB reports a newer format as corruption. A node that was rolled back
/// would then discard its intact data.
const TABLE_FORMAT: i32 = 7;

/// The settings of the RocksDB store. Every field has a default, and an unknown one is an error.
///
/// The store takes about one and a half times `write_buffer`, plus `block_cache`, of memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RocksdbConfig {
    /// The largest amount of memory for data that is not in a table file yet. When the buffer is
    /// full, it is written to one. Default: 64 MiB. If a node takes a snapshot every few minutes,
    /// most of its entries are then purged while they are in the buffer, and are written only once,
    /// to the write-ahead log.
    pub write_buffer: ByteSize,
    /// The largest amount of memory for blocks of table files, including their indexes. Default:
    /// 32 MiB. That holds the indexes of a log of some 20 GiB and the entries that slow followers
    /// need at the moment. Recent entries are in the node's own cache.
    pub block_cache: ByteSize,
    /// The largest size of the write-ahead log. Every opening reads it. It is released when the
    /// write buffer is written out, which this limit enforces. Default: 128 MiB, twice the write
    /// buffer, which is read in about a second.
    pub write_ahead_log: ByteSize,
    /// The number of table files that stay open. Default: 256. A log that is purged regularly has
    /// fewer, and systems allow a process far more.
    pub open_files: u16,
}

impl Default for RocksdbConfig {
    fn default() -> Self {
        Self {
            write_buffer: ByteSize(64 << 20),
            block_cache: ByteSize(32 << 20),
            write_ahead_log: ByteSize(128 << 20),
            open_files: 256,
        }
    }
}

impl RocksdbConfig {
    /// Options of the whole database.
    pub(crate) fn options(&self) -> Options {
        let mut options = Options::default();
        // Report every inconsistency that RocksDB can detect.
        options.set_paranoid_checks(true);
        options.set_track_and_verify_wals_in_manifest(true);
        // No broken record is replayed: `verified` has cut off the torn end.
        options.set_wal_recovery_mode(DBRecoveryMode::AbsoluteConsistency);
        // Both column families are written to table files together. Otherwise the rare writes of
        // one would keep the write-ahead log of the other.
        options.set_atomic_flush(true);
        options.set_db_write_buffer_size(self.write_buffer.in_memory());
        options.set_max_total_wal_size(self.write_ahead_log.0);
        options.set_max_open_files(i32::from(self.open_files));
        // By default each opening starts 15 threads for each column family, to open a few files.
        options.set_max_file_opening_threads(1);
        // One to write out the buffer and one to merge tables. The node has other threads too.
        options.set_max_background_jobs(2);
        // Writes table files back as they grow, and not all at once, which would delay the next
        // sync.
        options.set_bytes_per_sync(1 << 20);
        options.set_manifest_preallocation_size(64 << 10);
        options.set_max_manifest_file_size(4 << 20);
        // In a file of its own, RocksDB would also list all options at each opening, whatever the
        // level.
        options.set_info_logger(InfoLogger::new_callback_logger(LogLevel::Warn, log_event));
        options.set_log_level(LogLevel::Warn);
        options.set_stats_dump_period_sec(0);
        options.set_stats_persist_period_sec(0);
        options.set_skip_stats_update_on_db_open(true);
        options
    }

    /// Options of one column family. All share `cache`.
    pub(crate) fn family_options(&self, cache: &Cache) -> Options {
        let mut blocks = BlockBasedOptions::default();
        blocks.set_format_version(TABLE_FORMAT);
        blocks.set_checksum_type(ChecksumType::XXH3);
        blocks.set_block_cache(cache);
        // Outside the cache they would grow with the log, without a limit.
        blocks.set_cache_index_and_filter_blocks(true);
        // Entries are read in order and many at once, and larger blocks need smaller indexes.
        blocks.set_block_size(16 << 10);
        let mut options = Options::default();
        options.set_block_based_table_factory(&blocks);
        // Compression is left to the program that knows the commands. No codec is compiled in.
        options.set_compression_type(DBCompressionType::None);
        let buffer = self.write_buffer;
        options.set_write_buffer_size(buffer.in_memory());
        // One buffer is filled while others are written out. When all are full, commits wait.
        options.set_max_write_buffer_number(4);
        // One table for each buffer, and four tables before a merge. A merge moves the tables of an
        // append-only log without rewriting them.
        options.set_target_file_size_base(buffer.0);
        options.set_max_bytes_for_level_base(buffer.0.saturating_mul(4));
        options
    }

    /// The cache that all column families share.
    pub(crate) fn cache(&self) -> Cache {
        Cache::new_lru_cache(self.block_cache.in_memory())
    }
}

/// Passes RocksDB's errors and warnings to the program's log. The warnings include routine events,
/// such as a short delay of writes.
fn log_event(level: LogLevel, text: &str) {
    match level {
        LogLevel::Error | LogLevel::Fatal => tracing::error!("RocksDB: {}", text.trim_end()),
        LogLevel::Warn => tracing::info!("RocksDB: {}", text.trim_end()),
        LogLevel::Debug | LogLevel::Info | LogLevel::Header => {}
    }
}

#[cfg(test)]
mod config_tests {
    use super::*;

    #[test]
    fn what_is_not_said_has_its_default_and_what_is_not_known_is_rejected() {
        assert_eq!(toml::from_str(""), Ok(RocksdbConfig::default()));
        let given: RocksdbConfig = toml::from_str("block_cache = \"4KiB\"").unwrap();
        assert_eq!(given.block_cache, ByteSize(4096));
        let error = toml::from_str::<RocksdbConfig>("cache = 1").unwrap_err();
        assert!(error.to_string().contains("cache"), "{error}");
    }
}
