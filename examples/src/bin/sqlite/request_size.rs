//! Rejects a request that would take many times its size in memory, before it is parsed or enters the log.

use std::fmt;

use serde::Deserializer as _;
use serde::de::{SeqAccess, Visitor};
use serde_json::value::RawValue;

/// A parameter of two bytes, such as `0,`, takes 48 bytes when it is parsed.
const PARTS_MAX: usize = 1_000_000;
/// A statement takes as much memory as so many parameters, with its result.
const STATEMENT_PARTS: usize = 4;
/// A list or an object is parsed into a tree, and an error quotes its strings whole. Its value may have 1 MiB, and the tag of a
/// blob takes a few bytes more.
const VALUE_BYTES_MAX: usize = (1 << 20) + 16;
/// In that tree, an object of five bytes takes more than 600, and a list of two bytes more than 100.
const CONTAINERS_MAX: usize = 50_000;

/// The size of the largest parameter so far, by each measure.
#[derive(Default)]
struct Largest {
    /// The least size of a list or an object as a value: its brackets, commas and strings.
    bytes: usize,
    /// Its lists and objects, at any depth.
    containers: usize,
}

/// Checks the size of `["SQL", ["SQL", parameter, ..], ..]`. The parser reports any fault of the syntax.
pub(super) fn check(request: &str) -> Result<(), &'static str> {
    if request.trim_start().starts_with('"') && request.len() > VALUE_BYTES_MAX {
        // The parser's error would quote it whole.
        return Err("the request is one long string: send a JSON list");
    }

    let (mut parts, mut largest) = (0, Largest::default());
    for_each(request, &mut |statement| {
        parts += STATEMENT_PARTS;
        if statement.starts_with('{') {
            largest.note(statement);
        }
        for_each(statement, &mut |part| {
            parts += 1;
            largest.note(part);
        });
    });

    if parts > PARTS_MAX {
        return Err("the request has too many statements and parameters: split it");
    }
    if largest.bytes > VALUE_BYTES_MAX {
        return Err("a parameter exceeds the limit of 1 MiB: split it");
    }
    if largest.containers > CONTAINERS_MAX {
        return Err("a parameter has more than 50,000 lists and objects: send it as a string");
    }
    Ok(())
}

impl Largest {
    /// A plain string does not count.
    fn note(&mut self, json: &str) {
        if json.starts_with('"') {
            return;
        }

        let (mut count, mut containers, mut is_in_string) = (0, 0, false);
        let mut bytes = json.bytes();
        while let Some(byte) = bytes.next() {
            match byte {
                b'"' => is_in_string = !is_in_string,
                // An escape stands for at least one byte.
                b'\\' if bytes.next() == Some(b'u') => _ = bytes.nth(3),
                _ if is_in_string => {}
                b'[' | b'{' => containers += 1,
                b']' | b'}' | b',' | b':' => {}
                _ => continue,
            }
            count += 1;
        }
        self.bytes = self.bytes.max(count);
        self.containers = self.containers.max(containers);
    }
}

/// Calls `visit` with the text of each element, if `json` is a list.
fn for_each(json: &str, visit: &mut dyn FnMut(&str)) {
    if json.trim_start().starts_with('[') {
        let _ = serde_json::Deserializer::from_str(json).deserialize_seq(Elements(visit));
    }
}

struct Elements<'a>(&'a mut dyn FnMut(&str));

impl<'de> Visitor<'de> for Elements<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while let Some(element) = list.next_element::<&RawValue>()? {
            (self.0)(element.get());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_with_too_many_lists_and_objects_is_rejected() {
        let list = |item: &str, count| format!(r#"[["?", [{}0]]]"#, item.repeat(count));

        assert_eq!(check(&list(r#"{"":"{["},"#, 49_000)), Ok(()));
        for item in [r#"{"":{"":0}},"#, "[[]],"] {
            assert!(
                check(&list(item, 25_000))
                    .unwrap_err()
                    .contains("lists and objects")
            );
        }
    }

    #[test]
    fn a_bulk_load_and_the_largest_blob_pass_and_more_does_not() {
        let rows = |count| format!("[{}\"\"]", r#"["INSERT",1,2,3,4],"#.repeat(count));
        let blob = |bytes: usize| format!(r#"[["?", {{"$blob": [{}0]}}]]"#, "0,".repeat(bytes - 1));
        let text = |part: &str, count| format!(r#"[["?", {{"a": "\"{}"}}]]"#, part.repeat(count));

        for request in [rows(100_000), blob(1 << 20), text(r"\u0041", 1_000_000)] {
            assert_eq!(check(&request), Ok(()));
        }
        assert!(check(&rows(120_000)).unwrap_err().contains("too many"));
        for request in [blob(1_100_000), text("a", 1_100_000)] {
            assert!(check(&request).unwrap_err().contains("1 MiB"));
        }
    }
}
