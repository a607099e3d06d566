//! Programs of different versions in one group.

use raft_core::id::NodeId;
use raft_core::node::{Node, Outcome, ProposeError, ProposeOptions};
use raft_core::state_machine::CommandVersions;
use raft_test_support::{
    Altered, Book, Cluster, assert_matches, cluster_test, fails, found_if_new, known_leader, soon,
    succeeds,
};

/// A book in which lines that begin with `new` are commands of version 1.
fn program(book: Book, knows: u16) -> Altered {
    let mut machine = Altered::new(book);
    machine.versions = CommandVersions::new(knows, move |command| {
        let version = u16::from(command.starts_with(b"new"));
        (version <= knows).then_some(version)
    });
    machine
}

async fn start(cluster: &Cluster, id: u64, knows: u16) -> (Node, Book) {
    let book = Book::new();
    let builder = cluster.builder(id, program(book.clone(), knows));
    (builder.start().await.unwrap(), book)
}

#[cluster_test(start_paused = true)]
async fn a_new_command_is_rejected_until_the_last_member_knows_it() {
    let cluster = Cluster::stopped(3).await;
    let (first, book) = start(&cluster, 1, 1).await;
    let (_second, _) = start(&cluster, 2, 1).await;
    let (third, _) = start(&cluster, 3, 0).await;
    known_leader(&first).await;
    let forward = ProposeOptions::new().forward();
    let error = fails(first.propose_with("new line", forward)).await;
    assert_matches!(error, ProposeError::TooNew { version: 1, member, .. } if member == NodeId::new(3));
    assert_eq!(error.outcome(), Outcome::NeverApplied);
    let error = soon(third.propose_with("new line", forward)).await;
    assert_matches!(error, Err(ProposeError::UnknownCommand));
    succeeds(third.shutdown()).await;
    let (_third, last) = start(&cluster, 3, 1).await;
    // The new program tells its version with its first answer to the leader.
    succeeds(first.propose_with("a line", forward)).await;
    last.has(1).await;
    succeeds(first.propose_with("new line", forward)).await;
    last.has(2).await;
    assert_eq!(last.lines(), ["a line", "new line"]);
    assert_eq!(book.lines(), last.lines());
}

#[cluster_test(start_paused = true)]
async fn a_program_that_is_too_old_stops_and_names_entry_and_remedy() {
    for has_snapshot in [false, true] {
        let cluster = Cluster::stopped(1).await;
        let lead = async |node: &Node| {
            found_if_new(node).await;
            known_leader(node).await;
        };
        let (node, _) = start(&cluster, 1, 1).await;
        lead(&node).await;
        let entry = succeeds(node.propose("new line")).await.id;
        if has_snapshot {
            succeeds(node.snapshot()).await;
        }
        succeeds(node.shutdown()).await;
        let said = match cluster.builder(1, program(Book::new(), 0)).start().await {
            Ok(old) => {
                old.campaign();
                soon(old.stopped()).await.to_string()
            }
            Err(error) => error.to_string(),
        };
        for part in [entry.to_string().as_str(), "start the newer program"] {
            assert!(said.contains(part), "`{part}` is missing: {said}");
        }
        let (node, book) = start(&cluster, 1, 1).await;
        lead(&node).await;
        book.has(1).await;
    }
}
