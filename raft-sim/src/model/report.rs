//! The results of a model check: its statistics, its progress, and a violation with its
//! counterexample.

use std::fmt;

use super::bounds::Bounds;

/// The statistics of a search that found no violation.
#[derive(Clone, Debug)]
pub struct Report {
    /// The bounds of the search.
    pub bounds: Bounds,
    /// The number of distinct states of the whole group.
    pub states: usize,
    /// The number of tried actions that changed something. They are the edges between states.
    pub transitions: u64,
    /// All states that can be reached in this many actions were visited.
    pub depth: u32,
    /// The reason why the search ended.
    pub end: SearchEnd,
    /// The number of distinct states of single nodes.
    pub node_states: usize,
    /// The number of computed steps of a core. A step that was computed before is not repeated.
    pub turns: usize,
    /// The number of distinct messages.
    pub messages: usize,
    /// The greatest number of won elections in a trace.
    pub elections_most: u64,
    /// The greatest number of committed entries in a trace, including the first membership.
    pub committed_most: u64,
    /// The number of actions of each kind.
    pub actions: Vec<(&'static str, u64)>,
    /// The approximate memory of the search in bytes, without the states of single nodes.
    pub bytes: usize,
}

/// The reason why a search ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchEnd {
    /// All states within the bounds were visited.
    Complete,
    /// The requested depth is reached.
    Depth,
    /// There were more states than [`Bounds::states_max`].
    CutOff,
}

/// The progress of a search.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The length of the traces that are being extended.
    pub depth: u32,
    /// The number of states so far.
    pub states: usize,
}

/// A violation of a property, with a shortest trace.
#[derive(Clone, Debug)]
pub struct Violation {
    /// The name of the violated property.
    pub property: &'static str,
    /// The checker's observation, with the nodes and values.
    pub detail: String,
    /// The counterexample: the actions that lead to the violation, one on each line.
    pub trace: Vec<String>,
}

impl SearchEnd {
    /// The reason in words.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Complete => "complete: nothing else can happen within the bounds",
            Self::Depth => "reached the requested depth",
            Self::CutOff => "cut off: too many states",
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, line) in (1..).zip(&self.trace) {
            writeln!(f, "{number:>3}  {line}")?;
        }
        let (property, detail) = (self.property, &self.detail);
        write!(f, "{property}: {detail}")
    }
}

impl std::error::Error for Violation {}
