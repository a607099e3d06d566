//! Stops the recursion of a serializer or a deserializer before the stack overflows, which would abort the process.
//!
//! The stack is measured, because the size of a level depends on the type and on the build. Any limit on the number of levels
//! would either reject commands that work, or admit some that do not.

use std::io::{self, Write};

/// Half of the stack that Rust and tokio give to a thread. The other half is for the callers.
const STACK_BYTES_MAX: usize = 1 << 20;

/// The reason why a value is rejected at [`STACK_BYTES_MAX`].
pub(super) const TOO_DEEP: &str = "it takes more than 1 MiB of stack, because it is nested too deeply: use a list in \
    place of the recursion";

/// A reader or a writer that fails if it is called from too far below the function that has created it. Each level of a
/// value has at least one byte, so each level calls it.
#[derive(Debug)]
pub struct StackLimited<T> {
    pub(super) inner: T,
    start: usize,
    is_exceeded: bool,
}

impl<T> StackLimited<T> {
    /// Counts the stack from the caller on.
    pub fn new(inner: T) -> Self {
        Self {
            inner,
            start: stack_position(),
            is_exceeded: false,
        }
    }

    /// The reason, if a call has failed at the limit.
    pub fn excess(&self) -> Option<&'static str> {
        self.is_exceeded.then_some(TOO_DEEP)
    }

    /// Whether the caller is within the limit.
    #[inline]
    pub(super) fn admits_caller(&mut self) -> bool {
        self.is_exceeded |= self.start.abs_diff(stack_position()) > STACK_BYTES_MAX;
        !self.is_exceeded
    }
}

impl<W: Write> Write for StackLimited<W> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !self.admits_caller() {
            return Err(io::Error::other(TOO_DEEP));
        }
        self.inner.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[inline]
fn stack_position() -> usize {
    let local = 0_u8;
    std::ptr::from_ref(std::hint::black_box(&local)).addr()
}
