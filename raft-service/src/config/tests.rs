//! The checks that a service adds. `raft-backends` tests the others.

use raft_core::Membership;

use super::source::{Source, take_app, variables};
use super::{Members, ServerConfig, ServiceConfig};

const GOOD: &str = r#"
cluster = "orders"
id = 1
http = "127.0.0.1:8001"

[raft]
transport = "tcp"
listen = "127.0.0.1:7001"
directory = "data/1"

[raft.tuning]
election_timeout = "150ms"

[peers.1]
raft = "127.0.0.1:7001"
http = "127.0.0.1:8001"

[peers.2]
raft = "127.0.0.1:7002"
http = "127.0.0.1:8002"
"#;

fn error_after(from: &str, to: &str) -> String {
    assert!(GOOD.contains(from), "{from:?} is not in the good file");
    ServerConfig::parse(&GOOD.replacen(from, to, 1))
        .unwrap_err()
        .to_string()
}

#[test]
fn a_good_file_is_read_and_written_alike() {
    let config = ServerConfig::parse(GOOD).unwrap();
    assert_eq!(config.raft.tuning.election_timeout.as_millis(), 150);
    assert_eq!(config.urls().last().unwrap(), "http://127.0.0.1:8002");
    assert!(config.self_repair);
    let mut other = config.clone();
    other.self_repair = false;
    other.recovery_epoch = 7;
    for config in [config, other] {
        assert_eq!(ServerConfig::parse(&config.to_string()).unwrap(), config);
    }
}

#[test]
fn an_unknown_key_or_a_bad_name_is_refused_with_its_line_and_the_fix() {
    let error = error_after("raft = \"", "raff = \"");
    assert!(error.contains("did you mean `raft`?"), "{error}");
    let error = error_after("[peers.2]", "[peers.two]");
    assert!(error.contains("for example [peers.1]"), "{error}");
    let error = error_after("directory =", "directroy =");
    assert!(error.starts_with("line 9"), "{error}");
}

#[test]
fn settings_that_contradict_each_other_are_refused_with_the_fix() {
    let error = error_after("id = 1", "id = 7");
    assert!(error.contains("there is no [peers.7]"), "{error}");
    let error = error_after("127.0.0.1:8002", "127.0.0.1:7001");
    assert!(
        error.contains("[peers.2] uses 127.0.0.1:7001 again"),
        "{error}"
    );
    let error = error_after("\"orders\"", "\"\"");
    assert!(error.contains("cluster is empty"), "{error}");
    let error = error_after("listen = \"127.0.0.1:7001\"", "listen = \"127.0.0.1:8001\"");
    assert!(error.contains("need a port each"), "{error}");
    let error = error_after("http = \"127.0.0.1", "http = \"0.0.0.0");
    assert!(error.contains("or write https = true"), "{error}");
    let error = error_after("id = 1", "id = 1\nhttps = true");
    assert!(error.contains("add the section [raft.tls]"), "{error}");
}

#[test]
fn a_node_that_joins_needs_no_peers_and_an_address_of_its_own() {
    let (own, _) = GOOD.split_once("[peers.1]").unwrap();
    let joins = own.replacen("id = 1", "id = 4\njoin = [\"kv:8001\"]", 1);
    let config = ServerConfig::parse(&joins).unwrap();
    assert!(config.membership().unwrap().is_none());
    assert_eq!(config.backends().network.advertise, "127.0.0.1:7001");
    assert_eq!(
        config.urls().collect::<Vec<_>>(),
        ["http://127.0.0.1:8001", "http://kv:8001"]
    );
    assert_eq!(ServerConfig::parse(&config.to_string()).unwrap(), config);

    let refused = |text: &str| ServerConfig::parse(text).unwrap_err().to_string();
    let error = refused(&joins.replace("127.0.0.1:7001", "0.0.0.0:7001"));
    assert!(
        error.contains("cannot reach this node at 0.0.0.0:7001"),
        "{error}"
    );
    assert!(error.contains("[peers.4]\nraft = "), "{error}");
    let error = error_after("id = 1", "id = 1\njoin = [\"kv:8001\"]");
    assert!(error.contains("delete one of them"), "{error}");
    let error = refused(own);
    assert!(error.contains("write join = [\"HOST:PORT\"]"), "{error}");
}

