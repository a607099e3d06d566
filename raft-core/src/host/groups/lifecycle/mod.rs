//! A replica's life on a host, from its creation to its deletion. No operator places a replica:
//! hosts create and delete them as the groups' memberships change. So each step must be safe after
//! a crash, and against members with outdated knowledge.
//!
//! | file | job |
//! |---|---|
//! | `creation` | creates a replica, for a caller or on an invitation |
//! | `stages` | starts and stops it |
//! | `opening` | starts the stored replicas, and repeats a failed start |
//! | `identity` | compares its label and bootstrap ID with those of the members |
//! | `removal`, `destruction`, `repair` | gather the evidence for its deletion |
//! | `facts` | gives that evidence to `deletion`, which decides |
//! | `erasure` | carries the deletion out |
//! | `copies` | lists, brings back and drops the replicas that were set aside |
//! | `callers` | answers the callers that wait for any of this |

pub(super) mod callers;
mod copies;
mod creation;
mod destruction;
mod erasure;
mod facts;
mod identity;
mod opening;
mod removal;
mod repair;
mod stages;
