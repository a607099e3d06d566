//! Recognises a text that stands for a secret, and was given in its place.
//!
//! A real secret may have any characters, and may be wrapped in the brackets of a template. So brackets or a scheme alone prove
//! nothing: a placeholder has mostly words inside.

use std::path::Path;

const BRACKETS: [(&str, &str); 4] = [("${", "}"), ("$(", ")"), ("{{", "}}"), ("<", ">")];
/// A part this short, such as `k8s` or `v2`, is common in names and in random text alike.
const ABBREVIATION_MAX: usize = 3;
/// One word may be chance.
const WORDS_MIN: usize = 2;
/// A longer run of letters in one case may be random.
const LETTERS_MAX: usize = 16;
/// At the end of a word, as in `cluster01`.
const DIGITS_MAX: usize = 2;

/// Why others can know this text, and what was probably meant. `None` if it may be a real secret.
pub(super) fn fault_of(secret: &str) -> Option<&'static str> {
    let text = secret.trim_matches(['"', '\'']);

    if Path::new(text).is_file() {
        Some(
            "is the path of a file, and not its content: give a path as `secret_file`, or to raftctl as --key",
        )
    } else if is_placeholder(text) {
        Some(
            "is a placeholder that was not expanded: let your template or secret manager replace it",
        )
    } else {
        None
    }
}

fn is_placeholder(text: &str) -> bool {
    let is_bracketed = |(open, close): &(&str, &str)| {
        let inner = text
            .strip_prefix(open)
            .and_then(|rest| rest.strip_suffix(close));
        inner.is_some_and(has_mostly_words)
    };
    let is_reference = text.split_once("://").is_some_and(|(scheme, rest)| {
        let is_of_scheme = |char: char| char.is_ascii_alphanumeric() || "+-.".contains(char);
        scheme.chars().all(is_of_scheme) && has_mostly_words(rest)
    });

    is_reference || BRACKETS.iter().any(is_bracketed)
}

fn has_mostly_words(text: &str) -> bool {
    let (words, others): (Vec<&str>, Vec<&str>) = text
        .split(|char: char| !char.is_ascii_alphanumeric())
        .filter(|part| part.len() > ABBREVIATION_MAX)
        .partition(|part| is_word(part));

    let is_all = others.is_empty() && !words.is_empty() && !text.contains(is_unusual);
    let in_words = words.concat().len();
    let is_most = words.len() >= WORDS_MIN && in_words > others.concat().len();

    // Random punctuation leaves only short parts, which count on neither side.
    is_all || (is_most && 3 * in_words >= text.len())
}

/// Whether names lack this character.
fn is_unusual(char: char) -> bool {
    !char.is_ascii_alphanumeric() && !"_-./:".contains(char)
}

/// Whether this is a word in capitals, or one or more in camel case.
fn is_word(part: &str) -> bool {
    let letters = part.trim_end_matches(|char: char| char.is_ascii_digit());
    if part.len() - letters.len() > DIGITS_MAX
        || !letters.bytes().all(|byte| byte.is_ascii_alphabetic())
    {
        return false;
    }
    if letters.bytes().all(|byte| byte.is_ascii_uppercase()) {
        return letters.len() <= LETTERS_MAX;
    }

    // Random letters change their case more often.
    let is_capital = |char: char| char.is_ascii_uppercase();
    let humps = letters.strip_prefix(is_capital).unwrap_or(letters);
    humps
        .split(is_capital)
        .all(|hump| (1..=LETTERS_MAX).contains(&hump.len()))
        && letters.matches(is_capital).count() * 4 <= letters.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_placeholders_of_common_tools_are_public() {
        for text in [
            "${RAFT_CLUSTER_SECRET_FOR_K8S_PROD01}",
            "\"${RAFT_CLUSTER_SECRET:-change-me-please}\"",
            "${{secrets.RAFT_CLUSTER_SECRET_PRODUCTION}}",
            "{{.Values.raft.clusterSecretOfOrders}}",
            "{{resolve:secretsmanager:orders/raft}}",
            "<put-the-secret-of-the-cluster-here>",
            "<path:secret/data/orders#cluster-secret>",
            "op://Production/orders/cluster-secret",
            "ref+vault://secret/data/orders#/secret",
            "file:///run/secrets/orders/cluster-secret",
            "${RAFT_CLUSTER_SECRET_ORDERS_PROD_2027}",
            "$(ORDERS_K8SPROD_RAFT_CLUSTER_SECRET)",
            "{{raftClusterSecretOfTheOrdersService}}",
            "{{.Values.raft.clusterSecret|b64dec}}",
            "${random_password.raft_secret[0].result}",
            "sm://projects/123456789012/secrets/raft/versions/latest",
        ] {
            assert!(fault_of(text).is_some(), "{text}");
        }
    }

    #[test]
    fn a_random_secret_is_real_whatever_surrounds_it() {
        for random in [
            "q3Jx0m/7ZkP+Yw1uVb9TnR4sLd8HcE2aGf6iOy5KzXM=",
            "9f86d081884c7d659a2feaa0c55ad015",
            "550e8400-e29b-41d4-a716-446655440000",
            "xkqjzvbmwpfhdgtrncslyaeiouqwzxkv",
            "XKQJZVBMWPFHDGTRNCSLYAEIOUQWZXKV",
            "xkQjzVbmwPfHdgTrnCslYaeIouQwzXkv",
            "4821-9930-1174-5526-0387-6641-2059",
            "k!7$p^2&z*9(q)4=w+1~e|8;r,3%t`6]",
        ] {
            for (before, after) in BRACKETS.into_iter().chain([
                ("", ""),
                ("/", ""),
                ("psk://", ""),
                ("psk://orders/raft/", ""),
            ]) {
                let secret = format!("{before}{random}{after}");
                assert_eq!(fault_of(&secret), None, "{secret}");
            }
        }
    }
}
