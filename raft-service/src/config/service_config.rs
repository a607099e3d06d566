//! Reads the whole configuration of a service, from its file and its environment.

use std::fmt;
use std::ops::Deref;
use std::path::Path;

use raft_admin::backup::BackupConfig;
use raft_admin::cluster::PlacementConfig;
use raft_admin::failure::{Failure, OrFail};
use raft_backends::{Address, BackendConfig, StoreConfig, TomlDocument, TomlError, TransportName};
use raft_core::membership::Membership;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use toml::{Table, Value};

use super::paths;
use super::server_config::{ServerConfig, is_wildcard};
use super::source::{Source, TakeApp, read_text, take_app};

/// The error for a file with the key `clients`. It names every edit, because a user who only moved the keys would start the node with
/// a different store or directory.
const OBSOLETE_KEYS: &str = "the key `clients` belongs to a file format that is no longer read: rename `clients` to `http`, \
    also in [peers.N], and add `open = true` unless it is a loopback address; move `listen`, `directory`, `store` and `transport` \
    to [raft], and write `store = \"redb\"` if there is no `store`; move the keys of [timing] and [limits] to [raft.tuning]; rename \
    [tls], [network], [redb] and [rocksdb] to [raft.tls] and so on. Check every relative path: it then begins at the file's \
    directory, and not at the working directory";

/// The configuration of one node of a service. It dereferences to the keys of [`ServerConfig`].
///
/// It comes from a TOML file, whose paths are relative to the file. Environment variables override single keys. A
/// variable's name is the service's name and the key's path in capitals, joined by two underscores: `LOCKS__ID=2`,
/// `LOCKS__ACCESS__WRITE_TOKEN=secret`. A string needs no quotes there; any other value is written as in TOML.
#[derive(Clone, PartialEq)]
pub struct ServiceConfig {
    pub(crate) server: ServerConfig,
    /// The Raft addresses of nodes 1, 2 and so on, in a file with `founders` or `others` instead of `[peers]`. Its
    /// `others` are in `server.join`.
    pub(crate) founders: Option<Vec<Address>>,
    pub(crate) backup: BackupConfig,
    pub(crate) placement: PlacementConfig,
    /// The ID of one change of the commands or responses with which the node starts although it is unsafe.
    pub(crate) accept_shape: Option<String>,
    /// The fields of a `Replicated` state that the node may drop, each with the ID of the program that wrote it.
    pub(crate) accept_loss: Vec<String>,
    /// The section `[app]`, to tell whether it has changed.
    app: Table,
    has_host_section: HasSection,
}

/// Whether the file has a section, even one with only default values. It is ignored when configurations are compared.
#[derive(Clone, Copy)]
struct HasSection(bool);

impl PartialEq for HasSection {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The section `[app]` of a service that has no settings of its own. It must be empty or missing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NoSettings {}

/// Whether a file must have one of the keys `peers`, `join`, `founders` and `others`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Members {
    Required,
    /// A file without them counts as one with `others = []`.
    Optional,
    /// The file is a host's. It needs none of them, and may have only `peers` and `join`.
    Hosts,
}

impl ServiceConfig {
    /// Reads and checks a file, with the environment variables of the service `name`. Also returns the section `[app]`.
    ///
    /// # Errors
    /// [`Failure`] names the file and the line, or the variable, and the fix.
    pub fn read<A: DeserializeOwned>(path: &Path, name: &str) -> Result<(Self, A), Failure> {
        let source = Source::with_environment(read_text(path)?, name)?;
        let config = Self::of_file(path, &source, Members::Required, take_app::<A>)?;
        Ok((config, source.app()?))
    }

    /// Reads and checks a text, without environment variables. Its paths stay as they are.
    ///
    /// # Errors
    /// [`Failure`] names the line and the fix.
    pub fn parse<A: DeserializeOwned>(text: &str) -> Result<(Self, A), Failure> {
        let source = Source::new(text.to_owned());
        let config = Self::of(&source, Members::Required, take_app::<A>)?;
        Ok((config, source.app()?))
    }

    /// As [`ServiceConfig::of`], with paths relative to the file.
    pub(crate) fn of_file(
        path: &Path,
        source: &Source,
        members: Members,
        take_app: TakeApp,
    ) -> Result<Self, Failure> {
        let name = path.display();
        let in_file = |error| Failure::new(format!("{name}: {error}"));
        let mut config = Self::of(source, members, take_app).map_err(in_file)?;

        let raft = &mut config.server.raft;
        let base = path.parent().unwrap_or(Path::new(""));
        if config.founders.is_some() {
            paths::keep_in_working_directory(raft, base);
        }
        paths::resolve(raft, &mut config.backup, base).map_err(in_file)?;
        Ok(config)
    }

