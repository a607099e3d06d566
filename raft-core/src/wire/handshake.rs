//! The handshake, which keeps a node from talking to the wrong peer. Both sides introduce
//! themselves, and refuse a different cluster, group, node, recovery epoch or protocol.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::frame::{Frame, FrameError, FrameKind, FrameLimits};
use super::out::{OutBuffer, Tail};
use crate::codec;
use crate::hard_state::Identity;
use crate::id::{ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch};

/// The oldest protocol that this build speaks.
pub const PROTOCOL_MIN: u16 = 3;
/// The newest protocol that a lone node of this build speaks.
pub const PROTOCOL_MAX: u16 = 3;
/// The protocol between two hosts, in which one connection serves all groups.
pub const PROTOCOL_HOSTS: u16 = 4;

/// The largest frame before the handshake is complete, so that an unauthenticated peer cannot
/// allocate much memory.
pub const HANDSHAKE_LIMITS: FrameLimits = FrameLimits {
    control_bytes_max: 1024,
    tail_bytes_max: 0,
};

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Lane {
    /// Heartbeats, votes and replies.
    Control = 0,
    /// Entries.
    Bulk = 1,
    /// One snapshot.
    Snapshot = 2,
}

/// Introduces a node. The dialer sends its hello first; the acceptor answers with its own hello, or
/// with a [`Refusal`]. A dialer that does not accept the answer sends a refusal too, so that both
/// ends know why the connection ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The oldest protocol that the sender speaks.
    pub protocol_min: u16,
    /// The newest protocol that the sender speaks.
    pub protocol_max: u16,
    /// The purpose of the connection.
    pub lane: Lane,
    /// The sender.
    pub from: Identity,
    /// The node that the sender expects at the other end.
    pub to: NodeId,
    /// The address at which the sender is reached, for a receiver that does not know it. Empty if
    /// the sender does not state it; at most [`Hello::ADDRESS_BYTES_MAX`] bytes.
    pub address: String,
    /// Whether the address comes from the sender's settings. Otherwise it is a guess, which a
    /// receiver may use only to answer.
    pub is_stated: bool,
}

/// Tells the other end why the connection is closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason, for counting.
    pub reason: RefusalReason,
    /// The reason, as human-readable text. One line of at most 256 bytes, without control
    /// characters.
    pub text: String,
}

/// The reasons of a [`Refusal`]. The numbers are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum RefusalReason {
    /// The first bytes are not those of this protocol.
    WrongMagic,
    /// The ranges of protocols do not overlap, or the frame's layout is unknown.
    UnsupportedProtocol,
    /// The other end belongs to a different cluster.
    WrongCluster,
    /// The other end belongs to a group that this node is not a member of.
    WrongGroup,
    /// The node at this address is not the one that the dialer expects.
    WrongNode,
    /// The dialer has this node's own id.
    SameNode,
    /// A frame is larger than allowed.
    TooLarge,
    /// A frame is corrupt, not expected, or not valid.
    Malformed,
    /// The other end took too long.
    TimedOut,
    /// There are too many connections.
    TooManyConnections,
    /// The other end has a different recovery epoch.
    WrongEpoch,
    /// The certificates were renewed. Dial again, to be checked against the new ones.
    Renewed,
    /// The node has shut down gracefully.
    Stopped,
    /// A different process still answers as the dialer's node, at the address that the group knows.
    DuplicateNode,
    /// A reason that a later build has added.
    Other(u16),
}

/// The part of a hello that is the same in every version. After it come the length of the address
/// as one byte, the address, and one byte that is 1 if the address is stated, or 2 in a probe. A
/// later build may append fields.
#[derive(Serialize, Deserialize)]
struct HelloControl {
    protocol_min: u16,
    protocol_max: u16,
    lane: u8,
    cluster: ClusterId,
    node: NodeId,
    incarnation: Incarnation,
    to: NodeId,
    epoch: RecoveryEpoch,
}

const HELLO_BYTES: usize = 2 + 2 + 1 + 16 + 8 + 8 + 8 + 8;
const PROBE: u8 = 2;
const TEXT_BYTES_MAX: usize = 256;

impl Hello {
    /// The length of the longest address, in bytes.
    pub const ADDRESS_BYTES_MAX: usize = u8::MAX as usize;

