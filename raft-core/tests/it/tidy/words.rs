//! Names and sentences that a reader of the Raft literature would not understand.

use super::source::{Line, Source};

/// Private words, in prose and in names, and the words to use instead.
const WORDS: &[(&str, &str)] = &[
    ("anew", "again, or new"),
    ("displaced", "superseded"),
    (
        "farewell",
        "the end of a connection, or the grace of a removed peer",
    ),
    ("goodbye", "the end of a connection"),
    ("heir", "successor"),
    ("life", "incarnation, or run"),
    ("lives", "incarnations, or runs; exists"),
    ("nonsense", "invalid"),
    ("office", "leadership, or term"),
    ("seat", "permit"),
    ("standing", "leadership"),
    ("whoever", "the node, the client, the caller"),
];

/// Phrases that are said only in prose.
const PHRASES: &[(&str, &str)] = &[
    ("struck off", "removed"),
    ("strikes off", "removes"),
    ("stands back", "defers"),
];

/// Ordinary phrases with one of the private words.
const ORDINARY: &[&str] = &["sign of life", "signs of life"];

/// Words and phrases that no Markdown page may use, with the field's terms for them. Sources may, because released
/// names contain some. A page puts such a name in backquotes.
const AVOIDED: &[(&[&str], &str)] = &[
    (&["append only log"], "write-ahead log"),
    (&["damage", "damaged", "damages"], "corrupt, or corruption"),
    (&["for ever"], "permanently"),
    (
        &["founded", "founder", "founders", "founding"],
        "bootstrap, or initial member",
    ),
    (&["mend", "mended", "mends"], "fix"),
    (&["patience"], "timeout, or deadline"),
    (&["planted fault", "planted faults"], "mutation"),
    (
        &[
            "refusal", "refusals", "refuse", "refused", "refuses", "refusing",
        ],
        "reject",
    ),
    (&["restoration", "restorations"], "restore"),
    (&["sign of life", "signs of life"], "keepalive"),
    (&["stories", "story"], "scenario test"),
];

/// The beginnings of sentences that hide their subject.
const OPENINGS: &[&str] = &["Who ", "Whoever ", "What "];

/// Every private word and hidden subject in a Rust source.
pub(crate) fn check(source: &Source) -> Vec<String> {
    let comments = source.lines.iter().map(|line| {
        let comment = line.comment.trim_start_matches(['/', '!', '*']);
        (line.number, comment)
    });
    let mut findings = check_prose(&source.path, &prose(comments));
    let has_former_names = source.path.ends_with("/src/deprecated.rs");
    // To take names apart is slow, so only lines that have the letters of a private word are searched.
    let code: String = source.lines.iter().map(|line| line.code.as_str()).collect();
    let code = code.to_lowercase();
    let suspects = Vec::from_iter(WORDS.iter().filter(|(word, _)| code.contains(word)));
    let is_suspect = |line: &&Line| {
        suspects
            .iter()
            .any(|(word, _)| line.code.to_lowercase().contains(word))
    };
    for line in source
        .lines
        .iter()
        .filter(|line| !has_former_names && is_suspect(line))
    {
        for name in private_names(line.code.trim()) {
            findings.push(source.at(line, &name));
        }
    }
    findings
}

/// Every private or avoided word and hidden subject in a Markdown file, outside of its fenced blocks.
pub(crate) fn check_markdown(path: &str, text: &str) -> Vec<String> {
    let lines = text.lines().enumerate().map(|(at, line)| (at + 1, line));
    let lines = prose(lines);
    let mut findings = check_prose(path, &lines);
    for (number, line) in lines {
        let found = avoided(line).into_iter();
        findings.extend(found.map(|found| format!("{path}:{number}: {found}")));
    }
    findings
}

/// The avoided words in a line of Markdown, outside of backquotes and the targets of links.
fn avoided(line: &str) -> Vec<String> {
    let text = without_code(line).to_lowercase();
    let mut parts = text.split("](");
    let first = parts.next().into_iter();
    let visible = first.chain(parts.map(|part| part.split_once(')').map_or("", |(_, rest)| rest)));
    let words =
        visible.flat_map(|part| part.split(|char: char| !char.is_alphanumeric() && char != '_'));
    let text = format!(" {} ", words.collect::<Vec<_>>().join(" "));
    // The field says that a connection is refused.
    let is_exempt = |word: &str| word.starts_with("refus") && text.contains("connect");
    let found = AVOIDED.iter().filter_map(|(words, better)| {
        let word = words
            .iter()
            .find(|word| text.contains(&format!(" {word} ")) && !is_exempt(word))?;
        Some(advice(word, better))
    });
    found.collect()
}

