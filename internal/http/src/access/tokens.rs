//! Grants permissions by bearer token. Each permission may have several tokens, so that they can be
//! rotated without an outage.

use axum::http::StatusCode;
use raft_base::Problem;
use raft_transport_stream::tls::secret_lines;

use super::proof::{Proof, bearer, is_same};
use super::right::{NO_TOKEN, Right};

/// Bearer tokens that grant permissions. A client sends one in a header:
/// `Authorization: Bearer TOKEN`. An empty one grants nothing, and neither does a placeholder such
/// as `${TOKEN}`. White space around a token, such as the line feed at the end of a file, is
/// ignored.
///
/// During a rotation, a field holds several tokens, one on each line. All are valid, and nodes send
/// the first to each other. Among several lines, one that begins with `#` is a comment.
#[derive(Clone, Default)]
pub struct Tokens {
    /// The token with [`Right::Read`].
    pub read: String,
    /// The token with [`Right::Write`].
    pub write: String,
    /// The token with [`Right::Operate`].
    pub operate: String,
}

impl Tokens {
    pub(super) fn check(&self, right: Right, proof: &Proof) -> Result<(), Problem> {
        let given = bearer(proof.authorization.as_ref());
        let is = |field: &str| {
            given.is_some_and(|given| {
                each_token(field).any(|token| is_same(given, token.as_bytes()))
            })
        };
        let granted = [
            (&self.operate, Right::Operate),
            (&self.write, Right::Write),
            (&self.read, Right::Read),
        ];
        let granted = granted.into_iter().find(|(token, _)| is(token));
        match granted {
            Some((_, granted)) => granted.check("token", right),
            None => {
                let text = match given {
                    Some(_) => "the token is not valid: send a token that this node accepts",
                    None if proof.is_local_operator => {
                        "send a token of [access], such as operate_token: the local token does not count on this node"
                    }
                    None => "send a token: Authorization: Bearer TOKEN",
                };
                Err(Problem::new(StatusCode::UNAUTHORIZED, NO_TOKEN, &text))
            }
        }
    }
}

impl std::fmt::Debug for Tokens {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Tokens(..)")
    }
}

/// The tokens in a field that grant something.
pub(super) fn each_token(field: &str) -> impl Iterator<Item = &str> {
    secret_lines::read(field)
        .filter(|line| !line.is_placeholder())
        .map(|line| line.text)
}
