//! Test inputs: a seeded source of random choices, and random MessagePack values in every form of the encoding.

use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The same seed gives the same choices.
#[derive(Clone)]
pub(crate) struct Dice(pub(crate) u64);

impl Dice {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = xxh3_64_with_seed(b"MessagePack", self.0);
        self.0
    }

    pub(crate) fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.next() % end as u64).unwrap()
    }

    pub(crate) fn one_in(&mut self, chances: usize) -> bool {
        self.below(chances) == 0
    }

    pub(crate) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    /// Often one next to a boundary of the format, or of a block.
    pub(crate) fn length(&mut self) -> usize {
        self.pick(&[0, 6, 14, 30, 126, 254, 510, 1022]) + self.below(4)
    }

    /// Many of them look like markers.
    pub(crate) fn bytes(&mut self, length: usize) -> Vec<u8> {
        let kind = self.below(4);
        let byte = |_| match kind {
            0 => self.pick(&[0xcc, 0xcc, 0x7f, 0x80, 0]),
            1 => self.next().to_le_bytes()[0] & 0x7f,
            _ => self.next().to_le_bytes()[0],
        };
        (0..length).map(byte).collect()
    }

    /// Any value, not always in its shortest form.
    pub(crate) fn value(&mut self, levels: usize) -> Vec<u8> {
        match self.below(if levels == 0 { 7 } else { 12 }) {
            0 | 1 => self.number(),
            2 => vec![self.pick(&[0xc0, 0xc0, 0xc2, 0xc3])],
            3 => {
                let texts = [&b""[..], b"a", b"name", b"\xff", "é".as_bytes()];
                let text = self.pick(&texts);
                [&self.head(0xa0, 0xda, text.len()), text].concat()
            }
            4 => {
                let heads = [(&b"\xc4\x03"[..], 3), (b"\xc4\x10", 16), (b"\xc5\0\x02", 2)];
                let (head, length) = self.pick(&heads);
                [head, &self.bytes(length)].concat()
            }
            5 => {
                let heads = [
                    (&b"\xd4"[..], 2),
                    (b"\xd5", 3),
                    (b"\xd8", 17),
                    (b"\xc7\x03", 4),
                ];
                let (head, length) = self.pick(&heads);
                [head, &self.bytes(length)].concat()
            }
            6 | 7 => self.numbers(),
            8 | 9 => {
                let length = self.below(4);
                let elements: Vec<_> = (0..length).map(|_| self.value(levels - 1)).collect();
                [self.head(0x90, 0xdc, length), elements.concat()].concat()
            }
            _ => {
                let length = self.pick(&[0, 1, 1, 1, 2, 3]);
                let parts: Vec<_> = (0..2 * length).map(|_| self.value(levels - 1)).collect();
                [self.head(0x80, 0xde, length), parts.concat()].concat()
            }
        }
    }

    /// A list of bytes or of floats. Some have a few other elements.
    pub(crate) fn numbers(&mut self) -> Vec<u8> {
        let length = self.length();
        let kind = self.below(5);
        let is_mixed = self.one_in(3);

        let mut list = self.head(0x90, 0xdc, length);
        for byte in self.bytes(length) {
            match kind {
                _ if is_mixed && self.one_in(length / 2 + 1) => {
                    let others = [
                        vec![0xcc, 5],
                        vec![0xcd, 0, byte],
                        self.number(),
                        b"\x91\xa1a".into(),
                    ];
                    list.extend(self.pick(&others));
                }
                0 => rmp::encode::write_f32(&mut list, byte.into()).unwrap(),
                1 => rmp::encode::write_f64(&mut list, byte.into()).unwrap(),
                _ => _ = rmp::encode::write_uint(&mut list, byte.into()).unwrap(),
            }
        }
        list
    }

    /// Sometimes cuts `bytes` short, changes one of them, or adds some.
    pub(crate) fn disturb(&mut self, bytes: &mut Vec<u8>) {
        let position = self.below(bytes.len());
        match self.below(12) {
            0 => bytes.truncate(position),
            1 => bytes[position] = self.next().to_le_bytes()[0],
            2 => bytes.extend(self.bytes(20)),
            _ => {}
        }
    }

    /// The marker after `wide` has a length of four bytes.
    pub(crate) fn head(&mut self, short: u8, wide: u8, length: usize) -> Vec<u8> {
        let [.., high, low] = length.to_be_bytes();
        match self.below(8) {
            0 => vec![wide + 1, 0, 0, high, low],
            2.. if length < 16 => vec![short | low],
            _ => vec![wide, high, low],
        }
    }

    fn number(&mut self) -> Vec<u8> {
        // Each marker of a number, with the size of its data.
        let forms = [
            (0x07, 0),
            (0xfe, 0),
            (0xca, 4),
            (0xcb, 8),
            (0xcc, 1),
            (0xcd, 2),
            (0xce, 4),
            (0xcf, 8),
            (0xd0, 1),
            (0xd1, 2),
            (0xd2, 4),
            (0xd3, 8),
        ];
        let (marker, length) = self.pick(&forms);
        [vec![marker], self.bytes(length)].concat()
    }
}
