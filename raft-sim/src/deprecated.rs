//! The former names of renamed items. Programs that use them still compile.

use crate::{Replay, Report, Violation};

#[doc(hidden)]
#[deprecated(note = "use `run_seed`")]
pub fn life(seed: u64) -> Result<Report, Box<Violation>> {
    crate::run_seed(seed)
}

#[doc(hidden)]
#[deprecated(note = "use `run_light`")]
pub fn light_life(seed: u64) -> Result<Report, Box<Violation>> {
    crate::run_light(seed)
}

#[doc(hidden)]
#[deprecated(note = "use `replay_seed`")]
pub fn replay_life(seed: u64) -> Replay {
    crate::replay_seed(seed)
}

#[cfg(test)]
#[expect(deprecated, reason = "the former names are tested")]
mod tests {
    use crate::{Replay, Report, Violation};

    // The compiler checks the former signatures.
    const _: fn(u64) -> Result<Report, Box<Violation>> = crate::life;
    const _: fn(u64) -> Result<Report, Box<Violation>> = crate::light_life;
    const _: fn(u64) -> Replay = crate::replay_life;
}
