//! The generated messages.
#![expect(
    unreachable_pub,
    unused_qualifications,
    clippy::allow_attributes,
    clippy::too_many_lines,
    reason = "generated code"
)]

tonic::include_proto!("queue");
tonic::include_proto!("queue.serde");
