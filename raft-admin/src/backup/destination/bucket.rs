//! Stores backups in an S3-compatible bucket, through the `object_store` crate.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, fs, io};

use async_trait::async_trait;
use axum::http::HeaderValue;
use futures_util::stream::try_unfold;
use futures_util::{StreamExt as _, TryStreamExt as _};
use object_store::aws::{
    AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider,
    Checksum,
};
use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::Path;
use object_store::{
    CredentialProvider, ListResult, MultipartUpload, ObjectStoreExt as _, PutPayload, RetryConfig,
};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::time::timeout;
use tokio_util::io::StreamReader;

use super::bucket_client::Http;
use super::interface::{Destination, Pending};
use crate::backup::config::{BucketAccess, fits_header};
use crate::backup::stream::{BackupStream, Pieces};
use crate::erased::spawn_blocking;

/// The smallest part of a multipart upload. One part is in memory at a time.
const PART_BYTES_MIN: u64 = 8 << 20;
/// The limit of S3.
const PARTS_MAX: u64 = 10_000;
/// Bounds a listing. A page usually has 1,000 objects.
const PAGES_MAX: usize = 10_000;
/// The timeout of one request with its retries.
const REQUEST_WITHIN: Duration = Duration::from_secs(300);
/// Kept low, because the schedule retries too, and reports each failure.
const RETRIES_MAX: usize = 4;

pub(super) struct Bucket {
    store: AmazonS3,
    store_with_checksums: AmazonS3,
    /// Whether uploads carry a checksum. Object Lock requires one, and some servers reject it. So a
    /// rejection flips this for the schedule's next attempt.
    sends_checksums: Arc<AtomicBool>,
    name: String,
    prefix: Path,
}

/// Rejects a role's token or credentials that a header cannot carry, because `object_store` would panic.
#[derive(Debug)]
struct CheckedCredentials {
    issuer: AwsCredentialProvider,
    /// The file of a container's role. `object_store` sends its whole content as a header.
    token_file: Option<String>,
}

impl Bucket {
    pub(super) fn open(access: BucketAccess) -> io::Result<Self> {
        let mut builder = AmazonS3Builder::new()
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
        for (key, value) in access.settings {
            builder = builder.with_config(key, value);
        }
        let http = Http::new(!needs_tls(&builder))?;
        builder = builder.with_http_connector(http);

        // Both stores share one cache of temporary credentials.
        let credentials = CheckedCredentials {
            issuer: Arc::clone(builder.clone().build()?.credentials()),
            token_file: builder.get_config_value(&Key::ContainerAuthorizationTokenFile),
        };
        builder = builder.with_credentials(Arc::new(credentials));

        Ok(Self {
            store: builder.clone().build()?,
            store_with_checksums: builder.with_checksum_algorithm(Checksum::SHA256).build()?,
            sends_checksums: Arc::new(AtomicBool::new(true)),
            name: access.bucket,
            prefix: Path::parse(access.prefix).map_err(io::Error::other)?,
        })
    }

    /// A folder below the prefix. It shares the connections.
    pub(super) fn folder(&self, name: &str) -> Self {
        Self {
            store: self.store.clone(),
            store_with_checksums: self.store_with_checksums.clone(),
            sends_checksums: Arc::clone(&self.sends_checksums),
            name: self.name.clone(),
            prefix: name.split('/').fold(self.prefix.clone(), Path::join),
        }
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.clone().join(name)
    }

    /// The names that begin with `prefix`, among the paths that `select` takes from each page of a listing.
    fn names<'a>(
        &'a self,
        prefix: &'a str,
        select: fn(ListResult) -> Vec<Path>,
    ) -> Pending<'a, Vec<String>> {
        Box::pin(async move {
            // Let the server filter by prefix, because `object_store` rejects a whole page for one
            // legal key such as `a//b`.
            let prefix = format!("{}/{prefix}", self.prefix);
            let prefix = prefix.trim_start_matches('/');
            let mut options = PaginatedListOptions {
                delimiter: Some("/".into()),
                ..PaginatedListOptions::default()
            };

            let mut names = Vec::new();
            for _ in 0..PAGES_MAX {
                let page = timed(self.store.list_paginated(Some(prefix), options.clone())).await?;

                let found = select(page.result);
                names.extend(found.iter().filter_map(Path::filename).map(str::to_owned));

                options.page_token = page.page_token.filter(|token| !token.is_empty());
                if options.page_token.is_none() {
                    return Ok(names);
                }
            }

            Err(io::Error::other(format!(
                "the list has more than {PAGES_MAX} pages: delete old backups"
            )))
        })
    }
}

