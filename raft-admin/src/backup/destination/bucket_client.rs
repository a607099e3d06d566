//! The HTTP client through which `object_store` reaches a bucket.
//!
//! Its default client is not suitable: it needs a process-wide TLS provider, follows redirects, and
//! has a timeout for a whole response, which would limit the size of a backup.

use std::error::Error;
use std::io;
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::stream::try_unfold;
use http_body_util::{BodyExt as _, StreamBody};
use hyper_rustls::{ConfigBuilderExt as _, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::TokioExecutor;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use rustls::{ClientConfig, RootCertStore};
use tokio::time::timeout;

/// The default of `object_store`, which only its own HTTP client applies.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// The default of `object_store` for one attempt. Here it limits the wait for the response, and then for each piece of it, so
/// that a download may have any size.
pub(super) const RESPONSE_WITHIN: Duration = Duration::from_secs(30);

/// An upload gets extra time for its size, as if it were sent at this rate.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 32 << 10;

/// The HTTP client. Unlike the default one of `object_store`, it needs no process-wide TLS provider and follows no
/// redirect, so it contacts only the configured endpoints.
#[derive(Clone, Debug)]
pub(super) struct Http(Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>);

impl Http {
    /// Trusts the system's CA certificates. A machine that uses only plain HTTP need not have any.
    pub(super) fn new(is_plain: bool) -> io::Result<Self> {
        #[expect(
            deprecated,
            reason = "rustls deprecates ring only for its lack of post-quantum algorithms, and the transports use it too"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ClientConfig::builder_with_provider(provider);
        // The feature `s3` adds TLS 1.2 to these.
        let tls = (tls.with_safe_default_protocol_versions()).map_err(io::Error::other)?;
        let tls = match is_plain {
            true => tls.with_root_certificates(RootCertStore::empty()),
            false => tls.with_native_roots()?,
        };
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(CONNECT_WITHIN));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls.with_no_client_auth())
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        Ok(Self(Client::builder(TokioExecutor::new()).build(connector)))
    }
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for Http {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let sending = request.body().content_length() as u64 / UPLOAD_BYTES_PER_SECOND_MIN;
        let limit = RESPONSE_WITHIN + Duration::from_secs(sending);
        let response = within(limit, self.0.request(request))
            .await?
            .map_err(|error| {
                let kind = match error.is_connect() {
                    true => HttpErrorKind::Connect,
                    false => HttpErrorKind::Interrupted,
                };
                // Only the causes tell a refused connection from an untrusted certificate.
                let causes = successors(Some(&error as &dyn Error), |&error| error.source());
                let causes: Vec<String> = causes.map(ToString::to_string).collect();
                HttpError::new(kind, io::Error::other(causes.join(": ")))
            })?;
        Ok(response.map(|body| {
            let frames = try_unfold(body, |mut body| async {
                let frame = within(RESPONSE_WITHIN, body.frame()).await?.transpose();
                let frame =
                    frame.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error))?;
                Ok(frame.map(|frame| (frame, body)))
            });
            HttpResponseBody::new(StreamBody::new(frames))
        }))
    }
}

/// Applies a timeout to one step of an attempt. `object_store` retries after this kind of error.
async fn within<T>(limit: Duration, step: impl Future<Output = T>) -> Result<T, HttpError> {
    timeout(limit, step).await.map_err(|_| {
        let error = io::Error::other(format!("the server has sent nothing for {limit:?}"));
        HttpError::new(HttpErrorKind::Timeout, error)
    })
}
