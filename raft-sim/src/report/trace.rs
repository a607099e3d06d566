//! The trace of a run, for a person who debugs it: every event as a line of text, and every message
//! with its sender, receiver and times.

use std::collections::VecDeque;
use std::fmt;

use raft_core::id::NodeId;
use raft_core::time::Timestamp;

/// The trace of a simulated run: its recorded events and messages.
#[derive(Clone, Debug)]
#[doc(alias = "Trace")]
pub struct Story {
    /// All nodes, members and spares.
    pub nodes: Vec<NodeId>,
    /// The events, in order.
    pub lines: VecDeque<Line>,
    /// The messages, in the order in which they were sent.
    pub arrows: VecDeque<Arrow>,
    lines_max: usize,
}

/// One event of a trace.
#[derive(Clone, Debug)]
pub struct Line {
    /// The simulated time.
    pub at: Timestamp,
    /// The node that the event concerns. `None` if it concerns no single node.
    pub node: Option<NodeId>,
    /// The kind of the event.
    pub mark: Mark,
    /// The event in words.
    pub text: String,
}

/// The kinds of events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A node receives an event.
    Event,
    /// A node requests an effect.
    Effect,
    /// A node has changed its role or its term.
    Role,
    /// A fault has begun or ended.
    Fault,
    /// A node has stopped, by a crash or because it could not continue.
    Down,
}

/// One message of a trace.
#[derive(Clone, Debug)]
pub struct Arrow {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The time at which it was sent.
    pub sent: Timestamp,
    /// The time at which it arrives. `None` if it is lost.
    pub arrives: Option<Timestamp>,
    /// The kind of the message.
    pub name: &'static str,
    /// The whole message.
    pub text: String,
}

impl Story {
    pub(crate) fn new(nodes: Vec<NodeId>, lines_max: usize) -> Self {
        Self {
            nodes,
            lines: VecDeque::new(),
            arrows: VecDeque::new(),
            lines_max,
        }
    }

    /// Adds an event. If there are too many, the oldest is removed.
    pub(crate) fn tell(&mut self, line: Line) {
        if self.lines.len() == self.lines_max {
            self.lines.pop_front();
        }
        self.lines.push_back(line);
    }

    pub(crate) fn draw(&mut self, arrow: Arrow) {
        if self.arrows.len() == self.lines_max {
            self.arrows.pop_front();
        }
        self.arrows.push_back(arrow);
    }
}

impl Mark {
    /// The name of the kind, for programs.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Event => "event",
            Self::Effect => "effect",
            Self::Role => "role",
            Self::Fault => "fault",
            Self::Down => "down",
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.at)?;
        if let Some(node) = self.node {
            write!(f, "{node}: ")?;
        }
        let indent = match self.mark {
            Mark::Effect => "    ",
            Mark::Event => "",
            Mark::Role => "  = ",
            Mark::Fault | Mark::Down => "! ",
        };
        write!(f, "{indent}{}", self.text)
    }
}