impl Destination for Bucket {
    fn list<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<String>> {
        self.names(prefix, |page| {
            page.objects.into_iter().map(|it| it.location).collect()
        })
    }

    #[cfg(feature = "client")]
    fn folders<'a>(&'a self, prefix: &'a str) -> Pending<'a, Vec<String>> {
        self.names(prefix, |page| page.common_prefixes)
    }

    fn write<'a>(&'a self, name: &'a str, file: BackupStream, _: u64) -> Pending<'a, ()> {
        Box::pin(async move {
            let sends_checksums = self.sends_checksums.load(Ordering::Relaxed);
            let store = match sends_checksums {
                true => &self.store_with_checksums,
                false => &self.store,
            };
            let uploaded = upload(store, &self.path(name), file).await;
            if uploaded.as_ref().is_err_and(may_concern_checksums) {
                self.sends_checksums
                    .store(!sends_checksums, Ordering::Relaxed);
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

/// Whether the bucket, or the service for its credentials, is reached over HTTPS.
fn needs_tls(builder: &AmazonS3Builder) -> bool {
    let is_https = |key| {
        builder
            .get_config_value(&key)
            .map(|url| url.starts_with("https://"))
    };
    let uses_sts = builder.get_config_value(&Key::RoleArn).is_some();

    is_https(Key::Endpoint).unwrap_or(true)
        || is_https(Key::StsEndpoint).unwrap_or(uses_sts)
        || is_https(Key::MetadataEndpoint).unwrap_or(false)
        || is_https(Key::ContainerCredentialsFullUri).unwrap_or(false)
}

#[async_trait]
impl CredentialProvider for CheckedCredentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        if let Some(file) = &self.token_file {
            check_token_file(file).await?;
        }

        let credential = self.issuer.get_credential().await?;
        if fits_header(&credential.key_id) && credential.token.as_deref().is_none_or(fits_header) {
            return Ok(credential);
        }

        Err(invalid_credentials(
            "the role's credentials contain an invalid character: check the service that issues them",
        ))
    }
}

/// Checks that the token fits in a header. The platform may replace the file at any time, so a
/// check at the start is not enough.
async fn check_token_file(file: &str) -> object_store::Result<()> {
    let path = file.to_owned();
    // `object_store` itself reports a file that it cannot read, when it needs it.
    let Ok(Ok(token)) = spawn_blocking(move || fs::read(path)).await else {
        return Ok(());
    };

    HeaderValue::from_bytes(&token).map(drop).map_err(|_| {
        invalid_credentials(&format!(
            "the token in {file} contains an invalid character, such as a line break at its end: remove it"
        ))
    })
}

fn invalid_credentials(text: &str) -> object_store::Error {
    object_store::Error::Generic {
        store: "S3",
        source: text.into(),
    }
}

/// Whether an upload may have failed because of its checksum, or the lack of one. This matches
/// words, because servers have no common error code for it, and `object_store` passes on only their
/// text.
fn may_concern_checksums(error: &io::Error) -> bool {
    let text = error.to_string().to_lowercase();
    let signs = [
        "checksum",
        "notimplemented",
        "invalidargument",
        "invalidrequest",
        "invalidpart",
        "malformedxml",
    ];
    signs.iter().any(|sign| text.contains(sign))
}

async fn upload(store: &AmazonS3, path: &Path, file: BackupStream) -> io::Result<()> {
    let part_bytes = file.length.div_ceil(PARTS_MAX).max(PART_BYTES_MIN);
    let mut data = StreamReader::new(file.pieces);
    if file.length < part_bytes {
        let whole = next_part(&mut data, part_bytes).await?;
        return timed(store.put(path, whole)).await.map(drop);
    }
    let mut upload = timed(store.put_multipart(path)).await?;
    let uploaded = upload_parts(upload.as_mut(), data, part_bytes).await;
    if uploaded.is_err() {
        // If this fails too, the parts stay until a lifecycle rule of the bucket removes them.
        let _ = timed(upload.abort()).await;
    }
    uploaded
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

/// Reads exactly `bytes`, except at the end, because some servers require parts of equal size.
async fn next_part(data: impl AsyncRead + Unpin, bytes: u64) -> io::Result<PutPayload> {
    let mut part = Vec::new();
    data.take(bytes).read_to_end(&mut part).await?;
    Ok(part.into())
}

async fn timed<T>(request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::other(format!("no response within {REQUEST_WITHIN:?}"));
    Ok(timeout(REQUEST_WITHIN, request).await.map_err(late)??)
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "s3://{}/{}", self.name, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::body::{Body, Bytes};
    use axum::extract::Request;
    use axum::http::{HeaderMap, Method, StatusCode, Uri};
    use axum::routing::{get, put};
    use futures_util::stream::{iter, pending};
    use object_store::client::{HttpErrorKind, HttpRequestBody, HttpService as _};
    use parking_lot::Mutex;
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;
    use tokio::time::{advance, pause, resume};

    use super::*;
    use crate::backup::config::{S3Config, S3Encryption, S3Role};
    use crate::backup::destination::bucket_client::RESPONSE_WITHIN;

    /// A bucket on a server that answers every request in one way, and the methods of the requests so far.
    async fn mock(status: StatusCode, body: &'static str) -> (Bucket, Arc<Mutex<Vec<Method>>>) {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let server = Router::new().fallback(move |request: Request| async move {
            seen.lock().push(request.method().clone());
            (status, [("location", "/elsewhere")], body)
        });
        (bucket_of(server).await, requests)
    }

    async fn serve(server: Router) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async { axum::serve(listener, server).await });
        endpoint
    }

