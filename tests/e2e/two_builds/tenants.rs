//! Hosts of `tenants` are upgraded one at a time, while clients create tenants and pay.

use std::path::Path;

use axum::http::Method;
use serde_json::json;

use super::previous;
use crate::processes::{Processes, stoppable};
use crate::tenants::TENANTS;
use crate::tenants::clients::Clients;

#[tokio::test]
#[ignore = "starts cargo; scripts/long.sh runs it"]
async fn tenants_are_created_and_paid_at_each_step_of_an_upgrade() {
    let old = previous::program("tenants");
    let processes = Processes::unstarted(3);
    let clients = Clients::default();
    for id in 1..=3 {
        start(&processes, &clients, id, &old);
    }
    use_tenants(&clients, 1).await;

    for id in 1..=3 {
        clients.urls.borrow_mut().remove(&id);
        processes.kill(id);
        use_tenants(&clients, 2 * id).await;

        start(&processes, &clients, id, Path::new(TENANTS));
        processes.raftctl("wait").await;
        use_tenants(&clients, 2 * id + 1).await;
    }

    processes.raftctl("verify").await;
}

/// Creates the tenant `newest`, and uses all tenants through every host.
async fn use_tenants(clients: &Clients, newest: u64) {
    let path = format!("/tenants/tenant-{newest}");
    clients.send(Method::PUT, &path, None).await.unwrap();
    for _ in 0..3 {
        assert_eq!(
            clients.send(Method::GET, &path, None).await.unwrap(),
            json!({})
        );
    }

    for tenant in 1..=newest {
        for _ in 0..3 {
            clients.pay(tenant).await.unwrap();
        }
        clients.verify(tenant).await.unwrap();
    }
}

/// The previous release reads this file too, so its text is independent of the fixture.
fn start(processes: &Processes, clients: &Clients, id: u64, program: &Path) {
    let http = |id| processes.http_address(id);
    let peers = [1, 2, 3].map(|peer| {
        format!(
            "peers.{peer} = {{ raft = '{}', http = '{}' }}",
            processes.raft_address(peer),
            http(peer)
        )
    });
    let config = format!(
        "cluster = 'tenants'
         id = {id}
         http = '{}'
         {}
         [raft]
         transport = 'tcp'
         listen = '{}'
         directory = '{id}'
         tuning = {{ election_timeout = '2s', disk_stall_timeout = '60s' }}",
        http(id),
        peers.join("\n"),
        processes.raft_address(id)
    );

    processes.spawn(id, stoppable(program), &config);
    clients.urls.borrow_mut().insert(id, processes.url(id));
}
