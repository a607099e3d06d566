//! Reads all keys back from one node, and compares them with the demo's input.

use std::collections::BTreeMap;
use std::time::Duration;

use indicatif::ProgressBar;
use raft_admin::failure::{Failure, OrFail};

use super::input::Input;
use crate::client::Client;

/// Reads all keys of the node at `url`, linearizably. Fails if one is missing, or differs from what
/// was written.
pub(super) async fn verify(
    input: &Input,
    client: &Client,
    url: &str,
    bar: &ProgressBar,
) -> Result<(), Failure> {
    let mut written: BTreeMap<String, _> = (0..).map_while(|number| input.entry(number)).collect();
    let mut after = Some(String::new());
    while let Some(last) = after {
        let page = client.page_from(url, &last, READ_WITHIN).await;
        let page = page.or_fail(|| format!("the keys after {last:?} could not be read"))?;
        for entry in page.entries {
            let (key, value) = (entry.key, entry.value);
            let expected = written.remove(&key);
            if expected.as_deref() != value.as_deref().map(str::as_bytes) {
                return Err(Failure::new(format!(
                    "{key:?} was written as {expected:?} and acknowledged, and {url} has {value:?}"
                )));
            }
            bar.inc(1);
        }
        after = page.next;
    }

    match written.pop_first() {
        None => Ok(()),
        Some((key, _)) => Err(Failure::new(format!(
            "{key:?} was written and acknowledged, and {url} does not have it"
        ))),
    }
}

const READ_WITHIN: Duration = Duration::from_secs(30);
