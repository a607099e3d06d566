//! Only the S3 client accepts TLS 1.2, although its Cargo feature turns that on for every user of rustls in the program.

#![cfg(all(feature = "s3", feature = "certs"))]

use std::sync::Arc;
use std::{env, fs};

use axum::Router;
use axum::http::HeaderMap;
use axum::routing::get;
use raft_admin::certs::section;
use raft_admin::http::Credentials;
use raft_core::id::ClusterId;
use raft_transport_stream::tls::https_client;
use rustls::crypto::CryptoProvider;
use rustls::version::TLS12;
use rustls::{AlertDescription, ClientConfig, RootCertStore, ServerConfig};
use serde_json::json;
use tokio::io::{copy_bidirectional, duplex};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::common::{listen, output_of, raftctl, said, says, serve};

#[expect(deprecated, reason = "the product uses ring too")]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// A server for 127.0.0.1 that has only TLS 1.2, and its certificate as PEM.
fn old_server() -> (Arc<ServerConfig>, String) {
    let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS12])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], own.signing_key.into())
        .unwrap();
    (Arc::new(server), own.cert.pem())
}

fn old_client() -> Arc<ClientConfig> {
    let client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS12])
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    Arc::new(client)
}

/// Serves the routes over HTTPS on loopback, and returns their URL.
async fn serve_with_tls(routes: Router, tls: Arc<ServerConfig>) -> String {
    let plain = serve(routes).await.replace("http://", "");
    let (listener, url) = listen("https", "").await;

    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let handshake = TlsAcceptor::from(Arc::clone(&tls)).accept(stream);
            let mut inner = TcpStream::connect(&plain).await.unwrap();
            tokio::spawn(
                async move { copy_bidirectional(&mut handshake.await?, &mut inner).await },
            );
        }
    });
    url
}

#[tokio::test]
async fn raftctl_reaches_a_bucket_with_tls_1_2_and_the_role_of_its_environment() {
    let issued = json!({"AccessKeyId": "OfRole", "SecretAccessKey": "s", "Token": "t", "Expiration": "2999-01-01T00:00:00Z"});
    let (seen, signature) = watch::channel(String::new());
    let list = async move |headers: HeaderMap| {
        seen.send_replace(headers["authorization"].to_str().unwrap().to_owned());
        "<ListBucketResult></ListBucketResult>"
    };
    let routes = Router::new()
        .route("/role", get(issued.to_string()))
        .fallback(list);
    let (tls, certificate) = old_server();
    let url = serve_with_tls(routes, tls).await;

    let place = tempfile::tempdir().unwrap();
    fs::write(place.path().join("trusted.pem"), certificate).unwrap();
    fs::write(place.path().join("token"), "identity").unwrap();

    let mut command = raftctl("backups s3://bucket/saved");
    for (name, _) in env::vars_os() {
        if name.to_string_lossy().starts_with("AWS_") {
            command.env_remove(name);
        }
    }
    command
        .current_dir(&place)
        .env("SSL_CERT_FILE", "trusted.pem")
        .env("AWS_ENDPOINT_URL_S3", &url)
        .env("AWS_ENDPOINT_URL_STS", &url)
        .env("AWS_EC2_METADATA_SERVICE_ENDPOINT", &url)
        .env("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{url}/role"))
        .env("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token");

    let output = said(&output_of(command).await);
    assert!(
        signature.borrow().contains("Credential=OfRole/"),
        "{output}"
    );
}

#[tokio::test]
async fn the_transports_and_https_reject_tls_1_2_at_both_ends() {
    let place = tempfile::tempdir().unwrap();
    let mut make = raftctl("certs --cluster orders --node 1 --directory .");
    make.current_dir(&place);
    says(&output_of(make).await, 0, "node-1.key");
    let node = Credentials::load(section(place.path(), 1)).unwrap();

    let of_node = node.https_client(ClusterId::from_name("orders"));
    let of_raftctl = https_client(&place.path().join("authority.pem"), None).unwrap();
    let (old, _) = old_server();
    let pairs = [
        (old_client(), Arc::clone(&node.current().server)),
        (old_client(), node.https_server()),
        (Arc::clone(&node.current().client), Arc::clone(&old)),
        (Arc::new(of_node), Arc::clone(&old)),
        (Arc::new(of_raftctl), old),
    ];

    for (number, (client, server)) in pairs.into_iter().enumerate() {
        let (near, far) = duplex(1 << 16);
        let dialed = TlsConnector::from(client).connect("127.0.0.1".try_into().unwrap(), near);
        let (dialed, _) = tokio::join!(dialed, TlsAcceptor::from(server).accept(far));

        let error = dialed.unwrap_err().downcast::<rustls::Error>().unwrap();
        let expected = rustls::Error::AlertReceived(AlertDescription::ProtocolVersion);
        assert_eq!(error, expected, "pair {number}");
    }
}