#[test]
fn an_address_that_no_node_can_dial_is_rejected_wherever_a_member_gets_it() {
    let advertising = |address| {
        let variable = [("MY_APP__RAFT__NETWORK__ADVERTISE", address)];
        with_variables(GOOD, &variable).map(drop)
    };
    assert_eq!(advertising("orders_kv_1.:7001"), Ok(()));

    for (address, reason) in [
        ("$(POD_IP):7001", "neither an IP address nor a DNS name"),
        ("127.0.0.010:7001", "neither an IP address nor a DNS name"),
        ("0.0.0.0:7001", "can listen but not be reached"),
    ] {
        let of_peer = error_after("127.0.0.1:7002", address);
        for error in [advertising(address).unwrap_err(), of_peer] {
            assert!(error.contains(address) && error.contains(reason), "{error}");
        }
    }
}

#[test]
fn a_file_with_the_obsolete_keys_is_rejected_with_the_edits_that_keep_its_store_and_directory() {
    let obsolete = "cluster = 'orders'\nid = 1\nlisten = 'a:7001'\nclients = 'a:8001'\ndirectory = 'data/1'\n\
        transport = 'tcp'\npeers.1 = { raft = 'a:7001', clients = 'a:8001' }";
    let half_converted = GOOD.replacen("http =", "clients =", 1);

    for text in [obsolete, &half_converted] {
        let error = ServerConfig::parse(text).unwrap_err().to_string();
        for edit in ["rename `clients`", "store = \"redb\"", "relative path"] {
            assert!(error.contains(edit), "{error}");
        }
    }
}

fn with_variables(text: &str, set: &[(&str, &str)]) -> Result<(ServiceConfig, App), String> {
    let environment = set.iter().map(|(name, value)| (name.into(), value.into()));
    let source = Source {
        text: text.to_owned(),
        variables: variables("my-app", environment).unwrap(),
    };

    let config = ServiceConfig::of(&source, Members::Required, take_app::<App>)
        .map_err(|error| error.to_string())?;
    Ok((config, source.app().unwrap()))
}

#[derive(Debug, Default, serde::Deserialize)]
#[serde(default, deny_unknown_fields)]
struct App {
    pages: u64,
    password: String,
}

#[test]
fn variables_override_keys_with_the_type_of_the_key() {
    let (config, app) = with_variables(
        &format!("{GOOD}[app]\npages = 1"),
        &[
            ("MY_APP__ID", "2"),
            ("MY_APP__CLUSTER", "7"),
            ("MY_APP__SELF_REPAIR", "false"),
            ("MY_APP__AUTOPILOT__KEEP", "[1, 2]"),
            ("MY_APP__RAFT__TUNING__ELECTION_TIMEOUT", "2s"),
            ("MY_APP__APP__PAGES", "5"),
            ("MY_APP__APP__PASSWORD", "123"),
            ("MY_APP_PORT", "tcp://set-by-kubernetes:1"),
        ],
    )
    .unwrap();
    let expected = GOOD.replace(
        "id = 1",
        "id = 2\nself_repair = false\nautopilot.keep = [1, 2]",
    );
    let expected = expected.replace("orders", "7").replace("150ms", "2s");
    assert_eq!(*config, ServerConfig::parse(&expected).unwrap());
    assert_eq!((app.pages, app.password.as_str()), (5, "123"));
}

#[test]
fn an_error_in_a_variable_names_it_and_not_its_value() {
    for (name, value, expected) in [
        ("MY_APP__ID", "s3cr3t", "expected u64"),
        ("MY_APP__ID__X", "s3cr3t", ""),
        ("MY_APP__ACCESS", "s3cr3t", "expected struct"),
        ("MY_APP__AUTOPILOT__KEEP", "[1, 's3cr3t']", "expected u64"),
        ("MY_APP__ACCESS__REED_TOKEN", "s3cr3t", "mean `read_token`?"),
        ("MY_APP__AP__PAGES", "s3cr3t", "mean `app`?"),
    ] {
        let error = with_variables(GOOD, &[(name, value)]).unwrap_err();
        assert!(error.starts_with(&format!("{name}: ")), "{error}");
        assert!(
            error.contains(expected) && !error.contains("s3cr3t"),
            "{error}"
        );
    }
}