    /// The hello that `local` sends when it dials `to`, or answers it.
    pub fn new(local: Identity, to: NodeId, lane: Lane) -> Self {
        Self {
            protocol_min: PROTOCOL_MIN,
            protocol_max: PROTOCOL_MAX,
            lane,
            from: local,
            to,
            address: String::new(),
            is_stated: false,
        }
    }

    /// As [`Hello::new`], for a host: it also offers [`PROTOCOL_HOSTS`]. If the other end is a lone
    /// node, the connection belongs to the group of `local`.
    pub fn of_host(local: Identity, to: NodeId, lane: Lane) -> Self {
        Self {
            protocol_max: PROTOCOL_HOSTS,
            ..Self::new(local, to, lane)
        }
    }

    /// Whether the sender offers [`PROTOCOL_HOSTS`].
    pub fn is_of_host(&self) -> bool {
        (self.protocol_min..=self.protocol_max).contains(&PROTOCOL_HOSTS)
    }

    /// Adds a guessed address of the sender. An address that is too long is omitted.
    #[must_use]
    pub fn reached_at(self, address: &str) -> Self {
        let fits = address.len() <= Self::ADDRESS_BYTES_MAX;
        let address = if fits {
            address.to_owned()
        } else {
            String::new()
        };
        Self { address, ..self }
    }

    /// Adds the sender's address from its settings.
    #[must_use]
    pub fn stated_at(self, address: &str) -> Self {
        let said = self.reached_at(address);
        Self {
            is_stated: !said.address.is_empty(),
            ..said
        }
    }

    /// Checks a dialer's hello, and returns the acceptor's answer.
    ///
    /// # Errors
    /// The [`Refusal`] to send instead.
    pub fn answer(&self, local: Identity) -> Result<Self, Refusal> {
        self.answer_with(Self::new(local, self.from.node, self.lane))
    }

    /// As [`Hello::answer`], for a host. If the connection is to serve all groups, give `local` the
    /// dialer's group and epoch; otherwise `local` is the host's replica of that group.
    ///
    /// # Errors
    /// The [`Refusal`] to send instead.
    pub fn answer_as_host(&self, local: Identity) -> Result<Self, Refusal> {
        self.answer_with(Self::of_host(local, self.from.node, self.lane))
    }

    fn answer_with(&self, answer: Self) -> Result<Self, Refusal> {
        self.check(&answer)?;
        let local = answer.from;
        if self.from.node == local.node {
            let text = format!(
                "the dialer claims to be node {}, which is this node's id",
                local.node
            );
            return Err(Refusal::new(RefusalReason::SameNode, &text));
        }
        Ok(answer)
    }

    /// Checks the answer to the dialer's own hello, and returns the protocol to speak.
    ///
    /// # Errors
    /// The [`Refusal`] to send before closing.
    pub fn confirm(&self, answer: &Self) -> Result<u16, Refusal> {
        answer.check(self)?;
        if answer.from.node != self.to {
            let (meant, found) = (self.to, answer.from.node);
            let text = format!("node {meant} was called, node {found} answered");
            return Err(Refusal::new(RefusalReason::WrongNode, &text));
        }
        if answer.lane != self.lane {
            let text = "the answer is for a different lane";
            return Err(Refusal::new(RefusalReason::Malformed, text));
        }
        Ok(self.protocol_max.min(answer.protocol_max))
    }

    /// The checks that both sides make of a hello that the sender of `own` has received.
    fn check(&self, own: &Self) -> Result<(), Refusal> {
        let refuse = |reason, text: String| Err(Refusal::new(reason, &text));
        let (local, theirs) = (own.from, self.from);

        let newest = own.protocol_max.clamp(PROTOCOL_MAX, PROTOCOL_HOSTS);
        if self.protocol_min > newest || self.protocol_max < PROTOCOL_MIN {
            let text = format!(
                "node {} speaks protocols {} to {}, node {} speaks {PROTOCOL_MIN} to {newest}",
                theirs.node, self.protocol_min, self.protocol_max, local.node
            );
            return refuse(RefusalReason::UnsupportedProtocol, text);
        }

        if theirs.cluster != local.cluster {
            let text = format!(
                "node {} is of cluster {}, node {} of cluster {}",
                theirs.node, theirs.cluster, local.node, local.cluster
            );
            return refuse(RefusalReason::WrongCluster, text);
        }

        if theirs.group != local.group {
            let text = format!(
                "node {} serves group {}, node {} group {}",
                theirs.node, theirs.group, local.node, local.group
            );
            return refuse(RefusalReason::WrongGroup, text);
        }

        if theirs.epoch != local.epoch {
            return refuse(RefusalReason::WrongEpoch, two_epochs(theirs, local));
        }

        if self.to != local.node {
            let text = format!("node {} was called, this is node {}", self.to, local.node);
            return refuse(RefusalReason::WrongNode, text);
        }
        Ok(())
    }
}

