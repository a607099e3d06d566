//! A node whose commands and responses are typed.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::response::UNENCODABLE;
use super::{TypedAdapter, TypedStateMachine};
use crate::codec::{self, CodecError};
use crate::id::{LogId, NodeId};
use crate::node::{Node, NodeBuilder, Outcome, ProposeError, ProposeOptions};
use crate::sessions::{SessionError, Sessions, plain};
use crate::state_machine::StateMachine;
use crate::store::Stores;
use crate::transport::Transport;

/// A state machine whose commands and responses are values encoded by [`crate::codec`]: a
/// [`TypedAdapter`], alone or in [`Sessions`].
///
/// Implement it for a machine of your own that wraps one of these, for instance to count commands.
/// The implementation promises that the inner machine gets the commands unchanged, and that its
/// responses are returned unchanged.
#[diagnostic::on_unimplemented(
    note = "if `{Self}` is a `TypedStateMachine`, wrap it in `TypedAdapter`: its node is a `TypedNode<TypedAdapter<{Self}>>`"
)]
pub trait TypedCommands: StateMachine {
    /// The type of the commands.
    type Command: Serialize + DeserializeOwned;
    /// The type of the responses, which the proposer gets.
    type Response: Serialize + DeserializeOwned;

    /// The bytes to propose for an encoded command. By default the command as it is.
    fn proposal(command: Bytes) -> Bytes {
        command
    }
}

/// A [`Node`] that proposes typed commands to its state machine `S`. It dereferences to [`Node`]
/// for everything else.
///
/// Only [`TypedNode::builder`] and [`TypedNode::builder_boxed`] create one, which guarantees that
/// the node really runs an `S`. Otherwise it could commit commands that no member can decode.
pub struct TypedNode<S> {
    node: Node,
    machine: PhantomData<fn() -> S>,
}

/// The error of a typed command. [`TypedError::outcome`] says whether a retry is safe.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TypedError {
    /// The command could not be encoded, or the response could not be decoded.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The node rejected the command, or does not know its outcome.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The command failed in its session, or as a named request.
    #[error(transparent)]
    Session(#[from] SessionError),
    /// The command was applied, and the state machine could not encode its response. A retry gets
    /// the same error.
    #[error(
        "the command was applied, and its response cannot be encoded: the nodes' logs have the cause. If the type needs \
         the names of its fields, as serde's `flatten` does, wrap it in `raft_service::ByName`"
    )]
    UnencodableResponse,
}

impl<M: TypedStateMachine> TypedCommands for TypedAdapter<M> {
    type Command = M::Command;
    type Response = M::Response;
}

impl<S: TypedCommands> TypedCommands for Sessions<S> {
    type Command = S::Command;
    type Response = S::Response;

    fn proposal(command: Bytes) -> Bytes {
        plain(S::proposal(command))
    }
}

impl<S: TypedCommands> TypedNode<S> {
    /// Begins to build a typed node. The arguments are those of [`Node::builder`].
    pub fn builder(
        id: impl Into<NodeId>,
        stores: Stores,
        transport: impl Transport,
        machine: S,
    ) -> NodeBuilder<Self> {
        let (transport, machine) = (Arc::new(transport), Box::new(machine));
        NodeBuilder::new(id.into(), stores, transport, machine, Self::of)
    }

    /// As [`TypedNode::builder`], for a transport that was chosen at run time.
    pub fn builder_boxed(
        id: impl Into<NodeId>,
        stores: Stores,
        transport: Box<dyn Transport>,
        machine: S,
    ) -> NodeBuilder<Self> {
        let (transport, machine) = (Arc::from(transport), Box::new(machine));
        NodeBuilder::new(id.into(), stores, transport, machine, Self::of)
    }

    /// Replicates a command, and returns its entry and the machine's response. See
    /// [`Node::propose`].
    ///
    /// # Errors
    /// [`TypedError`], whose [outcome](TypedError::outcome) says whether the command may have been
    /// applied all the same.
    pub async fn propose(&self, command: &S::Command) -> Result<(LogId, S::Response), TypedError> {
        self.propose_with(command, ProposeOptions::new()).await
    }

