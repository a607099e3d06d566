//! A `Replicated` state of many small records. It begins empty, so a new member has only what the others send it.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use raft_admin::failure::{Failure, OrFail as _};
use raft_service::{EntryMeta, Group, Replicated};
use serde::{Deserialize, Serialize};

use super::cluster::execute;
use crate::survey::kind::check;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Accounts(BTreeMap<u64, Account>);

#[derive(Serialize, Deserialize)]
pub(super) struct Account {
    name: String,
    email: String,
    note: String,
    balance: u64,
}

/// A record has at least so many bytes in any encoding.
pub(super) const ACCOUNT_BYTES_MIN: u64 = 70;
const COMMANDS_IN_FLIGHT: usize = 256;

impl Accounts {
    pub(super) fn with_ids(ids: Range<u64>) -> Self {
        let account = |id| Account {
            name: format!("Customer {id:09}"),
            email: format!("customer-{id:09}@example.com"),
            note: "pays at the end of a month".into(),
            balance: id,
        };
        Self(ids.map(|id| (id, account(id))).collect())
    }

    /// Adds `count` accounts to an empty group, with `per_command` in each command.
    pub(super) async fn fill(
        group: &Group<Self>,
        count: u64,
        per_command: u64,
    ) -> Result<(), Failure> {
        let firsts = (0..count.div_ceil(per_command)).map(|number| number * per_command);
        let commands = firsts.map(|first| Self::with_ids(first..count.min(first + per_command)));

        let calls = stream::iter(commands).map(|accounts| execute(group, accounts));
        calls
            .buffer_unordered(COMMANDS_IN_FLIGHT)
            .try_collect()
            .await
    }

    /// Waits until a member has caught up, and fails unless it has `count` accounts.
    pub(super) async fn expect(member: &Group<Self>, count: u64) -> Result<(), Failure> {
        let found = member.read(Self::count).await;
        let found = found.or_fail(|| "a read failed".into())?;
        check("the number of records", &found, &count)
    }

    /// MessagePack with the names of the fields, as in a snapshot.
    pub(super) fn encode(&self) -> Result<Vec<u8>, Failure> {
        rmp_serde::to_vec_named(self).or_fail(|| "cannot encode the records".into())
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        rmp_serde::from_slice(bytes).or_fail(|| "cannot decode the records".into())
    }

    pub(super) fn count(&self) -> u64 {
        self.0.len() as u64
    }
}

impl Replicated for Accounts {
    /// The accounts to add.
    type Command = Self;
    type Response = ();

    fn apply(&mut self, _: EntryMeta, Self(accounts): Self) {
        self.0.extend(accounts);
    }
}
