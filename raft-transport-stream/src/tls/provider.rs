//! The cryptography of every TLS connection.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The provider on *ring*. It has no post-quantum key exchange.
#[expect(
    deprecated,
    reason = "rustls deprecates ring only for its lack of post-quantum algorithms, and quinn and rcgen use ring here too"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
