//! A node that belongs to no group yet answers every dialer, and joins.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use raft_core::change::{ChangeError, MembershipChange};
use raft_core::config::Config;
use raft_core::id::{ClusterId, LogId, NodeId};
use raft_core::membership::{Membership, Peer};
use raft_core::memory::MemoryStores;
use raft_core::node::{
    ChangeMembershipError, ChangeRefusal, Node, NodeEvent, RoleName, TransferTarget,
};
use raft_core::recover::{force_membership, plan};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use tokio::time::timeout;

use super::kind::{self, Carrier, TransportConfig};
use super::{End, TIMEOUT, identity};

fn unknown(id: u64) -> Peer {
    Peer {
        id: NodeId::new(id),
        address: String::new(),
    }
}

#[tokio::test]
async fn a_caller_is_answered_where_it_says_that_it_is_reached() {
    let mut one = End::start(1);
    let mut two = End::start(2);
    one.reaches(&mut two, 7).await;
    two.beat(&unknown(1), 8);
    assert_eq!(one.round().await, 8);
}

#[tokio::test]
async fn a_caller_that_listens_everywhere_is_answered_where_it_called_from() {
    let mut one = End::start_at(1, "0.0.0.0:0");
    let mut two = End::start(2);
    one.reaches(&mut two, 7).await;
    two.beat(&unknown(1), 8);
    assert_eq!(one.round().await, 8);
}

#[tokio::test]
async fn what_is_advertised_counts_more_than_where_a_node_listens() {
    let mut elsewhere = End::start(1);
    let advertise = elsewhere.peer().address;
    let one = End::start_with(1, |config| config.advertise = advertise);
    let mut two = End::start(2);
    one.reaches(&mut two, 7).await;
    two.beat(&unknown(1), 8);
    assert_eq!(elsewhere.round().await, 8);
}

#[tokio::test]
async fn a_message_for_nobody_knows_whom_is_dropped_and_counted() {
    let one = End::start(1);
    one.beat(&unknown(2), 1);
    one.counts(|stats| stats.dropped_unreachable == 1).await;
}

/// Counts the commands that it applies.
#[derive(Debug, Default)]
pub(crate) struct Counter(u64);

impl StateMachine for Counter {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let count = |_: &Committed| {
            self.0 += 1;
            Bytes::from(self.0.to_string())
        };
        Ok(batch.iter().map(count).collect())
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.0.to_string()))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut text = String::new();
        from.read_to_string(&mut text)?;
        self.0 = text.parse().map_err(StateMachineError::new)?;
        Ok(())
    }
}

pub(crate) fn bind(id: u64, listen: &str) -> Carrier {
    kind::bind(listen, TransportConfig::default(), identity(id, "test", 0)).unwrap()
}

async fn start(
    id: u64,
    transport: Carrier,
    initial_members: Option<&Membership>,
    election_timeout: Duration,
) -> Node {
    let disk = MemoryStores::new();
    start_on(&disk, id, transport, initial_members, election_timeout).await
}

async fn start_on(
    disk: &MemoryStores,
    id: u64,
    transport: Carrier,
    initial_members: Option<&Membership>,
    election_timeout: Duration,
) -> Node {
    let mut config = Config::default();
    config.election_timeout = election_timeout;
    config.disk_stall_timeout = 4 * election_timeout;
    let mut builder = Node::builder(id, disk.open(), transport, Counter::default())
        .cluster(ClusterId::from_name("test"))
        .config(config);
    if let Some(initial_members) = initial_members {
        builder = builder.initial_membership(initial_members.clone());
    }
    builder.start().await.unwrap()
}

/// Starts a group over these transports. The first node leads, and only a failure lets the group
/// elect another.
pub(crate) async fn group(transports: &[Carrier], election_timeout: Duration) -> Vec<Node> {
    let addresses = transports
        .iter()
        .map(|one| one.listen_address().to_string());
    let initial_members = Membership::of_voters((1_u64..).zip(addresses)).unwrap();
    let mut nodes = Vec::new();
    for (id, transport) in (1..).zip(transports) {
        nodes.push(
            start(
                id,
                transport.clone(),
                Some(&initial_members),
                election_timeout,
            )
            .await,
        );
    }
    let leader = nodes.first().unwrap();
    let mut leadership = leader.watch();
    // A campaign is lost if it comes before the members are connected. The wait doubles, so that on
    // a slow machine an election can end before the next one begins.
    for power in 4..=16 {
        leader.campaign();
        let led = leadership.wait_for(|now| now.role == RoleName::Leader);
        if let Ok(led) = timeout(Duration::from_millis(1 << power), led).await {
            drop(led.unwrap());
            return nodes;
        }
    }
    panic!("no leader");
}