/// The text of the refusal if two nodes have different recovery epochs. Both nodes give the same
/// text.
fn two_epochs(one: Identity, other: Identity) -> String {
    let (old, new) = match one.epoch < other.epoch {
        true => (one, other),
        false => (other, one),
    };
    let epochs = format!(
        "node {} is of recovery epoch {}, node {} of epoch {}",
        old.node, old.epoch, new.node, new.epoch
    );
    if old.epoch == RecoveryEpoch::default() {
        return format!(
            "{epochs}: the group was recovered without node {0}. It joins by itself if it has no data. Otherwise stop it, \
             move its directory aside, and start it again (a host: use discard-group)",
            old.node
        );
    }
    format!(
        "{epochs}: the group was recovered twice, and one recovery has to end. Stop its nodes, move \
         their directories aside, and start them as new members with the other epoch (hosts: use discard-group)"
    )
}

impl Refusal {
    /// Makes a refusal. Its text is made safe to print, and cut to 256 bytes.
    pub fn new(reason: RefusalReason, text: &str) -> Self {
        Self {
            reason,
            text: printable(text),
        }
    }

    /// The refusal for a frame that cannot be read.
    pub fn of_frame(error: &FrameError) -> Self {
        let reason = match error {
            FrameError::Magic { .. } => RefusalReason::WrongMagic,
            FrameError::Version { .. } => RefusalReason::UnsupportedProtocol,
            FrameError::TooLarge { .. } => RefusalReason::TooLarge,
            FrameError::Kind { .. }
            | FrameError::Flags { .. }
            | FrameError::Lane { .. }
            | FrameError::Address
            | FrameError::Damaged { .. }
            | FrameError::Control(_)
            | FrameError::Record(_)
            | FrameError::Tail { .. } => RefusalReason::Malformed,
        };
        Self::new(reason, &error.to_string())
    }
}

impl RefusalReason {
    const KNOWN: [(Self, u16, &'static str); 14] = [
        (Self::WrongMagic, 1, "wrong magic"),
        (Self::UnsupportedProtocol, 2, "unsupported protocol"),
        (Self::WrongCluster, 3, "wrong cluster"),
        (Self::WrongGroup, 4, "wrong group"),
        (Self::WrongNode, 5, "wrong node"),
        (Self::SameNode, 6, "same node"),
        (Self::TooLarge, 7, "too large"),
        (Self::Malformed, 8, "malformed"),
        (Self::TimedOut, 9, "timed out"),
        (Self::TooManyConnections, 10, "too many connections"),
        (Self::WrongEpoch, 11, "wrong recovery epoch"),
        (Self::Renewed, 12, "renewed"),
        (Self::Stopped, 13, "stopped"),
        (Self::DuplicateNode, 14, "duplicate node"),
    ];

    /// The number on the wire.
    pub fn number(self) -> u16 {
        match (self, self.known()) {
            (Self::Other(number), _) => number,
            (_, Some((_, number, _))) => number,
            (_, None) => 0,
        }
    }

    /// A short name, for logs and metrics.
    pub fn name(self) -> &'static str {
        self.known().map_or("other", |(_, _, name)| name)
    }

    fn from_number(number: u16) -> Self {
        let known = Self::KNOWN.into_iter().find(|(_, n, _)| *n == number);
        known.map_or(Self::Other(number), |(reason, _, _)| reason)
    }

    fn known(self) -> Option<(Self, u16, &'static str)> {
        Self::KNOWN
            .into_iter()
            .find(|(reason, _, _)| *reason == self)
    }
}

impl OutBuffer {
    /// Appends a hello.
    pub fn put_hello(&mut self, hello: &Hello) {
        self.put_hello_with(hello, u8::from(hello.is_stated));
    }

    /// Appends a probe: a hello that only asks for the acceptor's address. The acceptor answers
    /// with a hello that has it, and closes the connection. A build without probes reads an
    /// ordinary hello whose address is not stated, and answers without its address.
    pub fn put_probe(&mut self, hello: &Hello) {
        self.put_hello_with(hello, PROBE);
    }

