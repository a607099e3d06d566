//! Advice that several error messages share. The code that builds them cannot tell a lone node from
//! a replica on a host, so the advice must fit both.

/// Follows any advice to move or empty a node's directory.
pub(crate) const ON_A_HOST: &str =
    "Never do that on a host, whose directory has other groups too: use `raftctl discard-group`";

/// Follows the description of a corrupt store.
pub(crate) const KEEP_DIRECTORY: &str = "; keep the directory for inspection";

/// The text of a corruption error without its advice, which is wrong once a rebuild has begun.
pub fn without_remedy(error: &str) -> &str {
    error
        .split_once(KEEP_DIRECTORY)
        .map_or(error, |(finding, _)| finding)
}
