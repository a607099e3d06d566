//! The checks before a start, which the command `check` shares: the certificate, the stored shapes, and warnings about
//! risky settings.
//!
//! It also has the message that says that the server is up.

use std::sync::Arc;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::say;
use raft_backends::StoreConfig;
use raft_core::id::ClusterId;
use raft_http::{Credentials, TlsConfig};

use super::process::raise_limit;
use super::repair::repairs_itself;
use crate::config::{ServiceConfig, is_of_this_machine};
use crate::edits::shape::StoredShapes;
use crate::service::ServiceParts;

/// Raises the limit of open files, and loads the certificate.
pub(super) fn prepare(config: &ServiceConfig) -> Result<Option<Arc<Credentials>>, Failure> {
    // The state machines of a host open their files long before the first client connects.
    raise_limit();
    // Be strict at a first start, which records the cluster and the ID permanently. Later, the stores report a wrong
    // one more exactly.
    let is_first = StoreConfig::detect(&config.raft.directory).is_none();
    credentials(config, is_first)
}

/// Reads the recorded shape, and compares the program's with it if that is known already. Writes nothing.
pub(super) fn history<'a>(
    parts: &ServiceParts,
    config: &'a ServiceConfig,
) -> Result<StoredShapes<'a>, Failure> {
    let mut history = StoredShapes::load(config, config.is_durable(), repairs_itself(config))?;
    history.is_for_dev = parts.dev_config.is_some();

    if let Some(shape) = &parts.shape {
        history.check(shape)?;
    }
    Ok(history)
}

/// Says that the server is up.
pub(super) fn announce(parts: &ServiceParts, config: &ServiceConfig) {
    tracing::info!(
        "node {} of cluster {} is up: nodes on {}, clients on {}, data in {}",
        config.id,
        config.cluster,
        config.raft.listen,
        config.own_url(),
        config.raft.directory.display()
    );
    if parts.prints_url {
        let url = config.own_url();
        let line = if parts.dev_config.is_some() {
            format!("your routes:             {url}\ndashboard and admin API: {url}/raft")
        } else {
            format!("node {} is up: {url}/raft", config.id)
        };
        // The standard output may be a full pipe. Without a thread, only this line is lost.
        let _ = std::thread::Builder::new().spawn(move || say(format_args!("{line}")));
    }
}

/// Loads the certificate, if there is one. A transport verifies it too, so a fault is fatal here only if `strict`.
pub(super) fn credentials(
    config: &ServiceConfig,
    strict: bool,
) -> Result<Option<Arc<Credentials>>, Failure> {
    let Some(files) = config.certificate_files() else {
        return Ok(None);
    };
    let proof = if files.has_secret() {
        "[raft.tls]"
    } else {
        "its certificate"
    };
    let cannot = || format!("node {} cannot use {proof}", config.id);
    let credentials = Credentials::load(files.clone()).or_fail(cannot)?;

    let cluster = ClusterId::from_name(&config.cluster);
    credentials.issue_to(config.id.into(), cluster);
    let named = credentials.check_node(config.id.into(), cluster);
    let is_for_peers = config
        .raft
        .transport_provider()
        .is_ok_and(|transport| transport.needs_certificate());

    match credentials.verify().and(named).or_fail(cannot) {
        Err(failure) if strict && is_for_peers => return Err(failure),
        // Clients may accept a certificate that the other nodes reject.
        Err(failure) if config.https && !is_for_peers => {
            tracing::warn!("{failure}; the admin API cannot reach other nodes with it");
        }
        Err(_) | Ok(()) => {}
    }
    Ok(Some(credentials))
}

