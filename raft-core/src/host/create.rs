//! The call that creates a group.

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use super::error::GroupError;
use super::groups::Awaited;
use super::handle::Host;
use super::machines::GroupInfo;
use crate::id::GroupId;
use crate::membership::Membership;
use crate::node::Node;

/// The creation of a group, from [`Host::create`]. Await it.
#[must_use = "nothing is created before this is awaited"]
pub struct Create {
    host: Host,
    info: GroupInfo,
    membership: Membership,
    within: Duration,
    accepts_existing: bool,
}

/// The default deadline of a creation, in election timeouts.
const CREATE_TIMEOUTS: u32 = 100;

impl Host {
    /// Creates a group with this initial membership, and returns its replica on this host, which
    /// normally becomes the first leader. Call it once for each new ID, on one of the voters. The
    /// other members create their replicas automatically, and a host starts all its stored replicas
    /// whenever it starts.
    ///
    /// The first election needs every initial voter. If the future is dropped, the group may still
    /// be created.
    ///
    /// If two concurrent calls create the same ID with different labels or members, at most one
    /// succeeds, provided that they have a voter in common. A group has at most 1,024 members.
    ///
    /// The future fails with [`GroupError`]. After [`GroupError::NoLeader`] the group exists, and
    /// keeps trying to elect a leader.
    #[doc(alias("StartReplica", "StartCluster", "add_group"))]
    pub fn create(&self, group: GroupId, membership: Membership) -> Create {
        Create {
            host: self.clone(),
            info: GroupInfo::new(group, ""),
            membership,
            within: CREATE_TIMEOUTS * self.config().election_timeout,
            accepts_existing: false,
        }
    }

    /// Waits until a group that exists has a leader, and checks its label.
    async fn await_existing(&self, info: GroupInfo, within: Duration) -> Result<(), GroupError> {
        let expected = info.clone();
        let led = self.call(move |groups, reply| match groups.confirm(&info) {
            Ok(false) => groups
                .driver
                .await_change(info.id, Awaited::Led(within), reply),
            // Fails if the caller has gone.
            confirmed => drop(reply.send(confirmed.map(|_| None))),
        });
        led.await??;
        // A concurrent creation may have replaced the replica meanwhile.
        self.ask(move |groups| groups.confirm(&expected)).await??;
        Ok(())
    }
}

impl Create {
    /// Sets the group's label, which every host receives with the group. It appears in lists, and
    /// lets [`StateMachines`](super::StateMachines) choose the group's state machine. It has at
    /// most [`LABEL_BYTES_MAX`](super::LABEL_BYTES_MAX) bytes, and no control characters. Default:
    /// empty.
    pub fn label(mut self, label: impl AsRef<str>) -> Self {
        self.info.label = label.as_ref().into();
        self
    }

    /// Makes the creation idempotent: if this host has a replica of the group with the same label,
    /// returns that replica as soon as it knows a leader. The members are not compared, because
    /// they may have changed since. A different label fails with [`GroupError::DifferentLabel`].
    ///
    /// A replica that has [lost its label](GroupError::LabelLost) takes this one only if the
    /// membership names this host alone.
    #[doc(alias("get_or_create", "if_not_exists"))]
    pub fn if_absent(mut self) -> Self {
        self.accepts_existing = true;
        self
    }

    /// Waits at most this long for the first leader. Default: 100 election timeouts.
    pub fn within(mut self, deadline: Duration) -> Self {
        self.within = deadline;
        self
    }
}

impl IntoFuture for Create {
    type Output = Result<Node, GroupError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let (group, awaited) = (self.info.id, Awaited::Created(self.within));
        Box::pin(async move {
            if self.info.is_internal() {
                return Err(GroupError::InvalidLabel);
            }
            let info = self.info.clone();
            let membership = self.membership;
            let created = self.host.change(group, awaited, move |groups| {
                if self.accepts_existing {
                    groups.offer_label(&info, &membership);
                }
                groups.create(info, membership)
            });
            match created.await {
                Err(GroupError::Exists(_)) if self.accepts_existing => {
                    self.host.await_existing(self.info, self.within).await?;
                }
                created => created?,
            }
            self.host.any_node(group).ok_or(GroupError::Unknown(group))
        })
    }
}

impl fmt::Debug for Create {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Create")
            .field("info", &self.info)
            .field("membership", &self.membership)
            .finish_non_exhaustive()
    }
}
