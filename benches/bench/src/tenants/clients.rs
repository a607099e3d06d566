//! Clients that pay one cent at a time, and so know the balance that each tenant must have.

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use hyper::Response;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::complain;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::server::Server;
use crate::service::http::Connection;

pub(super) struct Clients {
    /// The server of each client.
    addresses: Vec<SocketAddr>,
    tenants: Vec<Tenant>,
    retries: Cell<u64>,
}

struct Tenant {
    path: String,
    /// The payments that were sent, including those with an unknown outcome.
    sent: Cell<u64>,
    acknowledged: Cell<u64>,
}

struct Client<'a> {
    address: SocketAddr,
    connection: Option<Connection>,
    retries: &'a Cell<u64>,
}

#[derive(Clone, Copy)]
enum Call {
    Create,
    Pay,
    Read,
}

const PAYMENT: &str = r#"{"account":"cash","cents":1}"#;
const RETRY_WITHIN: Duration = Duration::from_secs(180);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

impl Clients {
    pub(super) fn new(servers: &[Server], clients: u16, tenants: u32) -> Self {
        let tenants = (0..tenants).map(|number| Tenant {
            path: format!("/tenants/t{number}"),
            sent: Cell::new(0),
            acknowledged: Cell::new(0),
        });
        Self {
            addresses: servers
                .iter()
                .map(|server| server.address)
                .cycle()
                .take(clients.into())
                .collect(),
            tenants: tenants.collect(),
            retries: Cell::new(0),
        }
    }

    /// Creates each tenant, with its first payment.
    pub(super) async fn create_all(&self) -> Result<(), Failure> {
        self.for_each("creating", async |client, tenant| {
            client.call(Call::Create, tenant).await?;
            client.pay(tenant).await
        })
        .await
    }

    /// Creates each tenant, without using it.
    pub(super) async fn create_unused(&self) -> Result<(), Failure> {
        self.for_each("creating", async |client, tenant| {
            client.call(Call::Create, tenant).await.map(drop)
        })
        .await
    }

    pub(super) async fn pay_once_each(&self) -> Result<(), Failure> {
        self.for_each("paying to", async |client, tenant| client.pay(tenant).await)
            .await
    }

    /// Fails if an acknowledged payment is lost, or if one was applied twice.
    pub(super) async fn check_all(&self) -> Result<(), Failure> {
        self.for_each("reading", async |client, tenant| {
            let path = &tenant.path;
            let body = client.call(Call::Read, tenant).await?;
            let balances: Value =
                serde_json::from_slice(&body).or_fail(|| format!("cannot read {path}"))?;

            let possible = tenant.acknowledged.get()..=tenant.sent.get();
            let cash = balances.get("cash").and_then(Value::as_u64);
            if cash.is_none_or(|cents| !possible.contains(&cents)) {
                return Err(Failure::new(format!(
                    "{path} has {balances}, and its payments give {possible:?}"
                )));
            }
            Ok(())
        })
        .await
    }

    /// Pays to the first `active` tenants in turn. Returns the number of payments, which is at least one for each client.
    pub(super) async fn pay_for(&self, active: u32, time: Duration) -> Result<usize, Failure> {
        let began = Instant::now();
        let next = Cell::new(0);

        self.in_parallel(async |client| {
            while let Some(tenant) = self.tenants.get(take_number(&next) % active as usize) {
                client.pay(tenant).await?;
                if began.elapsed() >= time {
                    break;
                }
            }
            Ok(())
        })
        .await?;
        Ok(next.get())
    }

    pub(super) fn retries(&self) -> u64 {
        self.retries.get()
    }

    async fn for_each(
        &self,
        title: &str,
        work: impl AsyncFn(&mut Client<'_>, &Tenant) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let total = self.tenants.len();
        let next = Cell::new(0);
        let shown = Cell::new(Instant::now());
        complain(format_args!("{title} {total} tenants ..."));

        self.in_parallel(async |client| {
            while let Some(tenant) = self.tenants.get(take_number(&next)) {
                if shown.get().elapsed() >= PROGRESS_INTERVAL {
                    shown.set(Instant::now());
                    complain(format_args!("{title} tenant {} of {total} ...", next.get()));
                }
                work(client, tenant).await?;
            }
            Ok(())
        })
        .await
    }

    async fn in_parallel(
        &self,
        work: impl AsyncFn(&mut Client<'_>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let clients = self.addresses.iter().map(async |address| {
            let mut client = Client {
                address: *address,
                connection: None,
                retries: &self.retries,
            };
            work(&mut client).await
        });
        try_join_all(clients).await.map(drop)
    }
}

impl Client<'_> {
    async fn pay(&mut self, tenant: &Tenant) -> Result<(), Failure> {
        self.call(Call::Pay, tenant).await?;
        tenant.acknowledged.update(|count| count + 1);
        Ok(())
    }

    /// Repeats the request after an error of the server or the connection.
    async fn call(&mut self, call: Call, tenant: &Tenant) -> Result<Bytes, Failure> {
        let began = Instant::now();
        loop {
            let failure = match self.send(call, tenant).await {
                Ok(response) if response.status().is_success() => return Ok(response.into_body()),
                Ok(response) => {
                    let status = response.status();
                    let text = String::from_utf8_lossy(response.body());
                    let failure = Failure::new(format!("{}: {status}: {text}", tenant.path));
                    if status.is_client_error() {
                        return Err(failure);
                    }
                    failure
                }
                Err(failure) => failure,
            };

            if began.elapsed() > RETRY_WITHIN {
                return Err(failure);
            }
            self.retries.update(|count| count + 1);
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn send(&mut self, call: Call, tenant: &Tenant) -> Result<Response<Bytes>, Failure> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.address).await?,
        };

        let path = &tenant.path;
        let response = match call {
            Call::Create => connection.send("PUT", path, String::new()).await?,
            Call::Read => connection.send("GET", path, String::new()).await?,
            Call::Pay => {
                tenant.sent.update(|count| count + 1);
                let request = hyper::Request::post(format!("{path}/payments"))
                    .header("content-type", "application/json");
                connection
                    .exchange(request, PAYMENT.into(), || {
                        format!("a payment to {path} failed")
                    })
                    .await?
            }
        };

        self.connection = Some(connection);
        Ok(response)
    }
}

fn take_number(next: &Cell<usize>) -> usize {
    next.replace(next.get() + 1)
}