/// Warns of settings that are risky.
pub(super) fn warn_of(parts: &ServiceParts, config: &ServiceConfig) {
    let id = config.id;
    if !config.is_durable() {
        tracing::warn!("node {id} keeps its log in memory: a restart loses its entries and votes");
    }
    let lacks_certificate = |tls: &TlsConfig| tls.certificate.as_os_str().is_empty();
    if config.https && config.certificate_files().is_some_and(lacks_certificate) {
        tracing::warn!(
            "node {id} has https = true and only a secret, so browsers and other clients cannot verify it: HTTPS for \
             clients needs a certificate. Add certificate, key and authorities to [raft.tls], or remove https"
        );
    }

    let own = config.own();
    let has_others = config.other_urls().next().is_some();
    if has_others
        && !is_of_this_machine(&own.http)
        && !config.authenticates()
        && parts.access.is_none()
    {
        tracing::warn!(
            "the admin API of node {id} admits only its own machine, so nodes on different machines cannot join or \
             reach it: give the cluster a secret, with secret_file in [raft.tls]"
        );
    }
    if config.has_one_port() && own.raft != own.http {
        tracing::warn!(
            "node {id} listens only on {}, but its peers dial {}: remove `raft` from [peers.{id}], unless a proxy forwards that address",
            config.http,
            own.raft
        );
    }

    let transport = config.raft.transport_provider();
    if parts.transport.is_none() && transport.is_ok_and(|transport| !transport.is_secure()) {
        let unused = match config.raft.tls {
            Some(_) if config.has_secret() => ", and the secret protects only the admin API",
            Some(_) => ", and [raft.tls] is not used",
            None => "",
        };
        tracing::warn!(
            "node {id} talks to its peers in plain text (transport = \"{}\"){unused}: anyone with access to \
             the network can read and forge its messages",
            config.raft.transport_name()
        );
    }
}

#[cfg(test)]
#[cfg(all(target_os = "linux", feature = "wal", feature = "tcp"))]
mod tests {
    use std::future::pending;

    use rustix::process::{Resource, getrlimit, setrlimit};
    use tokio::net::TcpSocket;

    use crate::{Failure, Service};

    /// Runs a host whose ports are at `host`, until its application is opened. `check` is called then.
    async fn start_at(host: &str, check: impl Fn() + Send + Sync + 'static) {
        let reserved = [(); 2].map(|()| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.set_reuseaddr(true).unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            socket
        });
        let [http, raft] = reserved
            .each_ref()
            .map(|socket| socket.local_addr().unwrap().port());
        let text = format!(
            "cluster = 'orders'\nid = 1\nopen = true\nhttp = '{host}:{http}'\n\
             raft = {{ listen = '{host}:{raft}', transport = 'tcp', directory = 'data' }}"
        );
        let place = tempfile::tempdir().unwrap();
        let file = place.path().join("1.toml");
        std::fs::write(&file, text).unwrap();

        let service: Service = Service::open_host("orders", move |_, _| {
            check();
            Err(Failure::new("the start is checked"))
        });
        let failure = service.serve(&file, pending()).await.unwrap_err();
        assert!(failure.to_string().contains("is checked"), "{failure}");
    }

    #[tokio::test]
    async fn the_limit_of_open_files_is_raised_before_any_state_machine_opens() {
        let mut limit = getrlimit(Resource::Nofile);
        limit.current = limit.maximum.map(|files| files - 1);
        setrlimit(Resource::Nofile, limit).unwrap();

        let is_raised = move || assert_eq!(getrlimit(Resource::Nofile).current, limit.maximum);
        start_at("127.0.0.1", is_raised).await;
    }

    #[tokio::test]
    async fn a_node_that_listens_at_a_name_logs_the_bound_address_and_warns_of_loopback() {
        // The second spelling stands for a machine's own name: it is the only other name that resolves to loopback everywhere.
        for (host, words) in [
            ("localhost", "on "),
            ("LOCALHOST", "only on the loopback address "),
        ] {
            let log = tempfile::NamedTempFile::new().unwrap();
            let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap());
            let _log = tracing::subscriber::set_default(subscriber.finish());
            start_at(host, || {}).await;

            let log = std::fs::read_to_string(log.path()).unwrap();
            for callers in ["clients", "other nodes"] {
                let names = |ip| log.contains(&format!("listening for {callers} {words}{ip}:"));
                assert!(names("127.0.0.1") || names("[::1]"), "{log}");
            }
        }
    }
}
