//! A change is made once, however often a client has to repeat it.

use std::sync::Arc;

use raft_kv::client::Client;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::cluster::Cluster;
use crate::common::{PATIENCE, unhurried};

/// The stage of a relay, which decides whether its server's answers pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Listens,
    KeepsAnswers,
    GoesOn,
}

/// Starts a relay between a client and a server. After the first request with a certain word it holds back the
/// answers, until it is told to go on. Returns its address and its stage.
async fn relay(server: &str, word: &str) -> (String, watch::Sender<Stage>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = server.trim_start_matches("http://").to_owned();
    let (word, stage) = (word.to_owned(), watch::Sender::new(Stage::Listens));
    let told = stage.clone();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(&server).await.unwrap();
            tokio::spawn(pass(client, server, word.clone(), told.clone()));
        }
    });
    (address, stage)
}

/// Passes the bytes of one connection. The connection ends when the relay is to go on, and a new one gets answers
/// again.
async fn pass(
    mut client: TcpStream,
    mut server: TcpStream,
    word: String,
    stage: watch::Sender<Stage>,
) -> std::io::Result<()> {
    let (mut request, mut answer, mut news) = (vec![0; 4096], vec![0; 4096], stage.subscribe());
    if *news.borrow() == Stage::GoesOn {
        tokio::io::copy_bidirectional(&mut client, &mut server).await?;
    }

    while *stage.borrow() != Stage::GoesOn {
        tokio::select! {
            read = client.read(&mut request) => {
                let count @ 1.. = read? else { break };
                let has_word = String::from_utf8_lossy(&request[..count]).contains(&word);
                if has_word && *stage.borrow() == Stage::Listens {
                    stage.send_replace(Stage::KeepsAnswers);
                }
                server.write_all(&request[..count]).await?;
            }
            read = server.read(&mut answer) => {
                let count @ 1.. = read? else { break };
                if *stage.borrow() == Stage::Listens {
                    client.write_all(&answer[..count]).await?;
                }
            }
            _ = news.changed() => {}
        }
    }
    Ok(())
}

/// Without sessions, the first client's repetition would undo the second one's acknowledged change. The
/// first change of a client brings its own session, and the others share one.
#[tokio::test]
async fn a_repeated_put_does_not_undo_what_another_client_wrote_meanwhile() {
    let mut cluster = Cluster::running(3, unhurried).await;
    let second = cluster.client();
    for changes_before in [0, 2] {
        let key = format!("city {changes_before}");
        let leader = second.leader(PATIENCE).await.unwrap();
        let (address, stage) = relay(&leader, &key).await;
        let first = Arc::new(Client::new([address]));
        for _ in 0..changes_before {
            first.put("village", b"Sloten", PATIENCE).await.unwrap();
        }

        let (client, at) = (Arc::clone(&first), key.clone());
        let unanswered = tokio::spawn(async move { client.put(&at, b"Utrecht", PATIENCE).await });
        while second.get(&key, PATIENCE).await.unwrap().is_none() {}
        let later = second.put(&key, b"Delft", PATIENCE).await.unwrap();
        assert!(later.existed);
        stage.send_replace(Stage::GoesOn);

        let answered = unanswered.await.unwrap().unwrap();
        assert!(!answered.existed, "it was not there when it was put");
        assert!(answered.index < later.index, "{answered:?} {later:?}");
        let value = second.get(&key, PATIENCE).await.unwrap();
        assert_eq!(value.as_deref(), Some(b"Delft".as_slice()));
        first.close(PATIENCE).await;
    }
    cluster.stop_all().await.unwrap();
}

/// The directories come from servers without sessions.
#[cfg(feature = "wal")]
#[tokio::test]
async fn data_from_before_there_were_sessions_is_served() {
    use raft_core::id::ClusterId;
    use raft_core::memory::Network;
    use raft_core::node::{Node, ProposeOptions};
    use raft_kv::kv::{Change, Command, KvMachine};

    let (mut cluster, network, mut nodes) =
        (Cluster::create(3, |_| {}), Network::new(), Vec::new());
    for id in 1..=3 {
        let config = cluster.config(id);
        let stores = config.raft.open_stores().unwrap();
        let (machine, _) = KvMachine::new();
        let node = Node::builder(id, stores, network.transport(id), machine)
            .cluster(ClusterId::from_name(&config.cluster))
            .initial_membership(config.membership().unwrap().unwrap())
            .start();
        nodes.push(node.await.unwrap());
    }
    let mut leadership = nodes[0].watch();
    let led = leadership.wait_for(|now| now.leader.is_some());
    drop(led.await.unwrap());
    for number in 0..20 {
        if number == 10 {
            nodes[0].snapshot().await.unwrap();
        }
        let change = Change::put(format!("key {number}"), "before");
        let command = Command(vec![change]).encode().unwrap();
        let forward = ProposeOptions::new().forward();
        nodes[0].propose_with(command, forward).await.unwrap();
    }
    for node in nodes {
        node.shutdown().await.unwrap();
    }

    cluster.start_all().unwrap();
    assert!(cluster.put("key 7", "after").await.existed);
    for id in 1..=3 {
        for number in 0..20 {
            let key = format!("key {number}");
            let expected = if number == 7 { "after" } else { "before" };
            assert_eq!(cluster.get(id, &key).await, expected, "{key}");
        }
    }
    cluster.stop_all().await.unwrap();
}