    async fn bucket_of(server: Router) -> Bucket {
        configured(server, S3Config::default(), "").await
    }

    /// Every endpoint is that of `server`, and the real environment is not read.
    async fn configured(server: Router, mut config: S3Config, token_file: &str) -> Bucket {
        let url = serve(server).await;
        config.bucket = Some("backups".into());
        config.role_endpoint = config.role.map(|_| format!("{url}/role"));
        config.endpoint = Some(url);

        let access = config.access(|name| match name {
            "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" | "AWS_ROLE_ARN" => Some("fixed".into()),
            name => name.ends_with("_TOKEN_FILE").then(|| token_file.into()),
        });
        Bucket::open(access.unwrap()).unwrap()
    }

    /// A bucket that takes every upload, and the headers of its requests so far.
    fn recording() -> (Router, Arc<Mutex<Vec<HeaderMap>>>) {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        let server = Router::new().fallback(move |headers: HeaderMap, _: Bytes| async move {
            seen.lock().push(headers);
            (
                [("etag", "1")],
                "<Result><UploadId>7</UploadId><ETag>1</ETag></Result>",
            )
        });
        (server, requests)
    }

    /// The three services that issue credentials. Each names itself in the access key.
    fn issuers(token: &str) -> Router {
        let expiry = "2999-01-01T00:00:00Z";
        let json = |key| {
            serde_json::json!({"AccessKeyId": key, "SecretAccessKey": "s", "Token": token, "Expiration": expiry}).to_string()
        };
        let xml = format!(
            "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>WebIdentity</AccessKeyId>\
             <SecretAccessKey>s</SecretAccessKey><SessionToken>{token}</SessionToken><Expiration>{expiry}</Expiration>\
             </Credentials></AssumeRoleWithWebIdentityResult></Response>"
        );

        let roles = "/role/latest/meta-data/iam/security-credentials/";
        Router::new()
            .route("/role", get(json("Container")).post(xml))
            .route("/role/latest/api/token", put("session"))
            .route(roles, get("backup"))
            .route(&format!("{roles}backup"), get(json("Instance")))
    }

    async fn write(bucket: &Bucket, length: u64) -> io::Result<()> {
        let pieces = iter([Ok("state".into())]).boxed();
        bucket
            .write("name", BackupStream { length, pieces }, 0)
            .await
    }

    #[tokio::test]
    async fn s3_requests_are_signed_with_valid_credentials_of_the_configured_role() {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "identity").unwrap();

