//! The transport of raft-core on gRPC.
