//! The settings of scheduled backups.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

#[cfg(feature = "s3")]
use object_store::aws::AmazonS3ConfigKey as Key;
use raft_core::units::HumanDuration;
use serde::{Deserialize, Serialize};

/// The destination, interval and retention of scheduled backups. It can be a section of the
/// service's configuration file. By default there is no destination, so no backup is taken.
///
/// ```
/// use raft_admin::backup::BackupConfig;
/// use raft_admin::server::{Access, AdminOptions};
///
/// let mut backups = BackupConfig::default();
/// backups.directory = Some("/mnt/backups".into());
/// backups.every = "6h".parse()?;
/// backups.check()?;
/// let options = AdminOptions::new(Access::Loopback).backups(backups);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct BackupConfig {
    /// The directory for backups, which is created if it is missing. The nodes may share it, or each have their own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<PathBuf>,
    /// The interval between backups, in whole seconds and at least 1 s. Intervals are counted from 1970 in UTC, so the
    /// default of 24 hours begins at midnight UTC.
    pub every: HumanDuration,
    /// The number of backups to retain, at least 1. Default 14. The destination needs space for one more.
    pub keep: usize,
    /// A bucket instead of a directory. It needs the Cargo feature `s3`.
    pub s3: S3Config,
}

/// An S3-compatible bucket.
///
/// The credentials come from these fields, or else from the environment variables
/// `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_SESSION_TOKEN`. Temporary credentials are
/// fetched only if [`role`](Self::role) is set. AWS profiles are never read.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct S3Config {
    /// The name of an existing bucket. `None` if backups do not go to a bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket: Option<String>,
    /// The folder within the bucket, such as `prod/orders`.
    pub prefix: String,
    /// The server's URL, without the bucket. `None` means the variable `AWS_ENDPOINT_URL_S3` or `AWS_ENDPOINT_URL`, or else
    /// Amazon S3. With `http://`, backups travel unencrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The bucket's region. `None` means the variable `AWS_REGION` or `AWS_DEFAULT_REGION`, or else `us-east-1`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// The access key. `None` means that all credentials come from the environment.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_key_id: Option<String>,
    /// The secret of `access_key_id`. `Debug` hides it; `Serialize` does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_access_key: Option<String>,
    /// The source of temporary credentials, which are renewed before they expire. `None` means an access key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<S3Role>,
    /// The URL of the service that issues the role's credentials. `None` means the default of that [`S3Role`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role_endpoint: Option<String>,
    /// The server-side encryption that each upload asks for. `None` leaves it to the bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub encryption: Option<S3Encryption>,
    /// The ID, alias or ARN of the key for an encryption with KMS. `None` means the server's default key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kms_key_id: Option<String>,
}

/// The source of a role's temporary credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum S3Role {
    /// The instance metadata service (IMDSv2), at `AWS_EC2_METADATA_SERVICE_ENDPOINT` or else at its usual address.
    Instance,
    /// STS, at `AWS_ENDPOINT_URL_STS` or else in the bucket's region. It needs `AWS_ROLE_ARN` and
    /// `AWS_WEB_IDENTITY_TOKEN_FILE`.
    WebIdentity,
    /// EKS Pod Identity, at `AWS_CONTAINER_CREDENTIALS_FULL_URI` with `AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE`. Otherwise
    /// the role of an ECS task, at `AWS_CONTAINER_CREDENTIALS_RELATIVE_URI`.
    Container,
}

/// A kind of server-side encryption. Configuration files use the values of the header
/// `x-amz-server-side-encryption`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum S3Encryption {
    /// `AES256`: keys that the server manages (SSE-S3).
    #[serde(rename = "AES256")]
    Aes256,
    /// `aws:kms`: a key in KMS (SSE-KMS).
    #[serde(rename = "aws:kms")]
    Kms,
    /// `aws:kms:dsse`: two layers, with a key in KMS (DSSE-KMS).
    #[serde(rename = "aws:kms:dsse")]
    DualLayerKms,
}

/// Why a [`BackupConfig`] is invalid. The message names the key and the fix, and never contains a
/// secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BackupConfigError(String);

/// The settings of a bucket, completed from the environment and validated.
#[cfg(feature = "s3")]
pub(super) struct BucketAccess {
    pub(super) bucket: String,
    pub(super) prefix: String,
    pub(super) endpoint: Option<String>,
    pub(super) region: String,
    /// The settings of `object_store` for the credentials and the encryption.
    pub(super) settings: Vec<(Key, String)>,
}

