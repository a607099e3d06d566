//! The steps of a recovery that are the same for a lone node and for one group of a host: planning
//! it, forcing the new membership, and following a plan.

use std::fs;
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};

use raft_core::address::AddressForm;
use raft_core::id::{LogIndex, NodeId};
use raft_core::membership::Membership;
use raft_core::recover::{
    JoinedLog, MembershipFile, RecoverError, RecoveryPlan, follow, force_membership, join,
    plan_read_only,
};
use raft_core::store::{ReadOnlyStores, StableRecord as _, Stores};
use raft_core::{FormerIncarnations, Identity};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::options::RecoverOptions;
use crate::cli::config_source::read_text;
use crate::cli::failure::{Failure, OrFail};
use crate::cli::terminal::say_text;
use crate::printable;

pub(super) const DRY_RUN: &str =
    "nothing was changed: repeat with --yes to do it. That chooses a new epoch";

/// Plans the recovery without changing anything. It uses the `joined` log if there is one, and
/// otherwise the replica's own stores, which `read` opens.
pub(super) fn preview(
    options: &RecoverOptions,
    joined: Option<&JoinedLog>,
    read: impl FnOnce() -> Result<ReadOnlyStores, Failure>,
    membership: Option<Membership>,
) -> Result<RecoveryPlan, Failure> {
    let mut new_disks: Vec<NodeId> = options.new_disks.iter().copied().map(NodeId::new).collect();
    let mut stores = match joined {
        Some(joined) => {
            say_unless_json(options.json, joined.to_string().trim_end())?;
            new_disks.extend(joined.new_disks());
            joined.preview().or_fail(cannot_recover)?
        }
        None => read()?,
    };
    let plan = plan_read_only(&mut stores, membership).or_fail(cannot_recover)?;
    Ok(plan.with_new_disks(new_disks))
}

/// Fails if entries are missing, unless the operator accepts that.
pub(super) fn check_complete(options: &RecoverOptions, joined: &JoinedLog) -> Result<(), Failure> {
    match joined.missing().first() {
        Some(gap) if !options.accept_loss => Err(Failure::new(format!(
            "the group is not recovered: entry {} is intact in none of these directories. Add those of the other \
             members with --from, or give up the log from there on with --accept-loss",
            gap.start
        ))),
        Some(_) | None => Ok(()),
    }
}

pub(super) fn membership(file: &Path) -> Result<Membership, Failure> {
    let invalid = || "the new membership is invalid".into();
    let membership = read::<MembershipFile>(file)?.membership();
    let membership = membership.or_fail(invalid)?;
    // The transport is not known here, so only the rules for every address apply.
    let checked = AddressForm::Opaque.check_members(&membership, None);
    checked.map(|()| membership).or_fail(invalid)
}

/// Carries out a plan, and returns the path of its file. By default the file goes beside the data
/// directory, because the directory belongs to the store.
pub(super) fn force(
    options: &RecoverOptions,
    stores: &mut Stores,
    plan: &RecoveryPlan,
    name: &str,
) -> Result<PathBuf, Failure> {
    let directory = std::path::absolute(&options.directory);
    let directory = directory.or_fail(|| "cannot tell where the plan goes".into())?;
    let beside = directory.with_file_name(name);
    let file = options.write_plan.clone().unwrap_or(beside);

    // The other members need the plan, so it is written before the epoch begins.
    let written = fs::write(&file, json(plan, None)?);
    written.or_fail(|| {
        format!(
            "the group is not recovered (--write-plan names a different file): cannot write {}",
            file.display()
        )
    })?;
    force_membership(stores, plan).or_fail(not_recovered)?;
    Ok(file)
}

pub(super) fn not_recovered() -> String {
    "the group is not recovered: repeat the command".into()
}

pub(super) fn cannot_recover() -> String {
    "cannot recover".into()
}

pub(super) fn print(
    plan: &RecoveryPlan,
    joined: Option<&JoinedLog>,
    as_json: bool,
) -> Result<(), Failure> {
    let bytes = if as_json {
        json(plan, joined)?
    } else {
        printable::lines(&plan.to_string()).into_bytes()
    };
    let mut out = std::io::stdout().lock();
    let written = out.write_all(&bytes).and_then(|()| out.flush());
    written.or_fail(|| "cannot write the output".into())
}

fn json(plan: &RecoveryPlan, joined: Option<&JoinedLog>) -> Result<Vec<u8>, Failure> {
    #[derive(Serialize)]
    struct Printed<'a> {
        #[serde(flatten)]
        plan: &'a RecoveryPlan,
        #[serde(skip_serializing_if = "Option::is_none")]
        missing: Option<&'a [Range<LogIndex>]>,
    }
    let missing = joined.map(JoinedLog::missing);
    let json = serde_json::to_vec_pretty(&Printed { plan, missing });
    let json = json.or_fail(|| "cannot write the plan".into());
    json.map(|json| [json.as_slice(), b"\n"].concat())
}

pub(super) fn would_follow(plan: &RecoveryPlan) -> Result<(), Failure> {
    let first = plan.found.identity.node;
    let epoch = plan.epoch;
    let words = format!(
        "this node would follow node {first} into recovery epoch {epoch}. Nothing was changed: repeat \
         with --yes to do it"
    );
    say_unless_json(false, &words)
}

/// Makes the stores follow a recovery plan, and returns the success message. Empty stores join the
/// group as `node`.
pub(super) fn follow_or_join(
    stores: &mut Stores,
    plan: &RecoveryPlan,
    node: Option<NodeId>,
) -> Result<String, Failure> {
    let first = plan.found.identity.node;
    let epoch = plan.epoch;
    let node = node.or_else(|| owner(stores));
    let followed = match (follow(stores, plan), node) {
        (Err(RecoverError::Empty), Some(node)) => join(stores, plan, node),
        (Err(RecoverError::Empty), None) => {
            let text = "the store is empty: say with --node which node begins there";
            return Err(Failure::new(text));
        }
        (followed, _) => followed,
    };
    followed.or_fail(|| format!("cannot follow node {first}"))?;
    let own = name(stores);
    Ok(format!(
        "done: {own} follows node {first} into recovery epoch {epoch}. Next: start it"
    ))
}

/// The owner of these stores, or of the corrupt ones that they replace.
fn owner(stores: &Stores) -> Option<NodeId> {
    let stable = stores.stable.as_ref();
    let former = || FormerIncarnations::load(stable).ok()??.identity;
    let identity = Identity::load(stable).ok()?.or_else(former)?;
    Some(identity.node)
}

pub(super) fn name(stores: &Stores) -> String {
    owner(stores).map_or("this node".into(), |node| format!("node {node}"))
}

pub(super) fn read<T: DeserializeOwned>(path: &Path) -> Result<T, Failure> {
    let text = read_text(path)?;
    serde_json::from_str(&text).or_fail(|| format!("cannot use {}", path.display()))
}

/// Prints a message, unless the output is JSON.
pub(super) fn say_unless_json(json: bool, words: &str) -> Result<(), Failure> {
    if !json {
        say_text(&words);
    }
    Ok(())
}
