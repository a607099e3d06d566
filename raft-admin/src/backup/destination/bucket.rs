//! Backups in an S3-compatible bucket.

use std::error::Error;
use std::iter::successors;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use async_trait::async_trait;
use futures_util::stream::try_unfold;
use futures_util::{StreamExt as _, TryStreamExt as _};
use http_body_util::BodyExt as _;
use hyper_rustls::{ConfigBuilderExt as _, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::TokioExecutor;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::path::Path;
use object_store::{
    ClientOptions, MultipartUpload, ObjectStore as _, ObjectStoreExt as _, PutPayload, RetryConfig,
    StaticCredentialProvider,
};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;
use tokio_util::io::StreamReader;

use super::interface::{Destination, Pending};
use crate::backup::config::BucketAccess;
use crate::backup::stream::{BackupStream, Pieces};

/// The smallest part of a multipart upload. One part is in memory at a time.
const PART_BYTES_MIN: u64 = 8 << 20;
/// The limit of S3.
const PARTS_MAX: u64 = 10_000;
/// The timeout of one request with its retries, and of a pause in a download.
const REQUEST_WITHIN: Duration = Duration::from_secs(300);
const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// The schedule retries too, and reports each failure.
const RETRIES_MAX: usize = 4;

pub(super) struct Bucket {
    store: AmazonS3,
    name: String,
    prefix: Path,
}

/// The HTTP client. Unlike the default one of `object_store`, it needs no process-wide TLS provider and follows no
/// redirect, so it contacts only the configured endpoint.
#[derive(Clone, Debug)]
struct Http(Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>);

impl Bucket {
    pub(super) fn open(access: BucketAccess) -> io::Result<Self> {
        let is_plain = (access.endpoint.as_ref()).is_some_and(|url| url.starts_with("http://"));
        // Without a provider of its own, the builder would ask the instance metadata service.
        let credentials = StaticCredentialProvider::new(AwsCredential {
            key_id: access.key_id,
            secret_key: access.secret,
            token: access.token,
        });
        let mut builder = AmazonS3Builder::new()
            .with_credentials(Arc::new(credentials))
            .with_http_connector(Http::new(is_plain)?)
            .with_bucket_name(&access.bucket)
            .with_region(access.region)
            .with_disable_bulk_delete(true) // Not every server has it.
            .with_retry(RetryConfig {
                max_retries: RETRIES_MAX,
                ..RetryConfig::default()
            });
        if let Some(endpoint) = access.endpoint {
            builder = builder.with_endpoint(endpoint);
        }
        Ok(Self {
            store: builder.build()?,
            name: access.bucket,
            prefix: Path::parse(access.prefix).map_err(io::Error::other)?,
        })
    }

    /// A folder below the prefix. It shares the connections.
    pub(super) fn folder(&self, name: &str) -> Self {
        Self {
            store: self.store.clone(),
            name: self.name.clone(),
            prefix: self.path(name),
        }
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.clone().join(name)
    }
}

impl Destination for Bucket {
    fn list(&self) -> Pending<'_, Vec<String>> {
        Box::pin(async {
            let listed = timed(self.store.list_with_delimiter(Some(&self.prefix))).await?;
            let names = listed.objects.iter();
            let names = names.filter_map(|object| object.location.filename());
            Ok(names.map(str::to_owned).collect())
        })
    }

    fn write<'a>(&'a self, name: &'a str, file: BackupStream, _: u64) -> Pending<'a, ()> {
        Box::pin(async move {
            let path = self.path(name);
            let part_bytes = file.length.div_ceil(PARTS_MAX).max(PART_BYTES_MIN);
            let mut data = StreamReader::new(file.pieces);
            if file.length < part_bytes {
                let whole = next_part(&mut data, part_bytes).await?;
                return timed(self.store.put(&path, whole)).await.map(drop);
            }
            let mut upload = timed(self.store.put_multipart(&path)).await?;
            let uploaded = upload_parts(upload.as_mut(), data, part_bytes).await;
            if uploaded.is_err() {
                // If this fails too, the parts stay until a lifecycle rule of the bucket removes them.
                let _ = timed(upload.abort()).await;
            }
            uploaded
        })
    }

    fn read<'a>(&'a self, name: &'a str) -> Pending<'a, Pieces> {
        Box::pin(async move {
            let body = timed(self.store.get(&self.path(name))).await?.into_stream();
            let pieces = try_unfold(body, |mut body| async {
                let piece = timed(body.try_next()).await?;
                Ok(piece.map(|piece| (piece, body)))
            });
            Ok(pieces.boxed())
        })
    }

    fn delete<'a>(&'a self, name: &'a str) -> Pending<'a, ()> {
        Box::pin(async move {
            match timed(self.store.delete(&self.path(name))).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                deleted => deleted,
            }
        })
    }
}

