//! A lone service whose state machine reports corruption.

use std::fs;
use std::future::pending;
use std::sync::atomic::{AtomicU8, Ordering};

use axum::Router;
use raft_core::StateMachineError;

use super::{Cluster, Tickets};
use crate::{App, Failure, Service};

#[tokio::test]
async fn a_state_that_is_corrupt_at_the_start_or_later_is_moved_aside() {
    for self_repair in [true, false] {
        let cluster = Cluster::new(3, &format!("self_repair = {self_repair}"));
        let file = cluster.place.path().join("state");
        let starts = AtomicU8::new(1);
        let service: Service = Service::open("orders", move |_, _| {
            let start = starts.fetch_add(1, Ordering::Relaxed);
            fs::write(&file, [start]).unwrap();
            let corrupt = StateMachineError::corrupt("page 7 is empty", [&file]);
            if start == 1 {
                return Err(Failure::of(&corrupt));
            }
            Ok(App::in_memory(Tickets(0), |replica| {
                replica.node().report_corruption(corrupt);
                Router::new()
            }))
        });
        let failure = service
            .serve(&cluster.file(1), pending())
            .await
            .unwrap_err();
        assert!(failure.to_string().contains("page 7 is empty"), "{failure}");
        for start in 1..=3 {
            let aside = fs::read(cluster.place.path().join(format!("state.damaged-{start}")));
            assert_eq!(aside.ok(), self_repair.then(|| vec![start]), "{failure}");
        }
    }
}
