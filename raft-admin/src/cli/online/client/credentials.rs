//! The credentials of a command-line client: a token, a certificate, or the cluster's secret.

use std::fmt;
use std::path::{Path, PathBuf};

use axum::http::HeaderValue;
use clap::Args;
use raft_backends::TomlDocument;

use crate::cli::failure::{Failure, OrFail as _};
use crate::http::{Credentials, HttpClient, TlsConfig};

/// A client's credentials, as command-line options.
#[derive(Clone, Default, Args)]
pub struct ClientProof {
    /// The token, if the API requires one.
    #[arg(
        long,
        env = "RAFT_TOKEN",
        hide_env_values = true,
        allow_hyphen_values = true
    )]
    pub token: Option<String>,
    /// The cluster's CA certificate (PEM), for https.
    // Otherwise a key in place of a path would be quoted as an unknown option.
    #[arg(
        long,
        env = "RAFT_CA",
        hide_env_values = true,
        allow_hyphen_values = true
    )]
    pub ca: Option<PathBuf>,
    /// Your certificate (PEM), if the API requires one.
    #[arg(long, env = "RAFT_CERT", requires_all = ["private_key", "ca"])]
    #[arg(hide_env_values = true, allow_hyphen_values = true)]
    pub cert: Option<PathBuf>,
    /// The private key of your certificate (PEM). Without --cert: the file with the cluster's secret. The variable
    /// `RAFT_TLS_SECRET` takes the secret itself.
    #[arg(id = "private_key", long = "key", env = "RAFT_KEY")]
    #[arg(value_name = "KEY", hide_env_values = true, allow_hyphen_values = true)]
    pub key: Option<PathBuf>,
}

/// The environment variable with the cluster's secret. It has no option, because other users can read a command line.
const SECRET_VARIABLE: &str = "RAFT_TLS_SECRET";

impl ClientProof {
    /// Uses a node's own credentials: its secret file, or else its certificate. A secret that is
    /// not in a file is omitted, and [`Self::http`] then needs `RAFT_TLS_SECRET`.
    pub fn of_node(files: &TlsConfig) -> Self {
        let if_set = |path: &PathBuf| Some(path.clone()).filter(|path| path != Path::new(""));
        let (cert, key) = match &files.secret_file {
            Some(secret) => (None, Some(secret.clone())),
            None => (if_set(&files.certificate), if_set(&files.key)),
        };

        Self {
            token: None,
            ca: if_set(&files.authorities),
            cert,
            key,
        }
    }

    /// A client that presents the certificate, if there is one. Otherwise it proves the cluster's secret, if that is in the
    /// file `key` or in the environment variable `RAFT_TLS_SECRET`.
    ///
    /// # Errors
    /// [`Failure`] names the file that cannot be used.
    pub fn http(&self) -> Result<HttpClient, Failure> {
        if let Some((source, mut secret)) = self.secret() {
            secret.authorities = self.ca.clone().unwrap_or_default();
            let credentials =
                Credentials::load(secret).or_fail(|| format!("cannot use {source}"))?;
            return Ok(HttpClient::of_secret_holder(credentials));
        }

        let own = self.cert.as_deref().zip(self.key.as_deref());
        match &self.ca {
            Some(authority) => HttpClient::trusting(authority, own)
                .or_fail(|| "cannot use the certificates".into()),
            None => Ok(HttpClient::new()),
        }
    }

    /// The cluster's secret, and a description of where it came from.
    fn secret(&self) -> Option<(&'static str, TlsConfig)> {
        if self.cert.is_some() {
            return None;
        }
        if let Some(file) = &self.key {
            return Some((
                "--key as the cluster's secret (a private key needs --cert)",
                TlsConfig::from_secret_file(file),
            ));
        }

        let text = std::env::var_os(SECRET_VARIABLE).filter(|text| !text.is_empty())?;
        Some((SECRET_VARIABLE, secret_of_variable(&text.to_string_lossy())))
    }

    /// The value of the header `Authorization`, if there is a token.
    ///
    /// # Errors
    /// [`Failure`] if the token is not a valid header value.
    pub fn authorization(&self) -> Result<Option<HeaderValue>, Failure> {
        let Some(token) = &self.token else {
            return Ok(None);
        };
        let value = HeaderValue::try_from(format!("Bearer {}", token.trim()));
        let mut value = value
            .or_fail(|| "the token contains a character that an HTTP header cannot carry".into())?;
        value.set_sensitive(true);
        Ok(Some(value))
    }
}

impl fmt::Debug for ClientProof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientProof")
            .field("ca", &self.ca)
            .field("cert", &self.cert)
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

/// Reads a secret or a list of them, as a node reads its variable.
fn secret_of_variable(text: &str) -> TlsConfig {
    let read = TomlDocument::parse("").and_then(|mut section| {
        section.set(SECRET_VARIABLE, ["secret".to_owned()], text);
        section.finish()
    });

    // A secret from a node's file may be in brackets without being a list.
    read.unwrap_or_else(|_| TlsConfig::from_secret(text))
}