#[test]
fn a_variable_holds_one_token_or_a_list_of_them() {
    for (value, expected) in [
        ("['old', \"new\"]", "old\nnew"),
        ("[]", ""),
        ("[a]", "[a]"),
        ("7", "7"),
    ] {
        let mut document = raft_backends::TomlDocument::parse("").unwrap();
        document.set("TOKEN", ["read_token".to_owned()], value);
        let access: raft_admin::server::AccessConfig = document.finish().unwrap();
        assert_eq!(access.read_token, expected);
    }
}

#[test]
fn tokens_without_https_need_a_transport_in_plain_text_and_one_for_the_nodes() {
    let error =
        |keys: &str, text: &str| with_variables(&format!("{keys}\n{text}"), &[]).unwrap_err();

    assert!(error("access.write_token = 'w'", GOOD).contains("operate_token"));
    let names = "access = { operate_token = 'o', operators = ['ann'] }";
    assert!(error(names, GOOD).contains("write https = true"));

    #[cfg(feature = "tls")]
    {
        let tls = "'tls'\ntls = { certificate = 'c', key = 'k', authorities = 'a' }";
        let secure = GOOD.replace("\"tcp\"", tls);
        assert!(error("access.operate_token = 'o'", &secure).contains("write https = true"));
    }
}

#[cfg(feature = "tls")]
#[test]
fn a_secret_comes_from_a_variable_and_does_not_open_the_routes() {
    use raft_http::TlsConfig;

    let (own, _) = GOOD.split_once("[peers.1]").unwrap();
    let text = format!("others = []\n{}", own.replace("127.0.0.1", "0.0.0.0"));
    for (value, expected) in [
        ("s3cr3t", "s3cr3t"),
        ("12", "12"),
        ("['s3cr3t', 'b']", "s3cr3t\nb"),
    ] {
        let (config, _) = with_variables(&text, &[("MY_APP__RAFT__TLS__SECRET", value)]).unwrap();

        assert_eq!(config.raft.tls, Some(TlsConfig::from_secret(expected)));
        assert!(!config.open);
        assert!(!format!("{config:?}").contains("s3cr3t"));
    }
}

#[test]
fn no_error_in_a_file_quotes_a_token() {
    for line in [
        "access.read_token = s3cr3t",
        "access.read_token = \"s3cr3t",
        "access.read_token = \"s3cr3t\\q\"",
        "access.read_token = [\"s3cr3t\", 5]",
        "access.read_token: s3cr3t=x",
        "access = \"s3cr3t\"",
        "access = { writers = 5, read_token = \"s3cr3t\" }",
        "access.read_token = 'a'\naccess.read_token = 's3cr3t'",
        "app.password = { s = 's3cr3t' }",
        "s3cr3t",
        "s3cr3t==",
        "s3cr3t0f9a8b7c6d = 'operate'",
        "'s3cr3t/Zq8k+Lm3V=' = 'operate'",
        "app.s3cr3t0f9a8b7c6d = 'operate'",
        "access.s3cr3t = 'operate'",
        "access.'s3cr3t+' = 'operate'",
        "access = { s3cr3t = true }",
        "access.read_token.s3cr3t = 'operate'",
        "access.writers = 's3cr3t'",
        "access.writers = [\n['s3cr3t'],\n]",
        "app.pages = 's3cr3t'",
        "app.pages = true # s3cr3t",
    ] {
        let error = with_variables(&format!("{line}\n{GOOD}"), &[]).unwrap_err();
        assert!(
            error.starts_with("line ") && !error.contains("s3cr3t"),
            "{error}"
        );
    }
}

