//! Reads the pages, and the sources that they describe.

use std::fs;
use std::path::Path;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// A file of `docs`.
pub(super) fn page(name: &str) -> String {
    fs::read_to_string(Path::new(ROOT).join("docs").join(name)).unwrap()
}

/// The names of the pages in a folder of `docs`, as [`page`] takes them.
pub(super) fn pages(folder: &str) -> Vec<String> {
    fs::read_dir(Path::new(ROOT).join("docs").join(folder))
        .unwrap()
        .map(|entry| format!("{folder}/{}", entry.unwrap().file_name().display()))
        .collect()
}

/// The title and the text of each second-level section.
pub(super) fn sections(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let parts = page.split("\n## ").skip(1);
    parts.map(|part| part.split_once('\n').unwrap())
}

pub(super) fn section<'a>(page: &'a str, title: &str) -> &'a str {
    sections(page)
        .find(|(found, _)| *found == title)
        .expect(title)
        .1
}

/// The cells of each table row that begins with code.
pub(super) fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    let lines = text.lines().filter(|line| line.starts_with("| `"));
    lines.map(|line| line.split('|').skip(1).map(str::trim).collect())
}

/// The parts of a text that are in backquotes.
pub(super) fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The language and the content of each fenced block of a text, including those in lists.
pub(super) fn fenced_blocks(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split("```")
        .skip(1)
        .step_by(2)
        .map(|block| block.split_once('\n').unwrap())
}

/// All shell blocks of a text.
pub(super) fn shell_blocks(text: &str) -> String {
    let commands: String = fenced_blocks(text)
        .filter(|(language, _)| *language == "sh")
        .map(|(_, commands)| commands)
        .collect();
    assert!(!commands.is_empty(), "no shell block in {text}");
    commands
}

/// The code in a folder of the workspace, without tests and comments. Each string is on one line.
pub(super) fn code(folder: &str) -> String {
    let mut code = String::new();
    add_code(&Path::new(ROOT).join(folder), false, &mut code);
    code
}

fn add_code(directory: &Path, is_source: bool, code: &mut String) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        if name.starts_with('.') || ["target", "tests"].contains(&name) {
            continue;
        }
        if path.is_dir() {
            add_code(&path, is_source || name == "src", code);
        } else if is_source && path.extension().is_some_and(|end| end == "rs") {
            let text = fs::read_to_string(&path).unwrap();
            let lines = text.lines().take_while(|line| *line != "mod tests {");
            for line in lines.map(str::trim).filter(|line| !line.starts_with("//")) {
                match line.strip_suffix('\\') {
                    Some(continued) => code.push_str(continued),
                    None => code.extend([line, "\n"]),
                }
            }
        }
    }
}
