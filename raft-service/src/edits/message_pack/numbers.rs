//! Encodes, decodes and skips many numbers of a list at once, which makes a `Vec<u8>` fast.
//!
//! A `u8` below 128 is written as itself, and any other follows the marker `0xcc`. In binary data, the processor cannot
//! predict which comes next, and a branch for each element costs ten times the work itself. So the functions for bytes
//! work on words of eight, without such a branch.

use rmp::Marker;

/// Some consecutive elements of a list.
#[derive(Clone, Copy, Default)]
pub(super) struct Run {
    pub(super) elements: usize,
    pub(super) encoded_bytes: usize,
}

/// A shorter list is not worth the preparation of a block.
pub(super) const LONG_LIST: u32 = 16;
/// The elements that are encoded at once.
pub(super) const BLOCK_ELEMENTS: usize = 128;

const U8_MARKER: u8 = Marker::U8.to_u8();
/// The lowest bit of each byte. The product with a word of such bits has their running sums in its bytes.
const ONES: u64 = u64::from_le_bytes([1; 8]);

/// For each set of markers in a word, the bytes that move down by one, two and four places to close the gaps.
static MOVES: [[u64; 3]; 256] = moves();

/// Encodes up to [`BLOCK_ELEMENTS`] numbers into `block`, and returns the part that has them.
pub(super) fn pack_bytes<'a>(bytes: &[u8], block: &'a mut [u8; 2 * BLOCK_ELEMENTS]) -> &'a [u8] {
    let (words, last) = bytes.as_chunks::<8>();

    let mut end = 0;
    for word in words {
        end += pack_word(word, block.split_at_mut(end).1);
    }
    if !last.is_empty() {
        end += pack_word(last, block.split_at_mut(end).1);
    }
    block.split_at(end).0
}

/// Encodes up to eight numbers, and returns their size. For a whole word, the compiler needs no loop and checks no bounds.
#[inline(always)]
fn pack_word(bytes: &[u8], out: &mut [u8]) -> usize {
    let slots: &mut [u8; 16] = out.first_chunk_mut().expect("a number has two slots");
    let mut put = |position: usize, byte| {
        if let Some(slot) = slots.get_mut(position) {
            *slot = byte;
        }
    };

    let mut end = 0;
    for byte in bytes.iter().copied() {
        // A small number overwrites the marker.
        put(end, U8_MARKER);
        end += usize::from(byte >> 7);
        put(end, byte);
        end += 1;
    }
    end
}

/// Decodes up to `elements_max` numbers from the start of `encoded` into `block`. It may stop early, also before the first one.
pub(super) fn unpack_bytes(encoded: &[u8], elements_max: usize, block: &mut [u8]) -> Run {
    let elements_max = elements_max.min(block.len());

    run_of_bytes(encoded, elements_max, |done, word, markers| {
        if let Some(slots) = block.get_mut(done..done + 8) {
            slots.copy_from_slice(&without_markers(word, markers).to_le_bytes());
        }
    })
}

/// Moves the other bytes of a word to its start. `markers` has the lowest bit of each marker.
#[inline]
fn without_markers(word: u64, markers: u64) -> u64 {
    // The product collects those eight bits in its highest byte.
    let [.., set] = markers.wrapping_mul(0x0102_0408_1020_4080).to_le_bytes();
    let moves = MOVES.get(usize::from(set)).copied().unwrap_or_default();

    let mut numbers = word & !(markers * 0xff);
    for (moved, bits) in moves.into_iter().zip([8, 16, 32]) {
        numbers = (numbers & !moved) | ((numbers & moved) >> bits);
    }
    numbers
}

/// A byte moves down by the count of the markers before it, in one step for each bit of that count.
#[expect(clippy::indexing_slicing, reason = "the compiler evaluates it")]
const fn moves() -> [[u64; 3]; 256] {
    let mut moves = [[0; 3]; 256];

    let mut index = 0_usize;
    while index < 256 * 8 {
        let (set, position) = (index / 8, index % 8);
        let is_number = set & (1 << position) == 0;
        let distance = (set & ((1 << position) - 1)).count_ones() as usize;

        let mut step = 0;
        while is_number && step < 3 {
            if distance & (1 << step) != 0 {
                moves[set][step] |= 0xff << (8 * (position - distance % (1 << step)));
            }
            step += 1;
        }
        index += 1;
    }
    moves
}

/// Passes over the numbers at the start of `rest`, but not over more than `elements_max`. Returns their count.
#[inline]
pub(super) fn skip_numbers(rest: &mut &[u8], elements_max: u32) -> u32 {
    let mut left = elements_max as usize;

    while let Some(&marker) = rest.first()
        && let Some(width) = width_of_number(marker)
    {
        let mut run = run_of_bytes(rest, left, |_, _, _| {});
        if run.elements == 0 {
            run = run_of_marker(rest, left, marker, width);
        }
        if run.elements == 0 {
            break;
        }

        (_, *rest) = rest.split_at(run.encoded_bytes);
        left -= run.elements;
    }
    elements_max - u32::try_from(left).expect("it has only decreased")
}

/// The size with the marker. `None` if that does not begin a number.
#[inline]
fn width_of_number(marker: u8) -> Option<usize> {
    match Marker::from_u8(marker) {
        Marker::FixPos(_) | Marker::FixNeg(_) => Some(1),
        Marker::U8 | Marker::I8 => Some(2),
        Marker::U16 | Marker::I16 => Some(3),
        Marker::U32 | Marker::I32 | Marker::F32 => Some(5),
        Marker::U64 | Marker::I64 | Marker::F64 => Some(9),
        _ => None,
    }
}

fn run_of_marker(encoded: &[u8], elements_max: usize, marker: u8, width: usize) -> Run {
    let mut rest = encoded;
    let mut elements = 0;

    while elements < elements_max
        && let Some(([first, ..], after)) = rest.split_at_checked(width)
        && *first == marker
    {
        rest = after;
        elements += 1;
    }

    Run {
        elements,
        encoded_bytes: encoded.len() - rest.len(),
    }
}

/// Takes words of eight bytes, while they have only numbers below 256 in their shortest form. For each word, `found` gets the count
/// of the numbers before it, the word, and the lowest bit of each marker in it.
///
/// A marker and its number both have the highest bit, and no other byte does. So the markers are where the count of those bits is odd.
#[inline]
fn run_of_bytes(
    encoded: &[u8],
    elements_max: usize,
    mut found: impl FnMut(usize, u64, u64),
) -> Run {
    let mut run = Run::default();
    // 1 if the last word has ended with a marker.
    let mut open = 0_u64;

    for bytes in encoded.as_chunks::<8>().0 {
        let word = u64::from_le_bytes(*bytes);
        let high_counts = ((word >> 7) & ONES).wrapping_mul(ONES);
        let markers = (high_counts ^ open.wrapping_neg()) & ONES;

        let wrong_markers = (word ^ u64::from_le_bytes([U8_MARKER; 8])) & (markers * 0xff);
        if wrong_markers != 0 || run.elements + 8 > elements_max {
            break;
        }

        found(run.elements, word, markers);

        let [.., numbers] = (markers ^ ONES).wrapping_mul(ONES).to_le_bytes();
        run.elements += usize::from(numbers);
        run.encoded_bytes += 8;
        open ^= (high_counts >> 56) & 1;
    }

    run.encoded_bytes -= usize::from(open == 1);
    run
}
