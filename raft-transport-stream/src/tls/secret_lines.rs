//! Parses a text with secrets or tokens: one on each line, and several during a rotation.
//!
//! An unexpanded placeholder such as `${TOKEN}`, a comment or a file's path would be a credential
//! that anybody can guess. So this module also recognizes those, without mistaking a random secret
//! for one.

use std::path::Path;

use raft_core::internal::text::without_byte_order_mark;

/// A line that is neither empty nor a comment.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Line<'a> {
    /// The first is 1.
    pub number: usize,
    /// Without the white space around it.
    pub text: &'a str,
}

/// Marks an entry of a list that would otherwise be a comment. No secret or token can contain this
/// character.
const LITERAL: char = '\u{1}';
/// Whatever stands between these is an expression of a shell or a template.
const EXPRESSIONS: [(&str, &str); 4] = [("${", "}"), ("$(", ")"), ("{{", "}}"), ("<%=", "%>")];
/// A name between these is a variable.
const VARIABLES: [(&str, &str); 6] = [
    ("$env:", ""),
    ("$", ""),
    ("%", "%"),
    ("@", "@"),
    ("#{", "}"),
    ("#{", "}#"),
];
/// 128 bits in hexadecimal digits.
const GENERATED_MIN: usize = 32;

/// The lines of `text`. One that begins with `#` is a comment, unless it is the only line and has
/// no space: a random secret may begin like that too.
pub fn read(text: &str) -> impl Iterator<Item = Line<'_>> {
    let lines = (1..)
        .zip(text.split('\n').map(trimmed))
        .filter(|(_, line)| !line.is_empty());
    let is_alone = lines.clone().count() == 1;
    let is_comment = move |line: &str| {
        line.strip_prefix('#')
            .is_some_and(|rest| !is_alone || rest.is_empty() || rest.contains(char::is_whitespace))
    };

    lines
        .filter(move |(_, line)| !is_comment(line))
        .map(|(number, line)| Line {
            number,
            text: line.trim_start_matches(LITERAL),
        })
}

/// The text with the same meaning as a list. A list can rotate a secret that begins with `#`, so
/// only `# ` begins a comment there.
pub fn of_list(entries: &[String]) -> String {
    let is_literal = |line: &str| {
        line.strip_prefix('#')
            .is_some_and(|rest| rest.starts_with(|next: char| !next.is_whitespace()))
    };
    let lines: Vec<String> = entries
        .iter()
        .flat_map(|entry| entry.split('\n'))
        .map(|line| match is_literal(trimmed(line)) {
            true => format!("{LITERAL}{}", trimmed(line)),
            false => line.to_owned(),
        })
        .collect();
    lines.join("\n")
}

fn trimmed(line: &str) -> &str {
    without_byte_order_mark(line).trim()
}

impl Line<'_> {
    /// Why this line is not secret, and what was probably meant. `None` if it may be a real secret.
    /// This accesses the file system.
    pub fn fault(&self) -> Option<&'static str> {
        let path = Path::new(self.unquoted());
        // A bare word may be a token and the name of a file by chance.
        let is_path = path.components().count() > 1 || self.text.len() >= GENERATED_MIN;

        if is_path && path.is_file() {
            Some("is the path of a file, and not its content")
        } else if self.is_placeholder() {
            Some("is a placeholder: let your template or secret manager replace it")
        } else {
            None
        }
    }

    /// Whether this has the exact form of a variable, an expression, a reference to a secret
    /// manager, or a ruler.
    pub fn is_placeholder(&self) -> bool {
        let text = self.unquoted();
        let between = |(open, close): (&str, &str)| text.strip_prefix(open)?.strip_suffix(close);

        let variable = VARIABLES.into_iter().find_map(between);
        let expression = EXPRESSIONS.into_iter().find_map(between);
        let description = between(("<", ">")).filter(|inner| consists_of(inner, " _-./:#"));
        let reference = text
            .split_once("://")
            .filter(|(scheme, _)| consists_of(scheme, "+-."))
            .map(|(_, rest)| rest);
        let inner = expression.or(description).or(reference);

        variable.is_some_and(is_variable_name)
            // Somebody has put the real value inside.
            || inner.is_some_and(|inner| !ends_with_generated(inner))
            || text.chars().all(|char| "-=_*~ ".contains(char))
    }

    fn unquoted(&self) -> &str {
        self.text.trim_matches(['"', '\''])
    }
}

impl std::fmt::Debug for Line<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "line {}", self.number)
    }
}

/// Whether `text` has only letters, digits and this punctuation.
fn consists_of(text: &str, punctuation: &str) -> bool {
    text.chars()
        .all(|char| char.is_ascii_alphanumeric() || punctuation.contains(char))
}

