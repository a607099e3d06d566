//! The check that every fuzz target adds to its body. It replaces the allocator, which would slow down the
//! tests that share a program with the bodies.

/// A decoder may reserve a few buffers of fixed size before their bytes have arrived.
const FIXED_BYTES_MAX: u64 = 6 << 20;
const BYTES_PER_INPUT_BYTE_MAX: u64 = 256;

/// Runs `body`, which must not hold more memory than the size of `input` justifies.
pub fn with_bounded_memory(body: fn(&[u8]) -> bool, input: &[u8]) {
    let held = allocation_counter::measure(|| _ = body(input)).bytes_max;
    let allowed = FIXED_BYTES_MAX + BYTES_PER_INPUT_BYTE_MAX * input.len() as u64;
    assert!(held <= allowed, "{held} bytes were held, {allowed} may be");
}