#[cfg(feature = "tls")]
#[test]
fn no_error_quotes_a_line_of_a_section_with_secrets() {
    for section in [
        "[access]\nhunter2 = 'operate'",
        "[access]\nwriters = 'hunter2'",
        "[access.hunter2]",
        "[access.read_token.hunter2]",
        "[raft.tls]\nhunter2 = ''",
        "[raft.tls]\npoll = 'hunter2'",
        "[raft.tls]\nnames = 'hunter2'",
        "[backup.s3]\nhunter2 = ''",
        "[backup.s3]\nrole = 'hunter2'",
    ] {
        let error = with_variables(&format!("{GOOD}\n{section}"), &[]).unwrap_err();
        assert!(
            error.starts_with("line ") && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn a_file_as_people_save_it_is_read_or_its_error_names_the_cause() {
    let place = tempfile::tempdir().unwrap();
    let read = |bytes: &[u8]| {
        let file = place.path().join("1.toml");
        std::fs::write(&file, bytes).unwrap();
        ServerConfig::read(&file).map_err(|error| error.to_string())
    };
    let clean = read(GOOD.as_bytes());
    assert_eq!(
        clean.as_ref().unwrap().raft.directory,
        place.path().join("data/1")
    );
    let windows = format!("\u{feff}{}", GOOD.replace('\n', "\r\n"));
    assert_eq!(read(windows.as_bytes()), clean);
    let wide: Vec<u8> = GOOD.encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert!(read(&wide).unwrap_err().contains("save it as UTF-8"));
    for (from, to, cause) in [
        ("data/1", "~/data", "not expanded"),
        ("data/1", "$HOME/data", "not expanded"),
        ("data/1", "/srv/node-${ID}", "not expanded"),
        ("data/1", "%APPDATA%/data", "not expanded"),
        ("data/1", "C:\\data", "single quotes"),
        ("\"orders\"", "\u{201c}orders\u{201d}", "typographic quotes"),
        ("id = 1", "id =\u{a0}1", "no-break space"),
        ("id = 1", "id = \"1\"", "leave out the quotes"),
        ("id = 1", "```toml", "Markdown fence"),
        ("id = 1", "", "1.toml: missing field `id`"),
        ("\"150ms\"", "150ms", "quote"),
        ("\"tcp\"", "\"TCP\"", "did you mean `tcp`?"),
        ("127.0.0.1:8001", "http://127.0.0.1:8001", "it is a URL"),
    ] {
        let error = read(GOOD.replacen(from, to, 1).as_bytes()).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    // Data that a node has stored under such a name stays in use.
    std::fs::create_dir_all(place.path().join("~/data")).unwrap();
    read(GOOD.replace("data/1", "~/data").as_bytes()).unwrap();
}

#[test]
fn founders_and_others_take_the_place_of_peers_and_join() {
    let (own, _) = GOOD.split_once("[peers.1]").unwrap();
    let public = format!("others = []\n{}", own.replace("127.0.0.1", "0.0.0.0"));
    let error = with_variables(&public, &[]).unwrap_err();
    assert!(error.contains("write open = true"), "{error}");
    let own = own.replace("127.0.0.1", "0.0.0.0");
    let read = |keys: &str| {
        with_variables(&format!("open = true\n{keys}\n{own}"), &[])
            .unwrap()
            .0
    };
    let three = read("founders = ['a:1', 'b:1', 'c:1']\nothers = ['b:2']");
    let expected = Membership::of_voters([(1, "a:1"), (2, "b:1"), (3, "c:1")]);
    assert_eq!(three.membership().unwrap(), expected.ok());
    assert_eq!(three.other_urls().collect::<Vec<_>>(), ["http://b:2"]);
    assert_eq!(three.backends().network.advertise, "");
    assert!(three.repairs_itself());
    assert!(!read("founders = ['a:1']\nothers = ['b:2']").repairs_itself());
    assert_eq!(read("others = []").membership().unwrap(), None);
    let both = with_variables(&format!("others = []\n{GOOD}"), &[]).unwrap_err();
    assert!(both.contains("only one of the two forms"), "{both}");
}

#[test]
fn only_a_new_node_must_not_put_a_wildcard_into_the_membership() {
    let folder = tempfile::tempdir().unwrap();
    let (own, _) = GOOD.split_once("[peers.1]").unwrap();
    let own = own.replace("127.0.0.1:7001", "0.0.0.0:7001");
    let read = |keys: &str, advertise: &str| {
        let (mut config, _) = with_variables(&format!("{keys}\n{own}"), &[]).unwrap();
        config.server.raft.directory = folder.path().to_owned();
        config.server.raft.network.advertise = advertise.to_owned();
        config
    };
    let wrong = [
        ("others = ['b:2']", "write advertise"),
        ("founders = ['0.0.0.0:7001']", "founders has 0.0.0.0:7001"),
    ];

    for keys in ["others = []", "founders = ['a:1']\nothers = ['b:2']"] {
        read(keys, "").check_lone().unwrap();
    }
    for (keys, expected) in wrong {
        let error = read(keys, "").check_lone().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        read(keys, "a:1").check_lone().unwrap();
    }

    let _stores = read("others = []", "").raft.store_config().open().unwrap();
    for (keys, _) in wrong {
        read(keys, "").check_lone().unwrap();
    }
}
