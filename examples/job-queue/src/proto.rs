//! The generated messages, and their way into the log.
#![expect(
    unreachable_pub,
    unused_qualifications,
    clippy::allow_attributes,
    clippy::too_many_lines,
    reason = "generated code"
)]

use prost::Message;
use prost::bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

tonic::include_proto!("queue");

/// A command or a response that is stored as its protobuf encoding.
pub(crate) struct Proto<M>(pub(crate) M);

impl<M: Message> Serialize for Proto<M> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.0.encode_to_vec())
    }
}

impl<'de, M: Message + Default> Deserialize<'de> for Proto<M> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes = Bytes::deserialize(from)?;
        M::decode(bytes).map(Self).map_err(D::Error::custom)
    }
}
