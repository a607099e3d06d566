//! Keeps text from users, peers and disks from controlling a terminal.

/// The text with its control characters escaped, and those that reverse the direction of writing.
pub fn line(text: &str) -> String {
    let mut line = String::new();
    for char in text.chars() {
        match char.is_control() || matches!(char, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        {
            true => line.extend(char.escape_default()),
            false => line.push(char),
        }
    }
    line
}

/// As [`line()`], but keeps line feeds.
pub fn lines(text: &str) -> String {
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}