/// Lines with their numbers. Those of fenced blocks are empty.
fn prose<'a>(lines: impl Iterator<Item = (usize, &'a str)>) -> Vec<(usize, &'a str)> {
    let mut is_code = false;
    let lines = lines.map(|(number, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        let is_prose = !is_code && !is_fence;
        (number, if is_prose { line.trim() } else { "" })
    });
    lines.collect()
}

/// Checks lines with their numbers. An empty line ends a paragraph.
fn check_prose(path: &str, lines: &[(usize, &str)]) -> Vec<String> {
    let mut findings = Vec::new();
    for (number, line) in lines.iter().filter(|(_, line)| !line.is_empty()) {
        let mut prose = without_code(line).to_lowercase();
        for ordinary in ORDINARY {
            prose = prose.replace(ordinary, "");
        }
        let words = prose.split(|char: char| !char.is_alphanumeric());
        let phrases = PHRASES.iter().filter(|(phrase, _)| prose.contains(phrase));
        let phrases = phrases.map(|(phrase, better)| advice(phrase, better));
        for found in words.filter_map(private).chain(phrases) {
            findings.push(format!("{path}:{number}: {found}"));
        }
    }
    let paragraphs = lines.split(|(_, line)| line.is_empty());
    for paragraph in paragraphs.filter(|lines| !lines.is_empty()) {
        findings.extend(hidden_subjects(path, paragraph));
    }
    findings
}

/// Sentences of one paragraph that begin with a relative pronoun, and are no questions.
fn hidden_subjects(path: &str, paragraph: &[(usize, &str)]) -> Vec<String> {
    let text: Vec<&str> = paragraph.iter().map(|(_, line)| *line).collect();
    let text = text.join("\n");
    let begins = |at: usize| {
        let before = text[..at].trim_end_matches([' ', '\n', '*', '-', '|', '#']);
        before.is_empty() || before.ends_with(['.', '!', '?', ':']) || text[..at].ends_with("| ")
    };
    let mut findings = Vec::new();
    for opening in OPENINGS {
        for (at, _) in text.match_indices(opening) {
            let rest = &text[at..];
            let end = rest.find(['.', '?', '!', '|']).unwrap_or(rest.len());
            if begins(at) && !rest[end..].starts_with('?') {
                let line = text[..at].matches('\n').count();
                let number = paragraph.get(line).map_or(0, |(number, _)| *number);
                let opening = opening.trim_end();
                findings.push(format!(
                    "{path}:{number}: a sentence begins with `{opening}`: name its subject"
                ));
            }
        }
    }
    findings
}

/// The line without what stands in backquotes: names that are given elsewhere, such as files on disk.
fn without_code(line: &str) -> String {
    line.split('`').step_by(2).collect::<Vec<_>>().join(" ")
}

/// The private words in the names of a line of code.
fn private_names(code: &str) -> impl Iterator<Item = String> {
    let is_name = |char: char| char.is_alphanumeric() || char == '_';
    let names = code.split(move |char| !is_name(char));
    names.filter(|name| !name.is_empty()).flat_map(|name| {
        let parts = name.split('_').flat_map(camel_parts);
        parts.filter_map(|part| private(&part.to_lowercase()))
    })
}

fn private(word: &str) -> Option<String> {
    let (word, better) = WORDS.iter().find(|(private, _)| *private == word)?;
    Some(advice(word, better))
}

fn advice(word: &str, better: &str) -> String {
    format!("`{word}` is a private word: write {better}")
}

/// `OneName` as `One` and `Name`.
fn camel_parts(name: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut rest = name;
    while !rest.is_empty() {
        let next = rest
            .char_indices()
            .skip(1)
            .find(|(_, char)| char.is_uppercase());
        let (part, after) = rest.split_at(next.map_or(rest.len(), |(at, _)| at));
        parts.push(part);
        rest = after;
    }
    parts
}