    fn put_hello_with(&mut self, hello: &Hello, purpose: u8) {
        let control = HelloControl {
            protocol_min: hello.protocol_min,
            protocol_max: hello.protocol_max,
            lane: hello.lane as u8,
            cluster: hello.from.cluster,
            node: hello.from.node,
            incarnation: hello.from.incarnation,
            to: hello.to,
            epoch: hello.from.epoch,
        };
        // An address that is too long is omitted as a whole.
        let length = u8::try_from(hello.address.len()).unwrap_or(0);
        let group = hello.from.group;

        // Cannot fail, because a hello is smaller than every frame limit.
        let _ = self.put(FrameKind::Hello, group, &Tail::Nothing, |open| {
            codec::encode_into("hello", &control, open)?;
            open.extend_from_slice(&[length]);
            if length > 0 {
                open.extend_from_slice(hello.address.as_bytes());
            }
            open.extend_from_slice(&[purpose]);
            Ok(())
        });
    }

    /// Appends a refusal.
    pub fn put_refusal(&mut self, group: GroupId, refusal: &Refusal) {
        let number = refusal.reason.number();
        // Cannot fail, because the text is cut to a size below every frame limit.
        let _ = self.put(FrameKind::Refusal, group, &Tail::Nothing, |open| {
            open.extend_from_slice(&number.to_le_bytes());
            open.extend_from_slice(refusal.text.as_bytes());
            Ok(())
        });
    }
}

impl Frame {
    /// Decodes a hello. Fields that a later build has appended are ignored.
    ///
    /// # Errors
    /// [`FrameError`] if the frame is not a hello.
    pub fn hello(&self) -> Result<Hello, FrameError> {
        self.expect_kind(FrameKind::Hello)?;
        let control = self.control();
        let (known, rest) = control
            .split_at_checked(HELLO_BYTES)
            .unwrap_or((control, &[]));

        let (address, appended) = match rest {
            [length, rest @ ..] => rest
                .split_at_checked(usize::from(*length))
                .ok_or(FrameError::Address)?,
            [] => (rest, rest),
        };
        let address = std::str::from_utf8(address).map_err(|_| FrameError::Address)?;
        // Escaping can make an address too long. It is then omitted, as a sender would do.
        let address =
            Some(printable(address)).filter(|safe| safe.len() <= Hello::ADDRESS_BYTES_MAX);

        let control: HelloControl = codec::decode("hello", known)?;
        let lane = [Lane::Control, Lane::Bulk, Lane::Snapshot]
            .into_iter()
            .find(|lane| *lane as u8 == control.lane)
            .ok_or(FrameError::Lane {
                found: control.lane,
            })?;

        Ok(Hello {
            protocol_min: control.protocol_min,
            protocol_max: control.protocol_max,
            lane,
            from: Identity {
                cluster: control.cluster,
                group: self.group(),
                node: control.node,
                incarnation: control.incarnation,
                epoch: control.epoch,
            },
            to: control.to,
            address: address.unwrap_or_default(),
            is_stated: appended.first() == Some(&1),
        })
    }

    /// Whether this frame is a [probe](OutBuffer::put_probe).
    pub fn is_probe(&self) -> bool {
        let after_address = match self.control().get(HELLO_BYTES..) {
            Some([length, rest @ ..]) => rest.get(usize::from(*length)),
            Some([]) | None => None,
        };
        self.kind() == FrameKind::Hello && after_address == Some(&PROBE)
    }

    /// Decodes a refusal. Its text is safe to print.
    ///
    /// # Errors
    /// [`FrameError`] if the frame is not a refusal.
    pub fn refusal(&self) -> Result<Refusal, FrameError> {
        self.expect_kind(FrameKind::Refusal)?;
        let (number, text) = match self.control() {
            [low, high, text @ ..] => (u16::from_le_bytes([*low, *high]), text),
            short => (0, short),
        };
        Ok(Refusal::new(
            RefusalReason::from_number(number),
            &String::from_utf8_lossy(text),
        ))
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.reason.name(), self.text)
    }
}

/// Makes a text from a peer safe to log: without control characters, and short.
pub(super) fn printable(text: &str) -> String {
    let mut safe = String::new();
    for char in text.chars() {
        let before = safe.len();
        if char.is_ascii_graphic() || char == ' ' {
            safe.push(char);
        } else {
            safe.extend(char.escape_debug());
        }
        if safe.len() > TEXT_BYTES_MAX {
            safe.truncate(before);
            break;
        }
    }
    safe
}
