//! The finished features, each through the interface that users call.

use super::kind::Kind;

pub(super) const KINDS: &[Kind] = &[];
