//! The loop of every service: starts its node or host, serves it, and starts it again after a repair.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;

use raft_admin::failure::{Failure, OrFail};
use raft_admin::signals::stop_signal;
use raft_http::HttpLimits;
use serde::de::DeserializeOwned;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::full_disk::FullDiskBackoff;
use super::http::Api;
use super::instance::StopCause;
use super::port::{PortOwner, Serving};
use super::preflight::{announce, history, prepare, warn_of};
use super::process::Hangups;
use super::reload::{Reload, Reloads};
use super::repair::{NodeExit, StateRepairs, await_closed};
use super::start::{Start, Started};
use super::transport::SharedPort;
use super::upgrades::{snapshot_before_stop, watch_builds};
use crate::boxed::Boxed;
use crate::config::{Members, ServiceConfig, Source, app_prefix, read_text};
use crate::edits::shape::ProgramExchange;
use crate::group::Attachment;
use crate::service::untyped::Application;
use crate::service::{Service, ServiceParts};

/// A [`Service`] that is ready to run, without the type of its `[app]` settings.
pub(crate) struct Runtime<'a> {
    pub(crate) parts: &'a ServiceParts,
    pub(crate) application: Application<'a>,
}

/// The contents of a configuration file.
pub(super) struct ConfigFile {
    pub(super) config: ServiceConfig,
    source: Source,
}

/// The state that outlasts a restart.
struct AcrossRestarts<'a> {
    path: &'a Path,
    port_owner: PortOwner,
    reloads: Reloads,
    limits: watch::Sender<HttpLimits>,
    port: SharedPort,
    handles: Option<Attachment>,
    repairs: StateRepairs,
}

impl<A: DeserializeOwned> Service<A> {
    /// Runs a node until SIGINT, SIGTERM or `stop`, or until the node stops by itself. At SIGHUP it reads the file again,
    /// and uses the settings that may change while the server runs. Unlike [`Service::run`], it does not start the
    /// [log](crate::logging::Log).
    ///
    /// # Errors
    /// [`Failure`] if the node cannot start, or has stopped because it could not continue safely.
    pub async fn serve(&self, path: &Path, stop: impl Future<Output = ()>) -> Result<(), Failure> {
        // `stop` may be bound to its thread, so it stays outside the boxed future.
        let (tell, told) = oneshot::channel::<()>();
        let mut served = self.runtime().serve(path, Some(told));
        tokio::select! {
            biased;
            ended = &mut served => return ended,
            () = stop => drop(tell),
        }
        served.await
    }

    pub(super) fn runtime(&self) -> Runtime<'_> {
        Runtime {
            parts: &self.parts,
            application: Application::of(&self.open),
        }
    }
}

