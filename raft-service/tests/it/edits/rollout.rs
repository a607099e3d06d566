//! Takes one edit through a rolling upgrade, a wiped disk and a rollback, and checks every acknowledged order on the way.

use std::fs;
use std::time::Duration;

use raft_service::testing::{Build, TestCluster};
use raft_service::{Failure, Service};
use rust_decimal::Decimal;
use serde_json::{Value, json};
use tokio::time::{Instant, interval};
use uuid::Uuid;

use super::shop::{Call, DEADLINE, Layout};

/// The parts of a message that name the edit and the safe way.
pub(super) type Words = [&'static str; 2];

#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Works,
    /// The new build runs neither on the data nor on an empty disk.
    Rejected(Words),
    /// The upgrade works, and the old build does not run afterwards.
    NoRollback(Words),
    /// The upgrade works, and the old build runs afterwards only if the loss of this path is accepted.
    RollbackAsks(&'static str),
    /// As `Waits`, for an order whose item has this field, with this JSON.
    FieldWaits {
        field: &'static str,
        value: &'static str,
    },
    /// An order with these variants, of which `name` is new, waits for the last upgrade and then ends the rollback.
    Waits {
        command: &'static str,
        shipping: &'static str,
        name: &'static str,
    },
    /// An order whose item has this field, with this JSON, is applied only by upgraded members. The others follow after their upgrade.
    OldMembersWait {
        field: &'static str,
        value: &'static str,
    },
    /// The response to a cancellation cannot be encoded, which affects nothing else.
    FailsItsRequest(Words),
    /// The new build takes no snapshots, and keeps its log.
    KeepsTheLog(Words),
    /// An upgraded replica stops at the next order, which the old build then applies.
    Stops(Words),
    /// Earlier orders stay as they are. One that is placed during the rollout differs, is healed, and the verdict says so.
    Reported,
}

struct Rollout {
    cluster: TestCluster,
    layout: Layout,
    old: Build,
    new: Build,
    original: fn(Layout) -> Service,
    edited: fn(Layout) -> Service,
    /// The number of acknowledged orders. Each has its number as its ID and its quantity.
    orders: u32,
}

const PRICE: Decimal = Decimal::from_parts(1999, 0, 0, false, 2);
const DUE: &str = "2031-02-28";

pub(super) async fn roll_out(
    original: fn(Layout) -> Service,
    edited: fn(Layout) -> Service,
    layout: Layout,
    expected: Outcome,
) -> Result<(), Failure> {
    let old = Build::new(move || original(layout));
    let mut rollout = Rollout {
        cluster: TestCluster::start(3, &old).await?,
        layout,
        old,
        new: Build::new(move || edited(layout)),
        original,
        edited,
        orders: 0,
    };
    for _ in 0..3 {
        rollout.place(1).await?;
    }
    rollout.check().await?;

    rollout.expect(expected).await?;
    rollout.cluster.shutdown().await
}

impl Rollout {
    async fn expect(&mut self, outcome: Outcome) -> Result<(), Failure> {
        let old = self.old.clone();
        let new = self.new.clone();

        match outcome {
            Outcome::Works => {
                self.deploy(&[3, 2, 1], &new).await?;
                self.replace_disk(2, &new).await?;
                self.deploy(&[1, 2, 3], &old).await
            }
            Outcome::Rejected(words) => {
                self.expect_rejection(3, &new, words).await?;
                self.deploy(&[3], &old).await?;
                require(&self.failed_check(3, self.edited)?, &words)?;

                self.expect_refusal_on_new_disk(3, words).await?;
                self.replace_disk(3, &old).await
            }
            Outcome::NoRollback(words) => {
                self.deploy(&[3, 2, 1], &new).await?;
                self.expect_no_rollback(words).await
            }
            Outcome::Waits {
                command,
                shipping,
                name,
            } => {
                self.hold_back(name, &|number| order(number, command, shipping))
                    .await
            }
            Outcome::FieldWaits { field, value } => {
                self.hold_back(field, &|number| order_with(number, field, value))
                    .await
            }
            Outcome::RollbackAsks(path) => self.roll_back_with_consent(path).await,
            Outcome::OldMembersWait { field, value } => self.outrun_a_member(field, value).await,
            Outcome::FailsItsRequest(words) => {
                self.deploy(&[3, 2, 1], &new).await?;
                let cancellation = Call::Execute(json!({"Cancel": id(0)}));
                self.await_answer(1, &cancellation, words).await?;
                self.deploy(&[1, 2, 3], &old).await
            }
            Outcome::KeepsTheLog(words) => {
                self.deploy(&[3, 2, 1], &new).await?;
                self.await_answer(1, &Call::Snapshot, words).await?;

                // The cluster is degraded until the last of these.
                self.cluster.wipe(2).await?;
                self.cluster.restart(2).await?;
                self.check_node(2).await?;
                for node in [2, 1, 3] {
                    self.cluster.deploy(node, &old).await?;
                }
                self.check().await
            }
            Outcome::Stops(words) => {
                self.cluster.deploy(3, &new).await?;
                self.place(1).await?;
                self.await_stop(3, words).await?;
                self.deploy(&[3], &old).await?;
                self.replace_disk(3, &old).await
            }
            Outcome::Reported => {
                self.cluster.deploy(3, &new).await?;
                self.check().await?;
                self.place(1).await?;
                for node in [2, 1] {
                    self.check_node(node).await?;
                    self.cluster.deploy(node, &new).await?;
                }
                until_shown(["warning: ", "was healed"], async || self.verdict(3).await).await?;
                self.check().await?;

                for node in [1, 2, 3] {
                    self.cluster.deploy(node, &old).await?;
                    self.check().await?;
                }
                Ok(())
            }
        }
    }

    /// `new_order` makes an order with this new name.
    async fn hold_back(
        &mut self,
        name: &'static str,
        new_order: &dyn Fn(u32) -> Value,
    ) -> Result<(), Failure> {
        let old = self.old.clone();
        let new = self.new.clone();

        self.deploy(&[3], &new).await?;
        let early = Call::TryToExecute(new_order(self.orders + 1));
        self.await_answer(3, &early, [name, "start the newer program on every member"])
            .await?;
        self.deploy(&[3], &old).await?;

        self.deploy(&[3, 2, 1], &new).await?;
        self.place_as(1, new_order).await?;
        self.expect_no_rollback([name, "is missing now"]).await
    }

    /// Gives every node the line that `check` prints at one of them.
    async fn roll_back_with_consent(&mut self, path: &'static str) -> Result<(), Failure> {
        let old = self.old.clone();
        let new = self.new.clone();
        self.deploy(&[3, 2, 1], &new).await?;
        self.expect_no_rollback([path, "accept_loss"]).await?;

        let rejection = self.failed_check(1, self.original)?;
        let (_, line) = rejection.rsplit_once(" and set ").unwrap();
        for node in 1..=3 {
            let file = self
                .cluster
                .data_directory(node)?
                .with_file_name(format!("{node}.toml"));
            let keys = fs::read_to_string(&file).unwrap();
            fs::write(file, format!("{line}\n{keys}")).unwrap();
        }
        self.deploy(&[1, 2, 3], &old).await
    }

    /// Places an order that node 1 cannot read yet.
    async fn outrun_a_member(&mut self, field: &str, value: &str) -> Result<(), Failure> {
        let new = self.new.clone();
        self.deploy(&[3, 2], &new).await?;

        self.place_as(3, &|number| order_with(number, field, value))
            .await?;
        self.place(2).await?;
        self.check_node(3).await?;
        until_shown(["wait", "for an upgrade"], async || self.verdict(1).await).await?;
        self.deploy(&[1], &new).await
    }

    /// Starts a build on one node after the other, and places an order through each.
    async fn deploy(&mut self, nodes: &[usize], build: &Build) -> Result<(), Failure> {
        for node in nodes {
            self.cluster.deploy(*node, build).await?;
            self.check_node(*node).await?;
            self.place(*node).await?;
            self.check().await?;
        }
        Ok(())
    }

    async fn replace_disk(&mut self, node: usize, build: &Build) -> Result<(), Failure> {
        self.cluster.wipe(node).await?;
        self.cluster.deploy(node, build).await?;
        self.check().await
    }

    async fn expect_no_rollback(&mut self, words: Words) -> Result<(), Failure> {
        let old = self.old.clone();
        let new = self.new.clone();

        self.replace_disk(2, &new).await?;
        self.expect_rejection(1, &old, words).await?;
        self.deploy(&[1], &new).await
    }

    /// The node must not start, or its replica must stop.
    async fn expect_rejection(
        &mut self,
        node: usize,
        build: &Build,
        words: Words,
    ) -> Result<(), Failure> {
        match self.cluster.deploy(node, build).await {
            Ok(()) => self.await_stop(node, words).await,
            Err(failure) => require(&failure.to_string(), &words),
        }
    }

    /// The node must not start, or must wait with the state that it receives: it cannot tell an edit from a newer program.
    async fn expect_refusal_on_new_disk(
        &mut self,
        node: usize,
        words: Words,
    ) -> Result<(), Failure> {
        self.cluster.wipe(node).await?;
        if let Err(failure) = self.cluster.deploy(node, &self.new).await {
            return require(&failure.to_string(), &words);
        }

        until_shown(words, async || self.troubles(node, "follower").await).await?;
        self.cluster.stop(node).await
    }

    /// The reason that the `check` of a program finds, beside the running node.
    fn failed_check(&self, node: usize, program: fn(Layout) -> Service) -> Result<String, Failure> {
        let directory = toml::Value::try_from(self.cluster.data_directory(node)?).unwrap();
        let text = format!(
            "cluster = 'test'
             id = {node}
             http = '127.0.0.1:1'
             peers.{node} = {{ raft = '127.0.0.1:2', http = '127.0.0.1:1' }}
             raft = {{ listen = '127.0.0.1:2', transport = 'tcp', directory = {directory} }}"
        );

        let service = program(self.layout).configuration(move |_| Ok(text.clone()));
        match service.check("unread.toml".as_ref()) {
            Ok(()) => Err(Failure::new("`check` accepts the program")),
            Err(failure) => Ok(failure.to_string()),
        }
    }

    /// Waits until the replica has stopped for this reason, and stops its node.
    async fn await_stop(&mut self, node: usize, words: Words) -> Result<(), Failure> {
        until_shown(words, async || self.troubles(node, "stopped").await).await?;

        // A host outlasts its replica.
        let stopped = self.cluster.stop(node).await;
        stopped.or_else(|failure| require(&failure.to_string(), &words))
    }

    async fn await_answer(&self, node: usize, call: &Call, words: Words) -> Result<(), Failure> {
        until_shown(words, async || format!("{:?}", self.call(node, call).await)).await
    }

    /// The whole verdict, which has the warnings of a healthy cluster too.
    async fn verdict(&self, node: usize) -> String {
        let path = match self.layout {
            Layout::OneGroup => "/raft/cluster",
            Layout::ManyGroups => "/raft/hosts",
        };
        format!("{:?}", self.cluster.get::<Value>(node, path).await)
    }

    /// The verdict, and the list of a host's replicas in this state.
    async fn troubles(&self, node: usize, state: &str) -> String {
        let Err(verdict) = self.cluster.check_health().await else {
            return "healthy".to_owned();
        };
        if self.layout == Layout::OneGroup {
            return verdict.to_string();
        }

        let path = format!("/raft/groups?state={state}");
        let replicas = self.cluster.get::<Value>(node, &path).await;
        format!("{verdict} {replicas:?}")
    }

    async fn place(&mut self, node: usize) -> Result<(), Failure> {
        self.place_as(node, &|number| order(number, "Place", "Post"))
            .await
    }

    async fn place_as(&mut self, node: usize, order: &dyn Fn(u32) -> Value) -> Result<(), Failure> {
        self.orders += 1;
        let call = Call::Execute(order(self.orders));
        let response = self.call(node, &call).await?;
        require(&response.to_string(), &[&total(self.orders)])
    }

    /// The cluster must become healthy, with every order on every node.
    async fn check(&self) -> Result<(), Failure> {
        for node in 1..=3 {
            self.check_node(node).await?;
        }
        self.cluster.wait_until_healthy().await
    }

    async fn check_node(&self, node: usize) -> Result<(), Failure> {
        // A host rejects reads until it has its replica.
        let state = until(async || self.call(node, &Call::Read).await).await?;
        let orders = state.get("orders").and_then(Value::as_object).unwrap();
        assert_eq!(orders.len(), self.orders as usize, "node {node}: {state}");

        for number in 1..=self.orders {
            let order = orders.get(&id(number).to_string()).unwrap();
            require(&order.to_string(), &[&total(number), DUE, "fragile", "Ada"])?;
        }
        Ok(())
    }

    async fn call(&self, node: usize, call: &Call) -> Result<Value, Failure> {
        self.cluster.post(node, "/shop", call).await
    }
}

fn order(number: u32, command: &str, shipping: &str) -> Value {
    json!({command: [id(number), {"price": PRICE, "quantity": number, "due": DUE}, shipping]})
}

/// An order whose item has this field, with this JSON.
fn order_with(number: u32, field: &str, value: &str) -> Value {
    let mut command = order(number, "Place", "Post");
    let item = command.pointer_mut("/Place/1").unwrap();
    let item = item.as_object_mut().unwrap();

    item.insert(field.to_owned(), serde_json::from_str(value).unwrap());
    command
}

fn id(number: u32) -> Uuid {
    Uuid::from_u128(number.into())
}

/// The total of an order, as JSON.
fn total(number: u32) -> String {
    json!(PRICE * Decimal::from(number)).to_string()
}

fn require(text: &str, words: &[&str]) -> Result<(), Failure> {
    if words.iter().all(|word| text.contains(word)) {
        Ok(())
    } else {
        Err(Failure::new(format!("expected {words:?} in: {text}")))
    }
}

async fn until_shown(words: Words, text: impl AsyncFn() -> String) -> Result<(), Failure> {
    until(async || require(&text().await, &words)).await
}

async fn until<T>(attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let deadline = Instant::now() + DEADLINE;
    let mut ticks = interval(Duration::from_millis(100));
    loop {
        ticks.tick().await;
        let result = attempt().await;
        if result.is_ok() || Instant::now() >= deadline {
            return result;
        }
    }
}
