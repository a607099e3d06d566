//! The memory budget that the requests of a server share.
//!
//! Limits on single requests do not stop many of them from exhausting the memory together. So each
//! request has an account, and what it holds beyond a small allowance counts against
//! `buffer_bytes_max`.

use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use parking_lot::Mutex;
use raft_base::Problem;
use raft_core::units::ByteSize;
use tokio::sync::watch;

use super::limits::HttpLimits;

/// A request's share of [`HttpLimits::buffer_bytes_max`]. The server counts the request body
/// itself. A handler that builds a large response takes this as an extractor, and passes the
/// response through [`Buffers::hold`]. There is no limit unless the server is an
/// [`HttpServer`](crate::HttpServer).
#[derive(Clone, Debug, Default)]
pub struct Buffers(Option<Arc<Account>>);

/// The budget of one server.
#[derive(Debug)]
pub(crate) struct Budget {
    limits: watch::Receiver<HttpLimits>,
    /// The bytes that all requests hold beyond their allowances.
    used: Mutex<usize>,
}

#[derive(Debug)]
struct Account {
    budget: Arc<Budget>,
    usage: Mutex<Usage>,
}

/// The memory of one request, in bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    /// In the buffers of [`Buffers::hold`].
    held: usize,
    /// In the handler's own copy of the request body, which replaces those buffers.
    copied: usize,
}

struct Held {
    bytes: Vec<u8>,
    account: Arc<Account>,
}

/// The bytes that each request may hold outside the budget, so that slow clients cannot block small
/// requests.
pub(crate) const ALLOWANCE_BYTES: usize = 64 << 10;
/// The cost of a buffer besides its content. It matters for a body that arrives byte by byte.
const OVERHEAD_BYTES: usize = 128;

impl Budget {
    pub(crate) fn new(limits: watch::Receiver<HttpLimits>) -> Arc<Self> {
        let used = Mutex::default();
        Arc::new(Self { limits, used })
    }

    /// The share of a new request.
    pub(crate) fn buffers(self: &Arc<Self>) -> Buffers {
        let (budget, usage) = (Arc::clone(self), Mutex::default());
        Buffers(Some(Arc::new(Account { budget, usage })))
    }
}

impl Buffers {
    /// Counts `bytes` against the budget until the last clone of the result is dropped. A request
    /// may exceed the budget while no other request uses it.
    ///
    /// # Errors
    /// A [`Problem`] with status 429 that names the limit.
    pub fn hold(&self, mut bytes: Vec<u8>) -> Result<Bytes, Problem> {
        let Some(account) = &self.0 else {
            return Ok(bytes.into());
        };
        bytes.shrink_to_fit();
        account.resize(|usage| usage.held += bytes.len() + OVERHEAD_BYTES)?;
        let account = Arc::clone(account);
        Ok(Bytes::from_owner(Held { bytes, account }))
    }

    /// Whether the request holds more than its allowance, as a handler that collects its body soon
    /// does.
    pub(crate) fn is_beyond_allowance(&self) -> bool {
        let account = self.0.as_ref();
        account.is_some_and(|account| account.usage.lock().counted() > 0)
    }

    /// Assumes that the handler copies the buffers that it holds now, and counts them until
    /// [`Self::release_body`].
    pub(crate) fn retain_body(&self) {
        if let Some(account) = &self.0 {
            account.shrink(|usage| usage.copied = usage.held);
        }
    }

    /// Counts a buffer of the handler with this many bytes of the body, in place of its previous
    /// one.
    #[cfg(feature = "http2")]
    pub(crate) fn count_copy(&self, bytes: usize) -> Result<(), Problem> {
        match &self.0 {
            Some(account) => account.resize(|usage| usage.copied = bytes),
            None => Ok(()),
        }
    }

    pub(crate) fn release_body(&self) {
        if let Some(account) = &self.0 {
            account.shrink(|usage| usage.copied = 0);
        }
    }
}

impl Account {
    fn resize(&self, change: impl FnOnce(&mut Usage)) -> Result<(), Problem> {
        let mut usage = self.usage.lock();
        let mut changed = *usage;
        change(&mut changed);

        let before = usage.counted();
        let after = changed.counted();
        if after != before {
            let max = self.budget.limits.borrow().buffer_bytes_max;
            let mut used = self.budget.used.lock();
            let others = *used - before;
            if after > before && others > 0 && (others + after) as u64 > max.0 {
                return Err(exhausted(max));
            }
            *used = others + after;
        }
        *usage = changed;
        Ok(())
    }

    /// Makes a change that does not raise [`Usage::counted`].
    fn shrink(&self, change: impl FnOnce(&mut Usage)) {
        let mut usage = self.usage.lock();
        let before = usage.counted();
        change(&mut usage);
        if before > usage.counted() {
            *self.budget.used.lock() -= before - usage.counted();
        }
    }
}

impl Usage {
    fn counted(self) -> usize {
        self.held.max(self.copied).saturating_sub(ALLOWANCE_BYTES)
    }
}

impl Drop for Account {
    /// A cancelled request has not released its body.
    fn drop(&mut self) {
        self.shrink(|usage| *usage = Usage::default());
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let bytes = self.bytes.len() + OVERHEAD_BYTES;
        self.account.shrink(|usage| usage.held -= bytes);
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<S: Sync> FromRequestParts<S> for Buffers {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get::<Self>().cloned().unwrap_or_default())
    }
}

fn exhausted(max: ByteSize) -> Problem {
    let text = format!(
        "the node's memory for requests and responses is in use (buffer_bytes_max = {max}): retry with backoff, \
         or use a different node"
    );
    Problem::new(StatusCode::TOO_MANY_REQUESTS, "unavailable", &text)
}