/// A validated destination.
pub(super) enum ValidDestination {
    Directory(PathBuf),
    #[cfg(feature = "s3")]
    Bucket(BucketAccess),
}

impl BackupConfig {
    /// Whether no setting differs from its default. Use it for serde's `skip_serializing_if`.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Validates the settings. It reads environment variables, but touches neither the disk nor the network.
    ///
    /// # Errors
    /// [`BackupConfigError`] for an invalid value, for settings without a destination or with two, for missing
    /// credentials, and for a bucket in a build without the feature `s3`.
    pub fn check(&self) -> Result<(), BackupConfigError> {
        match self.is_default() {
            true => Ok(()),
            false => self.place().map(drop),
        }
    }

    pub(super) fn place(&self) -> Result<ValidDestination, BackupConfigError> {
        let HumanDuration(every) = self.every;
        if every.is_zero() || every.subsec_nanos() != 0 {
            return invalid("backup.every must be whole seconds, at least \"1s\"");
        }
        if self.keep == 0 {
            return invalid("backup.keep must be at least 1");
        }
        match (&self.directory, self.s3 != S3Config::default()) {
            (None, false) => {
                invalid("set backup.directory or backup.s3.bucket, or remove [backup]")
            }
            (Some(_), true) => invalid("set backup.directory or [backup.s3], not both"),
            (Some(directory), false) if directory.as_os_str().is_empty() => {
                invalid("backup.directory is empty: name a directory")
            }
            (Some(directory), false) => Ok(ValidDestination::Directory(directory.clone())),
            #[cfg(feature = "s3")]
            (None, true) => {
                (self.s3.access(|name| std::env::var(name).ok())).map(ValidDestination::Bucket)
            }
            #[cfg(not(feature = "s3"))]
            (None, true) => invalid(
                "[backup.s3] needs the Cargo feature `s3`, which this build lacks: build with `--features s3`, or \
                 set backup.directory instead",
            ),
        }
    }
}

#[cfg(feature = "client")]
impl S3Role {
    /// Infers the role from the environment, for a bucket that a command line names. `None` if the
    /// variables have an access key or name no role: the instance metadata service is never tried
    /// on a guess.
    pub(super) fn in_environment(variable: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let is_set = |name| variable(name).is_some_and(|value| !value.trim().is_empty());
        if is_set("AWS_ACCESS_KEY_ID") {
            return None;
        }

        // In the order of Amazon's own tools.
        let signs = [
            ("AWS_WEB_IDENTITY_TOKEN_FILE", Self::WebIdentity),
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", Self::Container),
            ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", Self::Container),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", Self::Instance),
        ];
        signs
            .into_iter()
            .find_map(|(name, role)| is_set(name).then_some(role))
    }
}

