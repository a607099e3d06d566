//! Runs a user's state machine in the simulator, and checks that it is deterministic and that its
//! snapshots are complete.
//!
//! The user's `Workload` supplies the operations. `Trial` holds one machine for each replica, and
//! compares each with a `Reference` that applies the committed log without faults.
//!
//! ```text
//!  Workload --- operations ---> Cluster: cores, network, disks, faults
//!     ^                            | committed entries        | snapshots
//!     | observed, in log order     v                          v
//!  Reference <---- compared ---- Trial: a machine for each replica
//!  (applies every entry once; its twin is restored from a snapshot now and then)
//! ```

mod directories;
mod interface;
mod probe;
mod reference;
mod trial;
mod workload;

pub(super) use directories::{Directories, ScratchRoot};
pub(super) use interface::UserMachines;
pub(super) use trial::Trial;
pub(super) use workload::Asked;
pub use workload::{Ending, Observed, Operation, Workload};