    /// As [`TypedNode::propose`], with options. See [`Node::propose_with`].
    ///
    /// # Errors
    /// As [`TypedNode::propose`].
    pub async fn propose_with(
        &self,
        command: &S::Command,
        options: ProposeOptions,
    ) -> Result<(LogId, S::Response), TypedError> {
        let proposal = proposal::<S>(command)?;
        let applied = self.node.propose_with(proposal, options).await?;
        Ok((applied.id, decode_response(&applied.response)?))
    }

    pub(crate) fn of(node: Node) -> Self {
        Self {
            node,
            machine: PhantomData,
        }
    }
}

impl<S> Deref for TypedNode<S> {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl<S> Clone for TypedNode<S> {
    fn clone(&self) -> Self {
        Self {
            node: self.node.clone(),
            machine: PhantomData,
        }
    }
}

impl<S> fmt::Debug for TypedNode<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedNode").field(&self.node).finish()
    }
}

impl TypedError {
    /// Whether the command may have been applied, or may still be.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Codec(
                CodecError::Unencodable { .. }
                | CodecError::UnsupportedCommand { .. }
                | CodecError::MisreadCommand
                | CodecError::ChangedCommand { .. },
            ) => Outcome::NeverApplied,
            // There was a response, so the command was applied. But the caller cannot read that
            // response, so the command's result is unknown.
            Self::Codec(_) | Self::UnencodableResponse => Outcome::Unknown,
            Self::Propose(error) => error.outcome(),
            Self::Session(error) => error.outcome(),
        }
    }
}

const _: () = assert!(codec::LARGE_BYTES_MAX == crate::config::ENTRY_BYTES_LIMIT);

/// The bytes to propose for a command of the machine `S`.
pub(super) fn proposal<S: TypedCommands>(command: &S::Command) -> Result<Bytes, CodecError> {
    let bytes = codec::encode_command(command)?;
    Ok(S::proposal(bytes.into()))
}

/// Decodes the response to a typed command.
///
/// # Errors
/// [`TypedError::UnencodableResponse`], or [`TypedError::Codec`] if this program cannot read the
/// response.
pub fn decode_response<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, TypedError> {
    if bytes == UNENCODABLE {
        return Err(TypedError::UnencodableResponse);
    }
    Ok(codec::decode_response(bytes)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::CONTROL_BYTES_MAX;

    fn encoded<C: Serialize + DeserializeOwned>(command: &C) -> Result<Vec<u8>, TypedError> {
        Ok(codec::encode_command(command)?)
    }

    #[test]
    fn whatever_passes_the_encoder_passes_the_decoder() {
        // The decoder's limit must not reject values that are small when encoded and large in
        // memory.
        let sparse: Vec<Option<[u64; 32]>> = vec![None; CONTROL_BYTES_MAX - 8];
        let bytes = encoded(&sparse).unwrap();
        let decoded: Vec<Option<[u64; 32]>> = codec::decode("command", &bytes).unwrap();
        assert_eq!(decoded.len(), sparse.len());
        let text = "x".repeat(CONTROL_BYTES_MAX - 8);
        let bytes = encoded(&text).unwrap();
        assert_eq!(codec::decode::<String>("command", &bytes).unwrap(), text);
    }

    #[test]
    fn a_type_that_the_codec_cannot_decode_is_named_as_the_cause() {
        #[derive(Debug, Serialize, serde::Deserialize)]
        struct Page {
            #[serde(default, skip_serializing_if = "Option::is_none")]
            limit: Option<u64>,
        }
        let json = serde_json::json!([1, "a"]);
        let response = codec::encode("response", &json).unwrap();
        let response = codec::decode_response::<serde_json::Value>(&response);
        for (error, outcome) in [
            (encoded(&json).unwrap_err(), Outcome::NeverApplied),
            (
                encoded(&Page { limit: None }).unwrap_err(),
                Outcome::NeverApplied,
            ),
            (response.unwrap_err().into(), Outcome::Unknown),
        ] {
            assert_eq!(error.outcome(), outcome);
            assert!(error.to_string().contains("self-describing"), "{error}");
        }
    }
}
