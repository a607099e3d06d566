//! The input of this process.

/// The number of bytes that this process has read, according to Linux.
pub(crate) fn read_bytes() -> usize {
    let text = std::fs::read_to_string("/proc/self/io").expect("Linux tells");
    let line = text.lines().find_map(|line| line.strip_prefix("rchar: "));
    line.expect("it is there").parse().expect("a number")
}