/// A random secret may begin with `$`. Unlike a name of that length, it has letters of both cases,
/// or is hexadecimal.
fn is_variable_name(name: &str) -> bool {
    let begins_well = name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_');
    let has_both_cases = name.contains(char::is_uppercase) && name.contains(char::is_lowercase);
    let is_long = name.len() + "%%".len() >= GENERATED_MIN;
    let is_random = (is_long && has_both_cases && !name.contains('_')) || ends_with_generated(name);

    begins_well && consists_of(name, "_") && !is_random
}

/// Whether `text` ends with hexadecimal digits, a UUID or padded Base64, of the length of a secret.
fn ends_with_generated(text: &str) -> bool {
    let start = text.len().checked_sub(GENERATED_MIN);
    let Some(end) = start.and_then(|start| text.get(start..)) else {
        return false;
    };

    let is_hex = end.contains(|char: char| char.is_ascii_digit())
        && end
            .chars()
            .all(|char| char.is_ascii_hexdigit() || char == '-');
    is_hex || (end.ends_with('=') && consists_of(end, "+/="))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_placeholder(text: &str) -> bool {
        Line { number: 1, text }.is_placeholder()
    }

    fn texts(text: &str) -> Vec<&str> {
        read(text).map(|line| line.text).collect()
    }

    #[test]
    fn the_placeholders_of_common_tools_are_public() {
        for text in [
            "$TOKEN",
            "%OperateToken%",
            "$raft_cluster_secret_of_the_orders_service",
            "%RAFT_CLUSTER_SECRET_OF_THE_ORDERS_SERVICE%",
            "$env:OPERATE_TOKEN",
            "@OPERATE_TOKEN@",
            "#{OperateToken}",
            "#{OperateToken}#",
            "<%= @operate_token %>",
            "${T}",
            "${RAFT_CLUSTER_SECRET_FOR_K8S_PROD01}",
            "\"${RAFT_CLUSTER_SECRET:-change-me-please}\"",
            "${{secrets.RAFT_CLUSTER_SECRET_PRODUCTION}}",
            "${random_password.raft_secret[0].result}",
            "$(ORDERS_K8SPROD_RAFT_CLUSTER_SECRET)",
            "$(head -c 32 /dev/urandom | base64)",
            "{{ .Values.raft.clusterSecret | b64dec }}",
            "{{resolve:secretsmanager:orders/raft}}",
            "{{raftClusterSecretOfTheOrdersService}}",
            "<put the secret of the cluster here>",
            "<path:secret/data/orders#cluster-secret>",
            "op://Production/orders/cluster-secret",
            "ref+vault://secret/data/orders#/secret",
            "file:///run/secrets/orders/cluster-secret",
            "sm://projects/123456789012/secrets/raft/versions/latest",
            "----------------------------------------",
            "========",
            "\"\"",
        ] {
            assert!(is_placeholder(text), "{text}");
        }
    }

    #[test]
    fn a_generated_secret_is_real_whatever_surrounds_it() {
        for random in [
            "q3Jx0m/7ZkP+Yw1uVb9TnR4sLd8HcE2aGf6iOy5KzXM=",
            "9f86d081884c7d659a2feaa0c55ad015",
            "550e8400-e29b-41d4-a716-446655440000",
        ] {
            let others = [("", ""), ("<", ">"), ("/", ""), ("psk://orders/", "")];
            for (before, after) in EXPRESSIONS.into_iter().chain(VARIABLES).chain(others) {
                let secret = format!("{before}{random}{after}");
                assert!(!is_placeholder(&secret), "{secret}");
            }
        }
    }

    #[test]
    fn a_password_that_only_resembles_a_placeholder_is_real() {
        for text in [
            "$xkQjzVbmwPfHdgTrnCslYaeIouQwzXk",
            "%xkQjzVbmwPfHdgTrnCslYaeIouQwzX%",
            "<k!7$p^2&z*9(q)4=w+1~e|8;r,3%t`>",
            "@xkQjzVbmwPfHdgTrnCslYaeIouQwzX@",
            "#{k!7$p^2&z*9(q)}",
            "$2b$12$abcdefghijklmnopqrstuv",
            "k!7://^2&z*9(q)4=w+1~e|8;r,3%t`6",
            "long and random",
        ] {
            assert!(!is_placeholder(text), "{text}");
        }
    }

    #[test]
    fn a_line_that_begins_with_a_hash_is_a_comment_unless_it_is_the_only_word() {
        for (text, expected) in [
            ("new\n#old\n", &["new"][..]),
            ("\u{feff}#old\r\nnew\r\n", &["new"]),
            ("# Für Produktion\nnew\n  #old", &["new"]),
            ("# The tokens of the operators\n", &[]),
            ("#", &[]),
            ("\n#random\n\n", &["#random"]),
        ] {
            assert_eq!(texts(text), expected, "{text}");
        }
    }

    #[test]
    fn a_list_rotates_an_entry_that_begins_with_a_hash() {
        let text = of_list(&["#old", "# a remark", "new"].map(String::from));
        assert_eq!(texts(&text), ["#old", "new"]);
    }
}
