//! Writes the two kinds of certificate that a secret needs, with Ed25519 keys (RFC 5280, RFC 8410).
//!
//! Their form is fixed, so every build with TLS can have them without a library for certificates.

use std::fmt::Write as _;

use ring::signature::{Ed25519KeyPair, KeyPair as _};
use rustls::pki_types::CertificateDer;

/// The owner of a certificate.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    /// The signer itself.
    Authority,
    Leaf {
        /// DNS names.
        names: &'a [&'a str],
        public_key: &'a [u8],
    },
}

// The tags of DER.
const BOOLEAN: u8 = 0x01;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OBJECT_ID: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const DNS_NAME: u8 = 0x82;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

// Object identifiers.
const ED25519: &[u8] = &[0x2b, 0x65, 0x70];
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 0x11];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];

/// A certificate that is valid at any time, so that no clock matters.
pub(super) fn certificate(
    subject: Subject<'_>,
    signer: &Ed25519KeyPair,
) -> CertificateDer<'static> {
    let signer_key = signer.public_key().as_ref();
    // With a name for each secret, a wrong one is an unknown CA and not a forged signature.
    let issuer = name(&format!("raft secret {}", hex(&prefix(signer_key))));

    let (subject, public_key, extension) = match subject {
        Subject::Authority => {
            let is_ca = value(BOOLEAN, &[0xff]);
            (
                issuer.clone(),
                signer_key,
                extension(BASIC_CONSTRAINTS, &[is_ca]),
            )
        }
        Subject::Leaf { names, public_key } => {
            let names: Vec<_> = names
                .iter()
                .map(|dns_name| value(DNS_NAME, dns_name.as_bytes()))
                .collect();
            (
                name("raft"),
                public_key,
                extension(ALTERNATIVE_NAMES, &names),
            )
        }
    };

    // The first byte keeps the number positive.
    let serial = [vec![1], prefix(public_key)].concat();
    let validity = sequence(&[
        value(UTC_TIME, b"700101000000Z"),
        value(GENERALIZED_TIME, b"99991231235959Z"),
    ]);
    let signed = sequence(&[
        value(VERSION, &value(INTEGER, &[2])),
        value(INTEGER, &serial),
        algorithm(),
        issuer,
        validity,
        subject,
        public_key_info(public_key),
        value(EXTENSIONS, &sequence(&[extension])),
    ]);

    let signature = bits(signer.sign(&signed).as_ref());
    sequence(&[signed, algorithm(), signature]).into()
}

/// A private key in PKCS#8.
pub(super) fn private_key(seed: &[u8]) -> Vec<u8> {
    let key = value(OCTET_STRING, &value(OCTET_STRING, seed));
    sequence(&[value(INTEGER, &[0]), algorithm(), key])
}

pub(super) fn public_key_info(public_key: &[u8]) -> Vec<u8> {
    sequence(&[algorithm(), bits(public_key)])
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        // Writing to a string cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn prefix(public_key: &[u8]) -> Vec<u8> {
    public_key.iter().copied().take(8).collect()
}

fn algorithm() -> Vec<u8> {
    sequence(&[value(OBJECT_ID, ED25519)])
}

fn name(text: &str) -> Vec<u8> {
    let attribute = sequence(&[
        value(OBJECT_ID, COMMON_NAME),
        value(UTF8_STRING, text.as_bytes()),
    ]);
    sequence(&[value(SET, &attribute)])
}

fn extension(id: &[u8], fields: &[Vec<u8>]) -> Vec<u8> {
    sequence(&[value(OBJECT_ID, id), value(OCTET_STRING, &sequence(fields))])
}

fn bits(bytes: &[u8]) -> Vec<u8> {
    // The first byte counts the unused bits.
    value(BIT_STRING, &[&[0], bytes].concat())
}

fn sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    value(SEQUENCE, &fields.concat())
}

fn value(tag: u8, content: &[u8]) -> Vec<u8> {
    let length =
        u16::try_from(content.len()).expect("a certificate has few names, of 253 bytes at most");
    let head = match length.to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [head.as_slice(), content].concat()
}