        for role in [S3Role::Instance, S3Role::WebIdentity, S3Role::Container] {
            let (server, requests) = recording();
            let upload_with = async |token| {
                let config = S3Config {
                    role: Some(role),
                    ..S3Config::default()
                };
                let server = server.clone().merge(issuers(token));
                let bucket = configured(server, config, file.path().to_str().unwrap()).await;
                write(&bucket, 5).await
            };

            let error = upload_with("two\nlines").await.unwrap_err();
            assert!(error.to_string().contains("invalid character"), "{error}");

            upload_with("temporary").await.unwrap();
            let headers = requests.lock().remove(0);
            let signature = headers["authorization"].to_str().unwrap();
            assert!(signature.contains(&format!("Credential={role:?}/")));
            assert_eq!(headers["x-amz-security-token"], "temporary");
        }
    }

    #[tokio::test]
    async fn s3_requests_fail_while_the_token_file_has_a_line_break() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = S3Config {
            role: Some(S3Role::Container),
            ..S3Config::default()
        };
        let server = recording().0.merge(issuers("temporary"));
        let bucket = configured(server, config, file.path().to_str().unwrap()).await;

        fs::write(&file, "identity\n").unwrap();
        let error = write(&bucket, 5).await.unwrap_err();
        assert!(error.to_string().contains("a line break"), "{error}");

        fs::write(&file, "identity").unwrap();
        write(&bucket, 5).await.unwrap();
    }

    #[tokio::test]
    async fn s3_uploads_ask_for_the_configured_encryption() {
        for (encryption, kind, key) in [
            (None, None, None),
            (Some(S3Encryption::Aes256), Some("AES256"), None),
            (Some(S3Encryption::Kms), Some("aws:kms"), Some("alias/a")),
            (Some(S3Encryption::DualLayerKms), Some("aws:kms:dsse"), None),
        ] {
            for length in [5, PART_BYTES_MIN] {
                let (server, requests) = recording();
                let config = S3Config {
                    encryption,
                    kms_key_id: key.map(str::to_owned),
                    ..S3Config::default()
                };
                write(&configured(server, config, "").await, length)
                    .await
                    .unwrap();

                let headers = requests.lock().remove(0);
                let header = |name| headers.get(name).map(|value| value.to_str().unwrap());
                assert_eq!(header("x-amz-server-side-encryption"), kind);
                assert_eq!(header("x-amz-server-side-encryption-aws-kms-key-id"), key);
            }
        }
    }

    #[tokio::test]
    async fn s3_redirects_are_not_followed() {
        let (bucket, requests) = mock(StatusCode::TEMPORARY_REDIRECT, "").await;
        bucket.list("a").await.unwrap_err();
        assert_eq!(*requests.lock(), [Method::GET]);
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
            assert_eq!(*requests.lock(), expected);
        }
    }

    #[tokio::test]
    async fn s3_lists_have_all_pages_and_ask_for_no_foreign_keys() {
        let server = Router::new().fallback(async |uri: Uri| {
            let query = uri.query().unwrap();
            let (key, next) = match () {
                () if !query.contains("prefix=g7%2Forders") => ("g7//notes", ""),
                () if query.contains("continuation-token=2") => ("g7/orders_2", ""),
                () => ("g7/orders_1", "<NextContinuationToken>2</NextContinuationToken>"),
            };
            let facts = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
            format!("<ListBucketResult><Contents><Key>{key}</Key>{facts}</Contents>{next}</ListBucketResult>")
        });
        let folder = bucket_of(server).await.folder("g7");
        assert_eq!(
            folder.list("orders").await.unwrap(),
            ["orders_1", "orders_2"]
        );
    }

    #[tokio::test]
    async fn s3_uploads_have_a_checksum_unless_the_server_has_rejected_one() {
        for has_object_lock in [true, false] {
            // The announced length chooses between one request and a multipart upload.
            for length in [5, PART_BYTES_MIN] {
                let answer = move |method: Method, headers: HeaderMap, _: Bytes| async move {
                    if method == Method::PUT
                        && headers.contains_key("x-amz-checksum-sha256") != has_object_lock
                    {
                        return Err((StatusCode::BAD_REQUEST, "<Code>InvalidRequest</Code>"));
                    }
                    Ok((
                        [("etag", "1")],
                        "<Result><UploadId>7</UploadId><ETag>1</ETag></Result>",
                    ))
                };
                let bucket = bucket_of(Router::new().fallback(answer)).await;
                for succeeds in [has_object_lock, true, true] {
                    let pieces = iter([Ok("state".into())]).boxed();
                    let written = bucket
                        .write("name", BackupStream { length, pieces }, 0)
                        .await;
                    assert_eq!(written.is_ok(), succeeds, "{written:?}");
                }
            }
        }
    }

    #[tokio::test]
    async fn s3_requests_without_a_response_are_repeated() {
        let (arrived, mut arrivals) = mpsc::unbounded_channel();
        let server = Router::new().fallback(move || {
            arrived.send(()).unwrap();
            std::future::pending::<()>()
        });
        let bucket = bucket_of(server).await;
        tokio::spawn(async move { bucket.list("a").await });
        arrivals.recv().await;
        pause();
        advance(RESPONSE_WITHIN).await;
        resume();
        timeout(REQUEST_WITHIN / 2, arrivals.recv()).await.unwrap();
    }

    #[tokio::test]
    async fn s3_responses_that_stall_time_out() {
        let stalled = async || Body::from_stream(pending::<io::Result<Bytes>>());
        let url = serve(Router::new().fallback(stalled)).await;
        let request = Request::get(url).body(HttpRequestBody::empty()).unwrap();
        let response = Http::new(true).unwrap().call(request).await.unwrap();
        pause();
        let body = timeout(2 * RESPONSE_WITHIN, response.into_body().bytes()).await;
        assert_eq!(body.unwrap().unwrap_err().kind(), HttpErrorKind::Timeout);
    }
}
