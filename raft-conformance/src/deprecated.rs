//! The former names of renamed items. Programs that use them still compile.

use crate::{FaultyBackend, faults};

#[doc(hidden)]
#[deprecated(note = "use `a_failed_record_is_final_until_the_store_is_opened_again`")]
pub fn a_failed_record_is_final_until_the_store_is_opened_anew(backend: &mut dyn FaultyBackend) {
    faults::a_failed_record_is_final_until_the_store_is_opened_again(backend);
}

#[doc(hidden)]
#[deprecated(note = "use `a_failed_sync_is_final_until_the_store_is_opened_again`")]
pub fn a_failed_sync_is_final_until_the_store_is_opened_anew(backend: &mut dyn FaultyBackend) {
    faults::a_failed_sync_is_final_until_the_store_is_opened_again(backend);
}

#[cfg(test)]
#[expect(deprecated, reason = "the former names are tested")]
mod tests {
    use crate::{FaultyBackend, faults};

    // The compiler checks the former signatures.
    const _: [fn(&mut dyn FaultyBackend); 2] = [
        faults::a_failed_record_is_final_until_the_store_is_opened_anew,
        faults::a_failed_sync_is_final_until_the_store_is_opened_anew,
    ];
}