    /// Not generic, so that the parser of the whole file is compiled here, and not in each program.
    pub(crate) fn of(
        source: &Source,
        members: Members,
        take_app: TakeApp,
    ) -> Result<Self, Failure> {
        if source.document().is_ok_and(|file| file.contains("clients")) {
            return Err(Failure::new(OBSOLETE_KEYS));
        }

        let read = Self::deserialize(source, take_app);
        let (mut config, others) = read.map_err(|error| Failure::of(&error))?;

        if members == Members::Hosts {
            config.check_host().map_err(Failure::new)?;
            return Ok(config);
        }

        let server = &mut config.server;
        if members == Members::Optional && server.peers.is_empty() && server.join.is_empty() {
            config.founders.get_or_insert_default();
        }

        let checked = match config.founders {
            None => server.check(),
            Some(_) if !server.peers.is_empty() || !server.join.is_empty() => Err(
                "founders and others take the place of [peers] and join: use only one of the two forms".into(),
            ),
            Some(_) => {
                server.join = others;
                server.check_server()
            }
        };
        checked.map_err(Failure::new)?;

        Ok(config)
    }

    fn check_host(&self) -> Result<(), String> {
        if self.founders.is_some() {
            return Err("founders and others are for a service with one group, and this one has many: list the first hosts \
                        as [peers.N], and write join in the file of a later one"
                .into());
        }
        self.placement.check()?;
        if self.recovery_epoch != 0 {
            return Err("recovery_epoch is for a service with one group, and this one has many: remove the key. A new \
                        replica learns the epoch from its leader"
                .into());
        }
        self.server.check_host()
    }

    /// Rejects the keys that a lone node cannot use. Parsing accepts them, because tools read the files of hosts too.
    pub(crate) fn check_lone(&self) -> Result<(), Failure> {
        self.check_first_addresses().map_err(Failure::new)?;
        if self.placement != PlacementConfig::default() {
            return Err(Failure::new(
                "[placement] is for a service with many groups, and this one has a single group: remove the section",
            ));
        }
        match self.has_host_section.0 {
            false => Ok(()),
            true => Err(Failure::new(
                "[raft.host] is for a service with many groups, and this one has a single group: remove the \
                 section. The limits of one group are in [raft.tuning]",
            )),
        }
    }

    /// Checks the addresses that a file with `founders` or `others` would put into the membership. A node with data has its
    /// address there already.
    fn check_first_addresses(&self) -> Result<(), String> {
        let raft = &self.raft;
        let is_unadvertised = raft.network.advertise.is_empty();

        let problem = match self.founders.as_deref() {
            None => None,
            // Without `others`, an operator adds the node, and names its address.
            Some([]) => (!self.join.is_empty() && is_unadvertised && is_wildcard(&raft.listen)).then(|| {
                format!(
                    "others cannot reach this node at {}: write advertise = \"HOST:PORT\" in [raft.network], with the name \
                     of this machine",
                    raft.listen
                )
            }),
            // The node replaces this address itself.
            Some([_]) if !is_unadvertised => None,
            Some(founders) => founders.iter().find(|address| is_wildcard(address)).map(|address| {
                format!(
                    "founders has {address}, at which a node can listen but not be reached: write the name or the IP \
                     address of its machine"
                )
            }),
        };
        problem
            .filter(|_| StoreConfig::detect(&raft.directory).is_none())
            .map_or(Ok(()), Err)
    }

    /// The unchecked configuration, and its `others`.
    fn deserialize(source: &Source, take_app: TakeApp) -> Result<(Self, Vec<Address>), TomlError> {
        let mut file = source.document()?;

        let raw = file.clone().take_section("app")?;
        take_app(&mut file)?;
        let backup = file.take_section("backup")?;
        let placement = file.take_section("placement")?;
        let raft = file.clone().take::<Table>("raft").ok().flatten();
        let has_host_section =
            HasSection(raft.as_ref().is_some_and(|raft| raft.contains_key("host")));
        let transport = raft
            .as_ref()
            .and_then(|raft| raft.get("transport")?.as_str());
        if transport == Some(TransportName::GRPC.as_str()) {
            default_to_http_addresses(&mut file);
        }

        let accept_shape = file.take("accept_shape")?;
        let accept_loss = file.take("accept_loss")?.unwrap_or_default();
        // Only these calls list the names in the error about a misspelt key.
        file.take_section::<Table>("accept_shape")?;
        file.take_section::<Table>("accept_loss")?;
        let founders: Option<Vec<Address>> = file.take("founders")?;
        let others: Option<Vec<Address>> = file.take("others")?;

        let config = Self {
            server: file.finish()?,
            founders: founders.or_else(|| others.as_ref().map(|_| Vec::new())),
            backup,
            placement,
            accept_shape,
            accept_loss,
            app: raw,
            has_host_section,
        };
        Ok((config, others.unwrap_or_default()))
    }

