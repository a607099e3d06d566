//! The reasons why a connection ends. The sender decides by them whether to dial again at once or
//! back off, and what to log.

use std::io;

use raft_core::id::GroupId;
use raft_core::wire::{FrameError, FrameKind, Refusal, RefusalReason};

use crate::auth_failure::{HandshakeFailed, PeerStopped};

/// The reason why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the peer closed the connection")]
    Closed,
    #[error("the peer refused the connection ({0})")]
    RefusedByPeer(Refusal),
    /// The refusal to tell the other end.
    #[error("refused ({0})")]
    Refused(Refusal),
    /// This host has dialed a lone node, which refused because it runs this different group.
    #[error("the peer is a lone node of group {0}")]
    OtherGroup(GroupId),
    #[error(
        "the connection belongs to a different group or recovery epoch than the messages for it"
    )]
    Misbound,
    #[error("{0} timed out")]
    TimedOut(&'static str),
    #[error("replaced by a newer connection")]
    Replaced,
    #[error("the connection is stale: the peer answers only newer ones")]
    Stale,
    /// The connection is silent, and another one cannot be made.
    #[error("{0}")]
    Silent(Box<LinkError>),
    #[error("certificates were reloaded or have expired, or the server asks for a new connection")]
    Renewed,
    #[error("this node has stopped")]
    Stopped,
    #[error("{0}")]
    Snapshot(String),
}

/// The inner error of an [`io::Error`] for a stream that a proxy may have ended. It does not prove
/// that the peer is unreachable; only the next dial can. For the transports of this workspace.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[error("the call was cut: {0}")]
pub struct CallCut(String);

impl CallCut {
    /// The error of a stream that has ended for this reason.
    pub fn error(reason: &str) -> io::Error {
        io::Error::new(io::ErrorKind::ConnectionReset, Self(reason.to_owned()))
    }
}

impl LinkError {
    /// Whether this is a [`CallCut`].
    pub(crate) fn is_cut(&self) -> bool {
        let Self::Io(error) = self else {
            return false;
        };
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
        matches!(inner, Some(CallCut(_)))
    }

    /// The refusal to tell the other end, if there is one.
    pub(crate) fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) => Some(refusal),
            Self::Io(_)
            | Self::Closed
            | Self::RefusedByPeer(_)
            | Self::OtherGroup(_)
            | Self::Misbound
            | Self::TimedOut(_)
            | Self::Replaced
            | Self::Stale
            | Self::Silent(_)
            | Self::Renewed
            | Self::Stopped
            | Self::Snapshot(_) => None,
        }
    }

    /// The refusal's text, if the two ends are in different recovery epochs.
    pub(crate) fn other_epoch(&self) -> Option<&str> {
        match self {
            Self::Refused(refusal) | Self::RefusedByPeer(refusal) => {
                (refusal.reason == RefusalReason::WrongEpoch).then_some(&refusal.text)
            }
            Self::Silent(error) => error.other_epoch(),
            _ => None,
        }
    }

    /// Whether the connection ends without a fault, only to be replaced.
    pub(crate) fn is_renewal(&self) -> bool {
        match self {
            Self::RefusedByPeer(refusal) => refusal.reason == RefusalReason::Renewed,
            other => matches!(other, Self::Renewed),
        }
    }

    /// Whether the other end has announced a graceful stop.
    pub(crate) fn is_stop(&self) -> bool {
        match self {
            Self::RefusedByPeer(refusal) => refusal.reason == RefusalReason::Stopped,
            Self::Io(error) => PeerStopped::is_within(error),
            _ => false,
        }
    }

    /// Whether the peer may have left this address: something else answers, or nothing does.
    pub(crate) fn is_of_other_node(&self) -> bool {
        use RefusalReason::{SameNode, TimedOut, WrongCluster, WrongGroup, WrongMagic, WrongNode};
        match self {
            Self::Refused(refusal) | Self::RefusedByPeer(refusal) => matches!(
                refusal.reason,
                SameNode | TimedOut | WrongCluster | WrongGroup | WrongMagic | WrongNode
            ),
            other => other.is_absence(),
        }
    }

    /// Whether the peer does not answer, in contrast to an answer that was refused.
    pub(crate) fn is_absence(&self) -> bool {
        match self {
            Self::Io(error) => HandshakeFailed::within(error).is_none(),
            Self::Closed | Self::TimedOut(_) => true,
            Self::Silent(error) => error.is_absence(),
            other => other.is_stop(),
        }
    }

    /// Whether the connection has timed out, instead of being closed by either end.
    pub(crate) fn is_timeout(&self) -> bool {
        match self {
            Self::Io(error) => error.kind() == io::ErrorKind::TimedOut,
            Self::TimedOut(_) => true,
            _ => false,
        }
    }

    /// The error for a frame that may not come now.
    pub(crate) fn unexpected(kind: FrameKind) -> Self {
        let text = format!("a frame of kind {kind:?} is not expected here");
        Self::refused(RefusalReason::Malformed, &text)
    }

    pub(crate) fn refused(reason: RefusalReason, text: &str) -> Self {
        Self::Refused(Refusal::new(reason, text))
    }
}

impl From<FrameError> for LinkError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Magic { found } if is_tls(found) => {
                let text = "the other end speaks TLS, this node speaks plain text";
                Self::refused(RefusalReason::WrongMagic, text)
            }
            other => Self::Refused(Refusal::of_frame(&other)),
        }
    }
}

/// Whether bytes begin a TLS record: its kind (20 to 23), then its version.
fn is_tls(bytes: [u8; 4]) -> bool {
    matches!(bytes, [20..=23, 3, ..])
}
