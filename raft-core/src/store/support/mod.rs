//! Building blocks for stores on files and databases: directories, small records, write buffering,
//! and the detection of lost writes. The contracts in the parent module do not depend on them.

pub(crate) mod directory;
pub(crate) mod directory_format;
pub(crate) mod folders;
pub(crate) mod fsync_count;
pub(crate) mod lock;
pub(crate) mod names;
mod open_file;
pub(crate) mod other_store;
pub(crate) mod paced_file;
pub(crate) mod paths;
pub mod records;
pub(crate) mod reserve;
pub(crate) mod scratch;
pub(crate) mod stored;
pub(super) mod sync_counter;
pub(super) mod watermark;
pub(super) mod write_buffer;