impl<'a> Runtime<'a> {
    /// Serves until a signal, or until the sender of `stop` is dropped.
    pub(crate) fn serve(
        self,
        path: &'a Path,
        stop: Option<oneshot::Receiver<()>>,
    ) -> Boxed<'a, Result<(), Failure>> {
        Box::pin(async move {
            // Signals are handled from the start, so that an early one does not interrupt the process half way.
            let stop_signal =
                stop_signal().or_fail(|| "cannot install the SIGTERM handler".into())?;
            let hangups = Hangups::take().or_fail(|| "cannot install the SIGHUP handler".into())?;
            let told_to_stop = async {
                let Some(stop) = stop else {
                    return stop_signal.await;
                };
                tokio::select! {
                    () = stop_signal => {}
                    _ = stop => {}
                }
            };

            let reloads = Reloads::Hangups(hangups);
            Box::pin(self.supervise(path, PortOwner::Service, reloads, told_to_stop)).await
        })
    }

    /// Serves until `told_to_stop` is ready. If the node ends by itself for a reason that can be repaired, this repairs it and
    /// starts it again.
    pub(super) async fn supervise(
        &self,
        path: &Path,
        port_owner: PortOwner,
        reloads: Reloads,
        told_to_stop: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        let mut told_to_stop = pin!(told_to_stop);
        let mut file = self.read(path)?;
        warn_of(self.parts, &file.config);

        let mut kept = AcrossRestarts {
            path,
            port_owner,
            reloads,
            limits: watch::Sender::default(),
            port: SharedPort::default(),
            handles: None,
            repairs: StateRepairs::default(),
        };
        let mut retries = FullDiskBackoff::default();

        // Only a full disk is retried without limit: the number of repairs is bounded.
        loop {
            let served = self.serve_once(&file, &mut kept, told_to_stop.as_mut());
            let served = Box::pin(served).await;
            kept.port.close().await;
            let Err(end) = served else {
                return Ok(());
            };

            if let Some(pause) = retries.pause_after(&end, &file.config) {
                if timeout(pause, told_to_stop.as_mut()).await.is_ok() {
                    return Ok(());
                }
                await_closed(&file.config).await;
                continue;
            }

            end.repair(&file.config, &mut kept.repairs).await?;
            // The file may have changed since the start. If it cannot be used now, the former settings stay.
            file = self.read(path).unwrap_or(file);
        }
    }

    /// Starts the node or host, and serves until it is told to stop, or ends by itself.
    async fn serve_once(
        &self,
        ConfigFile { config, source }: &ConfigFile,
        kept: &mut AcrossRestarts<'_>,
        told_to_stop: impl Future<Output = ()>,
    ) -> Result<(), NodeExit> {
        let parts = self.parts;
        let credentials = prepare(config)?;
        let api = Api::new(
            parts,
            config,
            credentials,
            kept.limits.clone(),
            kept.port.route.clone(),
        );

        // Before the port is bound, or nodes that start together would wait for each other's answers.
        let mut history = history(parts, config)?;
        history
            .ask_peers(&api.client(config), api.other_urls(config))
            .await;
        let port = kept.port_owner.open(config).await?;

        let start = Start {
            parts,
            config,
            api: &api,
            port: &mut kept.port,
            history,
            bad_state: kept.repairs.awaited.take(),
            handles: &mut kept.handles,
        };
        let Started {
            instance,
            routes,
            mut exchange,
            builds,
        } = match Box::pin(start.run(&self.application.open, source)).await {
            Err(NodeExit::Failed(failure)) => return Err(NodeExit::NotStarted(failure)),
            started => started?,
        };
        announce(parts, config);
        kept.port.hand_over_before_close(instance.clone(), config);

        let reload = Reload {
            read: &|| Ok(self.read(kept.path)?.config),
            parts,
            config: config.clone(),
            instance: &instance,
            api: api.clone(),
        };
        let loading = kept
            .handles
            .as_ref()
            .and_then(|handles| handles.link().loading());
        let members = Arc::clone(&api.members);
        let first_uses = exchange.as_ref().map(ProgramExchange::first_uses);
        let mut cause = StopCause::Stop;
        let stop = async {
            tokio::select! {
                ended = instance.run(exchange.as_mut()) => cause = ended,
                () = told_to_stop => {}
                () = Box::pin(reload.at_each(&mut kept.reloads)) => {} // It never ends.
                () = Box::pin(watch_builds(&instance, &builds, loading.as_deref(), first_uses)) => {} // Nor does this.
                () = Box::pin(members.keep_saved()) => {} // Nor this.
            }
        };

        let serving = Serving {
            config: Arc::new(config.clone()),
            api,
            routes,
            link: kept.handles.as_ref().map(Attachment::link),
        };
        port.serve(serving, Box::pin(stop)).await;

        if let Some(handles) = &kept.handles {
            handles.suspend();
        }

        if matches!(cause, StopCause::Stop) {
            let tuning = &config.raft.tuning;
            Box::pin(snapshot_before_stop(
                &instance,
                &builds.ledger,
                loading.as_deref(),
                tuning,
            ))
            .await;
        }
        builds.save().await;
        members.save().await;
        if let Some(exchange) = exchange {
            exchange.close().await;
        }
        instance.stop(cause, config).await
    }

    pub(super) fn read(&self, path: &Path) -> Result<ConfigFile, Failure> {
        let parts = self.parts;
        let take_app = self.application.take_app;
        let members = if self.application.is_host() {
            Members::Hosts
        } else {
            parts.members
        };
        parts.check(members)?;

        if let Some(text) = &parts.dev_config {
            let source = Source::for_dev(text.clone(), parts.name)?;
            let config = ServiceConfig::of(&source, members, take_app).map_err(|error| {
                Failure::new(format!(
                    "{error}\n`dev` reads no file: set each key of [app] as a variable {}KEY",
                    app_prefix(parts.name)
                ))
            })?;
            return Ok(ConfigFile { config, source });
        }

        let text = parts.configuration.as_deref().unwrap_or(&read_text)(path)?;
        let source = if parts.is_under_test {
            // Environment variables may lead to the addresses, the data or the backups of a real cluster.
            Source::new(text)
        } else {
            Source::with_environment(text, parts.name)?
        };
        let config = ServiceConfig::of_file(path, &source, members, take_app)?;
        if members != Members::Hosts {
            let in_file = |error| Failure::new(format!("{}: {error}", path.display()));
            config.check_lone().map_err(in_file)?;
        }
        Ok(ConfigFile { config, source })
    }
}