#[cfg(feature = "s3")]
impl S3Config {
    /// Completes the settings from the environment, and validates them. Every value is checked
    /// here, because the S3 client panics on text that a URL or a header cannot carry.
    pub(super) fn access(
        &self,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<BucketAccess, BackupConfigError> {
        let variable = |name| trimmed(variable(name));

        let Some(bucket) = self.bucket.clone().filter(|name| is_plain(name)) else {
            return invalid(
                "backup.s3.bucket must be the name of a bucket, without s3:// or a folder",
            );
        };
        if object_store::path::Path::parse(&self.prefix).is_err() {
            return invalid("backup.s3.prefix must be a folder such as \"prod/orders\"");
        }

        let region = self
            .region
            .clone()
            .or_else(|| variable("AWS_REGION"))
            .or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or_else(|| "us-east-1".into());
        if !is_plain(&region) {
            return invalid(
                "backup.s3.region, AWS_REGION or AWS_DEFAULT_REGION must be a name such as \"eu-west-1\"",
            );
        }

        let amazon = format!("https://s3.{region}.amazonaws.com");
        let endpoint = self
            .endpoint
            .clone()
            .or_else(|| variable("AWS_ENDPOINT_URL_S3"))
            .or_else(|| variable("AWS_ENDPOINT_URL"));
        if !is_endpoint(endpoint.as_ref().unwrap_or(&amazon)) {
            return invalid(
                "backup.s3.endpoint, AWS_ENDPOINT_URL_S3 or AWS_ENDPOINT_URL must be a URL such as \
                 \"https://s3.example.com\", without credentials or a query",
            );
        }

        let mut settings = match self.role {
            Some(_) if self.access_key_id.is_some() || self.secret_access_key.is_some() => {
                return invalid("set backup.s3.role or an access key, not both");
            }
            Some(role) => role_settings(role, self.role_endpoint.as_deref(), variable)?,
            None if self.role_endpoint.is_some() => {
                return invalid("backup.s3.role_endpoint has no effect: set backup.s3.role too");
            }
            None => self.key_settings(variable)?,
        };
        settings.extend(self.encryption_settings()?);

        Ok(BucketAccess {
            bucket,
            prefix: self.prefix.clone(),
            endpoint,
            region,
            settings,
        })
    }

    fn key_settings(
        &self,
        variable: impl Fn(&'static str) -> Option<String>,
    ) -> Result<Vec<(Key, String)>, BackupConfigError> {
        let credentials = match (self.access_key_id.clone(), self.secret_access_key.clone()) {
            (None, None) => (
                variable("AWS_ACCESS_KEY_ID"),
                variable("AWS_SECRET_ACCESS_KEY"),
                variable("AWS_SESSION_TOKEN"),
            ),
            (key_id, secret) => (trimmed(key_id), trimmed(secret), None),
        };
        let (Some(key_id), Some(secret), token) = credentials else {
            return invalid(
                "the bucket has no credentials: set both backup.s3.access_key_id and backup.s3.secret_access_key, \
                 or both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or backup.s3.role",
            );
        };

        if !token.iter().chain([&key_id]).all(|text| fits_header(text)) {
            return invalid(
                "the bucket's access key or session token contains an invalid character",
            );
        }

        let mut settings = vec![(Key::AccessKeyId, key_id), (Key::SecretAccessKey, secret)];
        settings.extend(token.map(|token| (Key::Token, token)));
        Ok(settings)
    }

    fn encryption_settings(&self) -> Result<Vec<(Key, String)>, BackupConfigError> {
        let kind = match self.encryption {
            None | Some(S3Encryption::Aes256) if self.kms_key_id.is_some() => {
                return invalid(
                    "backup.s3.kms_key_id needs backup.s3.encryption = \"aws:kms\" or \"aws:kms:dsse\"",
                );
            }
            None => return Ok(Vec::new()),
            Some(S3Encryption::Aes256) => "AES256",
            Some(S3Encryption::Kms) => "aws:kms",
            Some(S3Encryption::DualLayerKms) => "aws:kms:dsse",
        };

        // `object_store` does not export the type of these keys.
        let key = |name: &str| name.parse().expect("a test sets both keys");
        let mut settings = vec![(key("aws_server_side_encryption"), kind.to_owned())];
        if let Some(id) = &self.kms_key_id {
            if id.is_empty() || !fits_header(id) {
                return invalid(
                    "backup.s3.kms_key_id must be the ID, the alias or the ARN of a key",
                );
            }
            settings.push((key("aws_sse_kms_key_id"), id.clone()));
        }
        Ok(settings)
    }
}

/// The `object_store` settings for this kind of role. Incomplete settings are an error, because
/// `object_store` would fall back to the instance metadata service.
#[cfg(feature = "s3")]
fn role_settings(
    role: S3Role,
    endpoint: Option<&str>,
    variable: impl Fn(&'static str) -> Option<String>,
) -> Result<Vec<(Key, String)>, BackupConfigError> {
    let required = |name| match variable(name) {
        Some(value) => Ok(value),
        None => invalid(&format!(
            "backup.s3.role needs the environment variable {name}: set it, or choose a different kind of role"
        )),
    };
    let endpoint_or = |name| match endpoint.map(str::to_owned).or_else(|| variable(name)) {
        Some(url) if !is_endpoint(&url) => invalid(&format!(
            "backup.s3.role_endpoint or {name} must be a URL without credentials or a query"
        )),
        url => Ok(url),
    };

    let mut settings = Vec::new();
    match role {
        S3Role::Instance => {
            if let Some(url) = endpoint_or("AWS_EC2_METADATA_SERVICE_ENDPOINT")? {
                settings.push((Key::MetadataEndpoint, url.trim_end_matches('/').to_owned()));
            }
        }
        S3Role::WebIdentity => {
            settings.push((
                Key::WebIdentityTokenFile,
                required("AWS_WEB_IDENTITY_TOKEN_FILE")?,
            ));
            settings.push((Key::RoleArn, required("AWS_ROLE_ARN")?));
            if let Some(name) = variable("AWS_ROLE_SESSION_NAME") {
                settings.push((Key::RoleSessionName, name));
            }
            if let Some(url) = endpoint_or("AWS_ENDPOINT_URL_STS")? {
                settings.push((Key::StsEndpoint, url));
            }
        }
        S3Role::Container => {
            if let Some(url) = endpoint_or("AWS_CONTAINER_CREDENTIALS_FULL_URI")? {
                let token_file = required("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE")?;
                settings.push((Key::ContainerCredentialsFullUri, url));
                settings.push((Key::ContainerAuthorizationTokenFile, token_file));
            } else {
                let path = required("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")?;
                if !path.starts_with('/') || path.parse::<axum::http::Uri>().is_err() {
                    return invalid(
                        "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must be the path of a URL",
                    );
                }
                settings.push((Key::ContainerCredentialsRelativeUri, path));
            }
        }
    }
    Ok(settings)
}

#[cfg(feature = "s3")]
fn trimmed(text: Option<String>) -> Option<String> {
    Some(text?.trim().to_owned()).filter(|it| !it.is_empty())
}

#[cfg(feature = "s3")]
pub(super) fn fits_header(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(feature = "s3")]
fn is_plain(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && (name.bytes()).all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

#[cfg(feature = "s3")]
fn is_endpoint(text: &str) -> bool {
    (text.starts_with("http://") || text.starts_with("https://"))
        && !text.contains(['@', '?', '#'])
        && text.parse::<axum::http::Uri>().is_ok()
        && url::Url::parse(text).is_ok()
}

fn invalid<T>(text: &str) -> Result<T, BackupConfigError> {
    Err(BackupConfigError(text.into()))
}

impl Default for BackupConfig {
    fn default() -> Self {
        Self {
            directory: None,
            every: HumanDuration(Duration::from_secs(24 * 3600)),
            keep: 14,
            s3: S3Config::default(),
        }
    }
}

impl fmt::Debug for S3Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let secret = self.secret_access_key.as_ref().map(|_| "hidden");
        f.debug_struct("S3Config")
            .field("bucket", &self.bucket)
            .field("prefix", &self.prefix)
            .field("endpoint", &self.endpoint)
            .field("region", &self.region)
            .field("access_key_id", &self.access_key_id)
            .field("secret_access_key", &secret)
            .field("role", &self.role)
            .field("role_endpoint", &self.role_endpoint)
            .field("encryption", &self.encryption)
            .field("kms_key_id", &self.kms_key_id)
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn checked(config: Value) -> Result<(), String> {
        let config: BackupConfig = from_value(config).unwrap();
        config.check().map_err(|error| error.to_string())
    }

    #[test]
    fn an_invalid_setting_is_named() {
        checked(json!({})).unwrap();
        checked(json!({ "directory": "b", "every": "1s", "keep": 1 })).unwrap();
        for (config, words) in [
            (json!({ "directory": "b", "every": "0s" }), "backup.every"),
            (json!({ "directory": "b", "every": "1500ms" }), "whole"),
            (json!({ "directory": "b", "keep": 0 }), "backup.keep"),
            (json!({ "directory": "" }), "is empty"),
            (json!({ "every": "1h" }), "set backup.directory or"),
            (json!({ "directory": "b", "s3": { "bucket": "b" } }), "both"),
            #[cfg(not(feature = "s3"))]
            (json!({ "s3": { "bucket": "b" } }), "--features s3"),
        ] {
            let error = checked(config).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }

    #[test]
    fn debug_hides_the_secret() {
        let config: S3Config = from_value(json!({ "secret_access_key": "hunter2" })).unwrap();
        assert!(!format!("{config:?}").contains("hunter2"));
    }

    #[cfg(feature = "s3")]
    #[test]
    fn s3_credentials_come_whole_from_the_settings_or_else_from_the_environment() {
        let found = |config, has_variables: bool| {
            let mut config: S3Config = from_value(config).unwrap();
            config.endpoint = Some("http://127.0.0.1:9000".into());
            let access = config.access(|name| has_variables.then(|| format!("{name}\n")));
            let settings = access.ok()?.settings.into_iter();
            Some(Vec::from_iter(settings.map(|(_, value)| value)))
        };
        let own = json!({ "bucket": "b", "access_key_id": "id", "secret_access_key": "secret" });
        assert_eq!(found(own, true).unwrap(), ["id", "secret"]);
        assert_eq!(
            found(json!({ "bucket": "b" }), true).unwrap(),
            [
                "AWS_ACCESS_KEY_ID",
                "AWS_SECRET_ACCESS_KEY",
                "AWS_SESSION_TOKEN"
            ]
        );
        assert_eq!(found(json!({ "bucket": "b" }), false), None);
        let half = json!({ "bucket": "b", "access_key_id": "id" });
        assert_eq!(found(half, true), None);
    }

    #[cfg(feature = "s3")]
    #[test]
    fn s3_values_that_a_request_cannot_carry_are_rejected_without_being_quoted() {
        for (key, value, words) in [
            ("bucket", "s3://hunter2", "s3.bucket"),
            ("bucket", "..", "s3.bucket"),
            ("prefix", "a/../b", "s3.prefix"),
            ("region", "eu west", "s3.region"),
            ("endpoint", "127.0.0.1:9000", "s3.endpoint"),
            ("endpoint", "http://127.0.0.1:99999", "s3.endpoint"),
            ("endpoint", "http://ann:hunter2@127.0.0.1", "s3.endpoint"),
            ("access_key_id", "hunter2\nx", "invalid character"),
            ("role", "instance", "not both"),
            ("role_endpoint", "http://127.0.0.1:1", "set backup.s3.role"),
            ("kms_key_id", "hunter2", "needs backup.s3.encryption"),
        ] {
            let mut s3 = json!({ "bucket": "b", "region": "r", "access_key_id": "i", "secret_access_key": "s" });
            s3[key] = value.into();
            let error = checked(json!({ "s3": s3 })).unwrap_err();
            assert!(
                error.contains(words) && !error.contains("hunter2"),
                "{error}"
            );
        }
    }

    #[cfg(feature = "s3")]
    #[test]
    fn s3_roles_with_incomplete_settings_never_fall_back_to_the_instance() {
        let url = Some("http://127.0.0.1:1");
        for (role, endpoint, words) in [
            (S3Role::WebIdentity, url, "AWS_WEB_IDENTITY_TOKEN_FILE"),
            (S3Role::Container, url, "AUTHORIZATION_TOKEN_FILE"),
            (S3Role::Container, None, "RELATIVE_URI"),
            (S3Role::Instance, Some("127.0.0.1:1"), "role_endpoint"),
        ] {
            let error = role_settings(role, endpoint, |_| None).unwrap_err();
            assert!(error.0.contains(words), "{error}");
        }
    }

    #[cfg(feature = "s3")]
    #[test]
    fn s3_endpoint_and_region_come_from_the_settings_or_else_the_most_specific_variable() {
        let variables = [
            ("AWS_ENDPOINT_URL", "http://127.0.0.1:1"),
            ("AWS_DEFAULT_REGION", "general"),
            ("AWS_ENDPOINT_URL_S3", "http://127.0.0.1:2"),
            ("AWS_REGION", "specific"),
        ];
        let found = |config: &S3Config, set: &[(&str, &str)]| {
            let access = config
                .access(|name| set.iter().find(|it| it.0 == name).map(|it| it.1.into()))
                .unwrap();
            [access.endpoint.unwrap(), access.region]
        };
        let keys = json!({ "bucket": "b", "access_key_id": "i", "secret_access_key": "s" });
        let mut config: S3Config = from_value(keys).unwrap();
        assert_eq!(
            found(&config, &variables[..2]),
            ["http://127.0.0.1:1", "general"]
        );
        assert_eq!(
            found(&config, &variables),
            ["http://127.0.0.1:2", "specific"]
        );
        config.endpoint = Some("http://127.0.0.1:3".into());
        config.region = Some("own".into());
        assert_eq!(found(&config, &variables), ["http://127.0.0.1:3", "own"]);
    }

    #[cfg(feature = "client")]
    #[test]
    fn a_command_line_uses_only_a_role_that_its_variables_name() {
        let role_with = |names: &str| {
            S3Role::in_environment(|name| names.contains(name).then(|| "set".to_owned()))
        };

        assert_eq!(role_with("AWS_REGION"), None);
        assert_eq!(
            role_with("AWS_ACCESS_KEY_ID AWS_WEB_IDENTITY_TOKEN_FILE"),
            None
        );
        for (name, role) in [
            ("AWS_WEB_IDENTITY_TOKEN_FILE", S3Role::WebIdentity),
            ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", S3Role::Container),
            ("AWS_EC2_METADATA_SERVICE_ENDPOINT", S3Role::Instance),
        ] {
            assert_eq!(role_with(name), Some(role));
        }
    }
}
