//! A configuration names a registered backend, and has a section for it.
#![cfg(all(feature = "wal", feature = "tcp", feature = "toml"))]
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::io;
use std::path::Path;

use raft_backends::{
    BackendConfig, BindOptions, StoreProvider, TomlDocument, TransportName, TransportProvider,
    from_toml, register_store, register_transport,
};
use raft_core::{StoreError, Stores, Transport};
use serde::Deserialize;

/// A store and a transport whose errors show what they were given.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Echo {
    depth: u32,
    password: String,
}

impl StoreProvider for Echo {
    fn open(&self, _: &Path) -> Result<Stores, StoreError> {
        Err(StoreError::Misuse {
            place: "tape".into(),
            detail: format!("depth {}, password {}", self.depth, self.password),
        })
    }

    fn owns(&self, _: &str) -> bool {
        false
    }
}

impl TransportProvider for Echo {
    fn bind(&self, options: &BindOptions<'_>) -> io::Result<Box<dyn Transport>> {
        options.network.validate().unwrap();
        Err(io::Error::other(format!(
            "depth {}, reached at {}",
            self.depth, options.advertise
        )))
    }

    fn check_address(&self, address: &str) -> Result<(), String> {
        if address.starts_with('@') {
            Ok(())
        } else {
            Err("write @NAME".into())
        }
    }

    fn needs_certificate(&self) -> bool {
        self.depth == 0
    }
}

fn good() -> &'static str {
    register_store("tape", Echo::default()).unwrap();
    register_transport("pigeon", Echo::default()).unwrap();
    "store = 'tape'
     transport = 'pigeon'
     listen = '@loft'
     directory = 'missing'
     network.advertise = '@roof'
     [tape]
     depth = 3
     password = 'hunter2'
     [pigeon]
     depth = 4"
}

#[test]
fn each_backend_gets_its_own_section() {
    let config: BackendConfig = from_toml(good()).unwrap();

    let opened = config.open_stores().unwrap_err().to_string();
    assert!(opened.ends_with("depth 3, password hunter2"), "{opened}");
    let bound = config.bind_transport().err().unwrap().to_string();
    assert!(
        bound.ends_with("@loft: depth 4, reached at @roof"),
        "{bound}"
    );

    assert!(!format!("{config:?}").contains("hunter2"));
    let written = toml::to_string(&config).unwrap();
    assert_eq!(from_toml::<BackendConfig>(&written).unwrap(), config);
}

#[test]
fn an_override_gets_the_type_of_its_key() {
    let mut file = TomlDocument::parse(good()).unwrap();
    file.set("DEPTH", ["tape", "depth"].map(String::from), "7");
    file.set("PASSWORD", ["tape", "password"].map(String::from), "8");

    let config: BackendConfig = file.finish().unwrap();

    let opened = config.open_stores().unwrap_err().to_string();
    assert!(opened.ends_with("depth 7, password 8"), "{opened}");
}

#[test]
fn a_mistake_is_rejected_with_its_place_and_its_fix() {
    for (from, to, start, words) in [
        ("'tape'", "'tpae'", "line 1", "did you mean `tape`?"),
        ("'tape'", "'pigeon'", "line 1", "unknown store `pigeon`"),
        ("[tape]", "[tpae]", "line 6", "did you mean `tape`?"),
        ("depth = 3", "dpeth = 3", "line 6", "did you mean `depth`?"),
        (
            "'hunter2'",
            "1234",
            "line 6",
            "password: invalid type, expected a string",
        ),
        ("@loft", "loft", "line 3", "write @NAME"),
        ("@loft", "loft:1", "listen", "write @NAME"),
        ("'pigeon'", "'tcp'", "listen", "write HOST:PORT"),
        ("depth = 4", "", "transport", "needs a section [tls]"),
        ("listen = '@loft'", "", "missing", "`listen`"),
    ] {
        let error = from_toml::<BackendConfig>(&good().replace(from, to))
            .unwrap_err()
            .to_string();
        assert!(error.starts_with(start) && error.contains(words), "{error}");
    }
}

#[test]
fn a_name_must_be_free_and_plain() {
    good();
    for name in [
        "memory",
        "quic",
        "tuning",
        "unnamed",
        "pigeon",
        "",
        "Tape",
        "../tape",
        "tape.host",
    ] {
        let error = register_store(name, Echo::default()).unwrap_err();
        assert!(error.to_string().contains(&format!("{name:?}")), "{error}");
    }
}

/// Programs have registered this name before it was built in. No other test may use it, because the
/// registry is global.
#[test]
fn grpc_is_built_in_until_a_program_registers_its_own() {
    let text = "transport = 'grpc'\nlisten = '127.0.0.1:7001'\ndirectory = 'missing'";
    let error = from_toml::<BackendConfig>(text).unwrap_err().to_string();
    let remedy = if cfg!(feature = "grpc") {
        "needs a section [tls]"
    } else {
        "--features raft-backends/grpc"
    };
    assert!(error.contains(remedy), "{error}");

    let mut config = BackendConfig::new("missing", "127.0.0.1:7001".parse().unwrap());
    assert!(!config.can_mount_transport());
    config.set_transport(TransportName::GRPC);
    assert!(config.can_mount_transport());

    let own = Echo {
        depth: 9,
        ..Echo::default()
    };
    register_transport("grpc", own).unwrap();
    assert!(!config.can_mount_transport());
    let bound = config.bind_transport().err().unwrap().to_string();
    assert!(bound.contains("depth 9"), "{bound}");
}