    /// The cluster's initial membership. `None` if this node joins a cluster.
    ///
    /// # Errors
    /// [`Failure`] if the nodes of the file cannot form a cluster.
    pub fn membership(&self) -> Result<Option<Membership>, Failure> {
        let founders = match self.founders.as_deref() {
            None => return self.server.membership(),
            Some([]) => return Ok(None),
            Some(founders) => founders.iter().map(Address::to_string),
        };
        let members = Membership::of_voters((1_u64..).zip(founders));
        members.map(Some).or_fail(|| "founders".into())
    }

    /// The section `[raft]`, with the address that the node announces.
    pub fn backends(&self) -> BackendConfig {
        match self.founders {
            None => self.server.backends(),
            // The list may be outdated, so the address in the membership stays.
            Some(_) => self.raft.clone(),
        }
    }

    /// Whether the log survives a restart.
    pub(crate) fn is_durable(&self) -> bool {
        self.raft.store_config().is_durable()
    }

    /// As [`ServerConfig::repairs_itself`], also for a file with `founders`.
    #[doc(hidden)]
    pub fn repairs_itself(&self) -> bool {
        match self.founders.as_deref() {
            None | Some([]) => self.server.repairs_itself(),
            Some(founders) => self.self_repair && founders.len() > 2,
        }
    }

    /// The section `[backup]`. A [`Service`](crate::Service) takes these backups, also an [embedded](crate::Service::start) one.
    /// If you start the node yourself, pass it to [`AdminOptions::backups`](crate::AdminOptions::backups).
    pub fn backups(&self) -> &BackupConfig {
        &self.backup
    }

    /// The other nodes of the `[peers]` tables, with their addresses for nodes.
    pub(crate) fn other_raft_addresses(&self) -> impl Iterator<Item = (u64, String)> {
        let others = self.peers.iter().filter(|(name, _)| name.0 != self.id);
        others.map(|(name, peer)| (name.0, peer.raft.to_string()))
    }

    /// The address under which a new node asks to be added.
    pub(crate) fn joins_at(&self) -> String {
        self.server.backends().network.advertise
    }

    /// All keys, to compare them.
    pub(crate) fn to_value(&self) -> Result<Value, toml::ser::Error> {
        let mut keys = Table::try_from(&self.server)?;
        keys.insert("backup".into(), Value::try_from(&self.backup)?);
        keys.insert("placement".into(), Value::try_from(&self.placement)?);
        keys.insert("app".into(), self.app.clone().into());
        if let Some(id) = &self.accept_shape {
            keys.insert("accept_shape".into(), id.clone().into());
        }
        if !self.accept_loss.is_empty() {
            keys.insert("accept_loss".into(), self.accept_loss.clone().into());
        }
        if let Some(founders) = &self.founders {
            keys.insert("founders".into(), Value::try_from(founders)?);
            let others = keys.remove("join");
            keys.extend(others.map(|others| ("others".into(), others)));
        }
        Ok(keys.into())
    }
}

/// Fills in the Raft addresses that a file leaves out. The public types require them.
fn default_to_http_addresses(file: &mut TomlDocument<'_>) {
    file.default_to(&["raft", "listen"], &["http"]);

    // The reading of the whole file reports any error.
    let peers: Table = file.clone().take_section("peers").unwrap_or_default();
    for id in peers.keys() {
        file.default_to(&["peers", id, "raft"], &["peers", id, "http"]);
    }
}

impl Deref for ServiceConfig {
    type Target = ServerConfig;

    fn deref(&self) -> &ServerConfig {
        &self.server
    }
}

/// Leaves out `[app]`, which may hold secrets.
impl fmt::Debug for ServiceConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceConfig")
            .field("server", &self.server)
            .field("founders", &self.founders)
            .field("backup", &self.backup)
            .field("placement", &self.placement)
            .field("accept_shape", &self.accept_shape)
            .field("accept_loss", &self.accept_loss)
            .finish_non_exhaustive()
    }
}

impl ServerConfig {
    /// Reads and checks a file, without environment variables. Its paths are relative to its own directory.
    ///
    /// # Errors
    /// [`Failure`] names the file, the line and the fix.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let source = Source::new(read_text(path)?);
        let config =
            ServiceConfig::of_file(path, &source, Members::Required, take_app::<NoSettings>)?;
        Ok(config.server)
    }

    /// Reads and checks a text.
    ///
    /// # Errors
    /// [`Failure`] names the line and the fix.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        Ok(ServiceConfig::parse::<NoSettings>(text)?.0.server)
    }
}
