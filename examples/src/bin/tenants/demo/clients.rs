//! Clients that pay one cent at a time, at any host, and so know the balance that each tenant must have.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, StatusCode};
use futures_util::future::try_join_all;
use raft_admin::cluster::DirectoryReport;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::http::HttpClient;
use raft_examples::local_demo::pause;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

#[derive(Default)]
pub(crate) struct Clients {
    http: HttpClient,
    /// The URLs of the running hosts, as a load balancer would know them.
    pub(crate) urls: RefCell<BTreeMap<u64, String>>,
    turn: Cell<usize>,
    /// The number of acknowledged payments of each tenant.
    paid: RefCell<BTreeMap<u64, u64>>,
}

const CLIENTS: u64 = 8;
/// The pause between two payments of a client. It leaves a small machine time for the hosts.
const THINK_TIME: Duration = Duration::from_millis(50);
/// Longer than a host works on a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

impl Clients {
    /// Creates a tenant, and makes its first payment.
    pub(crate) async fn create(&self, tenant: u64) -> Result<(), Failure> {
        self.send(Method::PUT, &path_of(tenant), None).await?;
        self.pay(tenant).await
    }

    /// Fails if an earlier payment is lost, or if one was applied twice.
    pub(crate) async fn pay(&self, tenant: u64) -> Result<(), Failure> {
        let number = self.paid_by(tenant) + 1;
        let path = path_of(tenant) + "/payments";
        let balance = self.send(Method::POST, &path, Some(number)).await?;
        self.paid.borrow_mut().insert(tenant, number);
        expect(tenant, &balance, &json!(number))
    }

    pub(crate) async fn verify(&self, tenant: u64) -> Result<(), Failure> {
        let balances = self.send(Method::GET, &path_of(tenant), None).await?;
        expect(tenant, &balances, &json!({ "cash": self.paid_by(tenant) }))
    }

    pub(crate) async fn directory(&self) -> Result<DirectoryReport, Failure> {
        let report = self.send(Method::GET, "/raft/directory", None).await?;
        serde_json::from_value(report).or_fail(|| "cannot read the directory".into())
    }

    /// The number of acknowledged payments.
    pub(crate) fn payments(&self) -> u64 {
        self.paid.borrow().values().sum()
    }

    /// Runs `work` while all tenants that exist now get payments. Each gets one more after its end.
    pub(crate) async fn pay_during(
        &self,
        work: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let tenants = Vec::from_iter(self.paid.borrow().keys().copied());
        let is_over = Cell::new(false);
        let client = async |number| {
            loop {
                let is_last_round = is_over.get();
                // One client for each tenant, so that its payments have an order.
                for tenant in tenants.iter().filter(|it| *it % CLIENTS == number) {
                    self.pay(*tenant).await?;
                    sleep(THINK_TIME).await;
                }
                if is_last_round {
                    return Ok(());
                }
                sleep(THINK_TIME).await;
            }
        };
        let work = async { work.await.map(|()| is_over.set(true)) };
        tokio::try_join!(Box::pin(work), try_join_all((0..CLIENTS).map(client)))?;
        Ok(())
    }

    /// Repeats a request at the next host after a server error. The number of a payment is its idempotency key.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        payment: Option<u64>,
    ) -> Result<Value, Failure> {
        let began = Instant::now();
        loop {
            let url = self.next_url()? + path;
            let reason = match self.send_once(&method, &url, payment).await {
                Ok((StatusCode::OK, body)) => return Ok(body),
                Ok((status, body)) if status.is_server_error() => body.to_string(),
                Ok((status, body)) => {
                    return Err(Failure::new(format!("{method} {url}: {status} {body}")));
                }
                Err(failure) => failure.to_string(),
            };
            pause(began, &format!("{method} {url}: {reason}")).await?;
        }
    }

    async fn send_once(
        &self,
        method: &Method,
        url: &str,
        payment: Option<u64>,
    ) -> Result<(StatusCode, Value), Failure> {
        let failed = || "no response".to_owned();
        let request = Request::builder().method(method).uri(url);
        let request = match payment {
            Some(number) => request
                .header("idempotency-key", number)
                .header("content-type", "application/json")
                .body(Body::from(r#"{"account": "cash", "cents": 1}"#)),
            None => request.body(Body::empty()),
        };
        let response = timeout(REQUEST_TIMEOUT, self.http.send(request.or_fail(failed)?)).await;
        let (head, body) = response.or_fail(failed)?.or_fail(failed)?.into_parts();
        let body = to_bytes(body, RESPONSE_BYTES_MAX).await.or_fail(failed)?;
        Ok((
            head.status,
            serde_json::from_slice(&body).unwrap_or_default(),
        ))
    }

    fn next_url(&self) -> Result<String, Failure> {
        let urls = self.urls.borrow();
        self.turn.update(|turn| (turn + 1) % urls.len().max(1));
        let url = urls.values().nth(self.turn.get()).cloned();
        url.ok_or_else(|| Failure::new("no host runs"))
    }

    fn paid_by(&self, tenant: u64) -> u64 {
        self.paid.borrow().get(&tenant).copied().unwrap_or(0)
    }
}

fn path_of(tenant: u64) -> String {
    format!("/tenants/tenant-{tenant}")
}

fn expect(tenant: u64, found: &Value, expected: &Value) -> Result<(), Failure> {
    match found == expected {
        true => Ok(()),
        false => Err(Failure::new(format!(
            "tenant-{tenant} has the balance {found}, and its acknowledged payments give {expected}"
        ))),
    }
}