async fn upload_parts(
    upload: &mut dyn MultipartUpload,
    mut data: impl AsyncRead + Unpin,
    part_bytes: u64,
) -> io::Result<()> {
    loop {
        let part = next_part(&mut data, part_bytes).await?;
        if part.content_length() == 0 {
            return timed(upload.complete()).await.map(drop);
        }
        timed(upload.put_part(part)).await?;
    }
}

/// Exactly `bytes`, except at the end: some servers require parts of equal size.
async fn next_part(data: impl AsyncRead + Unpin, bytes: u64) -> io::Result<PutPayload> {
    let mut part = Vec::new();
    data.take(bytes).read_to_end(&mut part).await?;
    Ok(part.into())
}

async fn timed<T>(request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::other(format!("no response within {REQUEST_WITHIN:?}"));
    Ok(timeout(REQUEST_WITHIN, request).await.map_err(late)??)
}

impl Http {
    /// Trusts the system's CA certificates. A machine that uses only plain HTTP need not have any.
    fn new(is_plain: bool) -> io::Result<Self> {
        #[expect(
            deprecated,
            reason = "rustls deprecates ring only for its lack of post-quantum algorithms, and the transports use it too"
        )]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = ClientConfig::builder_with_provider(provider);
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
        let response = self.0.request(request).await.map_err(|error| {
            let kind = match error.is_connect() {
                true => HttpErrorKind::Connect,
                false => HttpErrorKind::Interrupted,
            };
            // Only the causes tell a refused connection from an untrusted certificate.
            let causes = successors(Some(&error as &dyn Error), |&error| error.source());
            let causes: Vec<String> = causes.map(ToString::to_string).collect();
            HttpError::new(kind, io::Error::other(causes.join(": ")))
        })?;
        let interrupted = |error| HttpError::new(HttpErrorKind::Interrupted, error);
        Ok(response.map(|body| HttpResponseBody::new(body.map_err(interrupted))))
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.name, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use axum::Router;
    use axum::extract::Request;
    use axum::http::{Method, StatusCode};
    use futures_util::stream::iter;
    use tokio::net::TcpListener;

    use super::*;

    /// A bucket on a server that answers every request in one way, and the methods of the requests so far.
    async fn mock(status: StatusCode, body: &'static str) -> (Bucket, Arc<Mutex<Vec<Method>>>) {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let server = Router::new().fallback(move |request: Request| async move {
            seen.lock().unwrap().push(request.method().clone());
            (status, [("location", "/elsewhere")], body)
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let access = BucketAccess {
            bucket: "backups".into(),
            prefix: String::new(),
            endpoint: Some(format!("http://{}", listener.local_addr().unwrap())),
            region: "test".into(),
            key_id: "id".into(),
            secret: "secret".into(),
            token: None,
        };
        tokio::spawn(async { axum::serve(listener, server).await });
        (Bucket::open(access).unwrap(), requests)
    }

    #[tokio::test]
    async fn s3_redirects_are_not_followed() {
        let (bucket, requests) = mock(StatusCode::TEMPORARY_REDIRECT, "").await;
        bucket.list().await.unwrap_err();
        assert_eq!(*requests.lock().unwrap(), [Method::GET]);
    }

    #[tokio::test]
    async fn s3_uploads_of_a_state_that_cannot_be_read_are_aborted_and_never_completed() {
        let begun =
            "<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>";
        for (length, expected) in [
            (9, vec![]),
            (PART_BYTES_MIN, vec![Method::POST, Method::DELETE]),
        ] {
            let (bucket, requests) = mock(StatusCode::OK, begun).await;
            let pieces = iter([Ok("half".into()), Err(io::Error::other("injected"))]).boxed();
            let written = bucket
                .write("name", BackupStream { length, pieces }, 0)
                .await;
            assert_eq!(written.unwrap_err().to_string(), "injected");
            assert_eq!(*requests.lock().unwrap(), expected);
        }
    }
}
