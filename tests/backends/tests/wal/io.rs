//! Measures the I/O of this process.

/// The number of bytes that this process has read, according to Linux.
pub(crate) fn read_bytes() -> usize {
    let text = std::fs::read_to_string("/proc/self/io").expect("Linux tells");
    let line = text.lines().find_map(|line| line.strip_prefix("rchar: "));
    line.expect("it is there").parse().expect("a number")
}

/// The number of bytes that this thread has written, according to Linux.
pub(crate) fn written_bytes() -> usize {
    let text = std::fs::read_to_string("/proc/thread-self/io").expect("Linux tells");
    let line = text.lines().find_map(|line| line.strip_prefix("wchar: "));
    line.expect("it is there").parse().expect("a number")
}

/// Runs the ignored test `name` of this program in a process of its own, whose input is that of the
/// test.
pub(crate) fn run_alone(name: &str) {
    let mut child = std::process::Command::new(std::env::current_exe().expect("this program"));
    child.args([name, "--exact", "--ignored", "--nocapture"]);
    let output = child.output().expect("the child is started");
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(said.contains("ok. 1 passed"), "{output:?}");
}