/// Stops a [`group`].
pub(crate) async fn stop(nodes: &[Node]) {
    // The last leader tries for an election timeout to hand over to a node that has stopped.
    for node in nodes {
        node.set_config(Config::default()).await.unwrap();
    }
    for node in nodes {
        node.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn an_empty_node_joins_a_group_and_leads_it() {
    let transports: Vec<Carrier> = (1..=3).map(|id| bind(id, "127.0.0.1:0")).collect();
    // Long enough for a stall of the test machine. A leader repeats some lost messages only after
    // this time.
    let election_timeout = Duration::from_secs(5);
    let nodes = group(&transports, election_timeout).await;

    let joined = async {
        let leader = &nodes[0];
        leader.propose("a").await.unwrap();
        let transport = bind(4, "0.0.0.0:0");
        let port = transport.listen_address().port();
        let fourth = start(4, transport, None, election_timeout).await;
        let mut events = fourth.events();

        let change = MembershipChange::new().add_voter(4, format!("127.0.0.1:{port}"));
        // The leader may still be recording the incarnations of the voters.
        let not_ready = |changed: &Result<LogId, _>| {
            use ChangeMembershipError::Refused;
            matches!(changed, Err(Refused(ChangeRefusal::NotReady)))
        };
        let mut changed = leader.change_membership(change.clone()).await;
        while not_ready(&changed) {
            changed = leader.change_membership(change.clone()).await;
        }
        changed.unwrap();

        let led = leader.transfer_leadership(TransferTarget::Node(NodeId::new(4)));
        assert_eq!(led.await.unwrap(), NodeId::new(4));
        while !matches!(events.next().await, Some(NodeEvent::LeadershipChanged(now)) if now.role == RoleName::Leader)
        {
        }
        let applied = fourth.propose("b").await.unwrap();
        assert_eq!(applied.response, "2");
        fourth.shutdown().await.unwrap();
    };

    timeout(TIMEOUT, joined).await.expect("it never joined");
    stop(&nodes).await;
}

/// Repeats a change while it may still succeed.
async fn ensure(leader: &Node, change: MembershipChange) -> Result<LogId, ChangeMembershipError> {
    loop {
        match leader.ensure_membership(change.clone()).await {
            Err(error) if error.is_retryable() => tokio::task::yield_now().await,
            result => return result,
        }
    }
}

#[tokio::test]
async fn a_running_voter_gets_a_new_address_only_if_it_is_reached_there() {
    let transports: Vec<Carrier> = (1..=2).map(|id| bind(id, "127.0.0.1:0")).collect();
    let election_timeout = Duration::from_secs(2);
    let mut nodes = group(&transports, election_timeout).await;
    let leader = nodes[0].clone();

    let changes = async {
        for (id, own) in (1..).zip(&transports) {
            let transport = bind(id, "127.0.0.1:0");
            let address = transport.listen_address().to_string();
            nodes.push(start(id, transport, None, election_timeout).await);
            let second = ensure(&leader, MembershipChange::new().add_voter(id, address)).await;
            let Err(ChangeMembershipError::Refused(ChangeRefusal::Invalid(error))) = second else {
                panic!("{second:?}");
            };
            assert!(matches!(error, ChangeError::StillAnswers { .. }), "{error}");
            leader.propose("a").await.unwrap();

            let alias = format!("localhost:{}", own.listen_address().port());
            let renamed = ensure(&leader, MembershipChange::new().set_address(id, alias));
            renamed.await.unwrap();
            leader.propose("b").await.unwrap();
        }
    };
    timeout(TIMEOUT, changes).await.unwrap();
    stop(&nodes).await;
}

#[tokio::test]
async fn empty_nodes_that_know_each_other_join_a_recovered_group() {
    let election_timeout = Duration::from_secs(2);
    let transports: Vec<Carrier> = (1..=3).map(|id| bind(id, "127.0.0.1:0")).collect();
    let address = |index: usize| transports[index].listen_address().to_string();
    let initial = Membership::of_voters((1_u64..).zip((0..3).map(address))).unwrap();
    let alone = Membership::of_voters([(1, address(0))]).unwrap();

    let joined = async {
        let disk = MemoryStores::new();
        let former = bind(1, "127.0.0.1:0");
        let lost = bind(2, "127.0.0.1:0");
        let addresses = [&former, &lost].map(|one| one.listen_address().to_string());
        let pair = Membership::of_voters((1_u64..).zip(addresses)).unwrap();
        let first_timeout = Duration::from_millis(500);
        let former = start_on(&disk, 1, former, Some(&pair), first_timeout).await;
        let lost = start(2, lost, Some(&pair), first_timeout).await;
        former.caught_up().await.unwrap();
        stop(&[former, lost]).await;
        let plan = plan(&disk.open(), alone).unwrap();
        force_membership(&mut disk.open(), &plan).unwrap();

        // Nodes 2 and 3 connect to each other in the first epoch, because they try to bootstrap.
        let mut nodes = Vec::new();
        for (id, transport) in (2..).zip(&transports[1..]) {
            nodes.push(start(id, transport.clone(), Some(&initial), election_timeout).await);
        }
        nodes.iter().for_each(Node::campaign);
        let survivor = start_on(&disk, 1, transports[0].clone(), None, election_timeout).await;
        survivor.caught_up().await.unwrap();

        let change = MembershipChange::new()
            .add_voter(2, address(1))
            .add_voter(3, address(2));
        ensure(&survivor, change).await.unwrap();
        stop(&[survivor]).await;

        for node in &nodes {
            node.caught_up().await.unwrap();
            assert_eq!(node.identity().epoch, plan.epoch);
        }
        stop(&nodes).await;
    };
    timeout(TIMEOUT, joined).await.unwrap();
}
