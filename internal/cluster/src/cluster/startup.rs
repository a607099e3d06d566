//! Makes calls wait while the directory is forming, or is taking its *census*, in which every host
//! reports its groups.
//!
//! Otherwise the first requests to a host that has just started would fail, or be answered from a
//! stale copy.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_base::erased::boxed;
use raft_core::host::GroupState;
use tokio::time::{Instant, sleep, timeout_at};

use super::local::LocalContext;
use super::messages::Hello;
use crate::directory_id::is_rebuilt;

const WAIT_MAX: Duration = Duration::from_secs(10);
/// How long to wait for a host that does not answer. One that has just started counts as missing
/// until the next round of greetings (see `tasks::formation`).
const MISSING_HOST_WAIT_MAX: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Returns when the directory has formed, when it cannot do so by itself, or after [`WAIT_MAX`]. The caller's next step reports
/// a directory that is still not ready.
pub(super) async fn await_formation(local: &LocalContext) {
    let began = Instant::now();
    let mut all_present_at = began;

    while is_forming(local) && began.elapsed() < WAIT_MAX {
        if !lacks_host(local) {
            all_present_at = Instant::now();
        } else if follows_loss(local) || all_present_at.elapsed() >= MISSING_HOST_WAIT_MAX {
            return;
        }

        sleep(LOOK_EVERY).await;
    }
}

/// Returns when this host's copy has caught up once, or when the host has run long enough that it
/// should have. Until then, the copy may list groups that were destroyed while the host was down.
pub(super) async fn await_first_refresh(local: &LocalContext) {
    if local.is_past_start.load(Ordering::Relaxed) {
        return;
    }

    let refresh = async {
        while local.refreshed().await.is_err() {
            sleep(LOOK_EVERY).await;
        }
    };
    let deadline = local.started + local.quorum_within();
    drop(timeout_at(deadline, boxed(refresh)).await);

    local.is_past_start.store(true, Ordering::Relaxed);
}

/// Whether the directory has yet to be created, to admit this host, or to finish its census.
fn is_forming(local: &LocalContext) -> bool {
    if let Some(replica) = &local.view().directory {
        let is_complete = local.current().is_ok_and(|it| it.check_complete().is_ok());
        return !is_complete && replica.state != GroupState::Stopped && local.outranked().is_none();
    }

    let own = local.hello();
    let contacts = local.contacts.lock();
    let all = || contacts.hellos.values().chain([&own]);

    let can_join = all().any(|it| it.is_led);
    let is_new_cluster = all().all(|it| it.ties.former.is_none() && !it.ties.is_complete);
    contacts.exclusion.is_none() && (can_join || is_new_cluster)
}

/// Whether a host that the directory needs in order to form did not answer the last round of
/// greetings.
fn lacks_host(local: &LocalContext) -> bool {
    let own = local.hello();
    let contacts = local.contacts.lock();
    let Some(unanswered) = &contacts.unanswered else {
        return false;
    };
    let all = || contacts.hellos.values().chain([&own]);

    !unanswered.is_empty()
        || all().any(|it| it.directory.is_none() && !it.reaches_all)
        || all().all(Hello::is_outsider)
}

/// Whether the directory was rebuilt or recovered. A missing host is then probably lost, and the caller needs the remedy at once.
fn follows_loss(local: &LocalContext) -> bool {
    local
        .view()
        .directory
        .as_ref()
        .is_some_and(|it| is_rebuilt(it.info.id) || it.epoch.get() > 0)
}
