//! Loads an uploaded backup into a reserved group. A late upload must never overwrite a group that
//! has begun to serve.
//!
//! Uploads may overlap, because an operator retries one whose outcome is unknown. On one host, a
//! guard makes them mutually exclusive. Across hosts, each upload takes a number from the directory
//! as a fencing token, and only the latest can end the reservation. An earlier upload belongs to an
//! earlier term of the group, in which it can no longer commit.

use std::time::Duration;

use futures_util::future::{BoxFuture, Either, select};
use raft_core::Node;
use raft_core::id::{LogId, Term};
use raft_core::internal::cluster::Holding;
use tokio::time::sleep;

use super::commit::{commit, ready};
use crate::api::Problem;
use crate::api::restore::{LastRestore, Subject};
use crate::cluster::current::CurrentReplica;
use crate::cluster::local::LocalContext;
use crate::cluster::state::{Lineage, ReservationChange, RestoreChange};

/// A cancellation ends a running upload within this time.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Excludes other uploads into the same group on this host, until it is dropped.
struct LoadGuard<'a> {
    local: &'a LocalContext,
    group: u64,
}

/// An upload into a reserved group.
struct Upload {
    restore: u64,
    subject: Subject,
    /// The fencing token: one more than that of the previous upload.
    number: u64,
}

/// Implements `Restores::load`. `work` replaces the group's state with the backup.
pub(super) async fn load(
    local: &LocalContext,
    restore: Option<u64>,
    node: &Node,
    work: BoxFuture<'_, Result<LogId, Problem>>,
) -> Result<LogId, Problem> {
    let id = node.identity().group.get();
    let Some(Holding::Replica(view)) = local.holdings(&[id]).await?.pop() else {
        return Err(try_again("the replica is gone"));
    };
    let subject = Subject::of(id, &view.info.label);
    let group = Lineage {
        id,
        bootstrap: view.bootstrap,
    };

    let Some(restore) = restore.or_else(|| restore_of(local, &subject)) else {
        let entry = work.await?;
        note_unreserved(local, group, entry).await;
        return Ok(entry);
    };

    let _turn = LoadGuard::take(local, id)?;
    let term = term_as_leader(node)?;
    let current = ready(local).await?;
    let upload = Upload::next(&current, restore, subject)?;
    upload
        .commit(
            local,
            ReservationChange::Load {
                upload: upload.number,
            },
        )
        .await?;
    if term_as_leader(node)? != term {
        return Err(not_leader("the group has had an election"));
    }

    let entry = match select(Box::pin(upload.superseded(&current)), work).await {
        Either::Left(_) => {
            let text =
                "the upload was cancelled or superseded, but its backup may have become the state";
            return Err(Problem::unknown(&text));
        }
        Either::Right((entry, _)) => entry?,
    };

    let finish = ReservationChange::Finish {
        upload: upload.number,
        group,
        index: entry.index.get(),
        date: local.environment.date(),
    };
    upload.commit(local, finish).await.map_err(|problem| {
        Problem::unknown(&format!(
            "the backup is the group's state, but the group may still be reserved: {problem}"
        ))
    })?;
    Ok(entry)
}

/// The restore that has reserved this group, if any. When an operator restores a single backup file
/// into the group, that file takes the place of the restore's own backup.
fn restore_of(local: &LocalContext, subject: &Subject) -> Option<u64> {
    let copy = local.copy()?;
    let table = &copy.read().restores;
    let restore = table.reservations.get(subject)?.restore;
    table.held(restore, subject).is_ok().then_some(restore)
}

/// Records in the directory, if possible, that a group without a reservation was restored from a
/// single backup file. Such a restore must work without the directory, and only the choice of later
/// backups depends on the record.
async fn note_unreserved(local: &LocalContext, group: Lineage, entry: LogId) {
    let last = LastRestore {
        index: entry.index.get(),
        ..LastRestore::default()
    };
    if local.view().leader().is_some()
        && let Err(error) = commit(local, vec![RestoreChange::Restored(group, last)]).await
    {
        tracing::debug!(group = group.id, %error, "the cluster directory has not recorded a restore");
    }
}

impl Upload {
    fn next(current: &CurrentReplica, restore: u64, subject: Subject) -> Result<Self, Problem> {
        let state = current.copy.read();
        let held = state.restores.held(restore, &subject);
        let reservation =
            held.map_err(|_| try_again("the group is not reserved for this restore"))?;

        Ok(Self {
            restore,
            subject,
            number: reservation.upload + 1,
        })
    }

    /// Commits the change. Reports every failure as retryable, because the operator's next attempt
    /// finds out whether the group is done.
    async fn commit(&self, local: &LocalContext, change: ReservationChange) -> Result<(), Problem> {
        let change = RestoreChange::Group {
            restore: self.restore,
            subject: self.subject.clone(),
            change,
        };
        let committed = commit(local, vec![change]).await;
        committed.map_err(|problem| Problem::unavailable(&problem))
    }

    /// Returns once the restore is cancelled, or this upload is no longer the latest.
    async fn superseded(&self, current: &CurrentReplica) {
        let is_latest = || {
            let state = current.copy.read();
            let held = state.restores.held(self.restore, &self.subject);
            held.is_ok_and(|it| it.upload == self.number)
        };

        while is_latest() {
            sleep(LOOK_EVERY).await;
        }
    }
}

impl<'a> LoadGuard<'a> {
    fn take(local: &'a LocalContext, group: u64) -> Result<Self, Problem> {
        if !local.loading.lock().insert(group) {
            return Err(try_again("the group is loading a backup already"));
        }
        Ok(Self { local, group })
    }
}

impl Drop for LoadGuard<'_> {
    fn drop(&mut self) {
        self.local.loading.lock().remove(&self.group);
    }
}

fn term_as_leader(node: &Node) -> Result<Term, Problem> {
    let watch = node.watch();
    let leadership = watch.borrow();
    if leadership.leader != Some(node.id()) {
        return Err(not_leader("this host does not lead the group"));
    }
    Ok(leadership.term)
}

fn not_leader(reason: &str) -> Problem {
    Problem::not_leader(None, &format!("{reason}: repeat the restore"))
}

fn try_again(reason: &str) -> Problem {
    Problem::unavailable(&format!("{reason}: repeat the restore"))
}
