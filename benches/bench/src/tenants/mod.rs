//! Active and idle tenants of the program `tenants` on three hosts, beside one process with plain SQLite.

mod clients;
mod hosts;
mod plain;
mod quiet;
mod server;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Parser as _, value_parser};
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::complain;
use raft_core::units::HumanDuration;
use tokio::time::{Instant, sleep};

use self::clients::Clients;
use self::hosts::{HOSTS, Hosts, Plan};
use self::server::{Costs, Server};
use crate::options::BenchOptions;
use crate::report::Report;
use crate::setting::Setting;

/// Measures `tenants` on three hosts beside plain SQLite. Each tenant is written, read, verified and backed up, and must
/// survive a kill of all hosts.
#[derive(Clone, Debug, Args)]
pub struct TenantsOptions {
    /// The number of tenants. Each has a database on every host.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=100_000))]
    tenants: u32,
    /// How many of them get payments while the throughput is measured. As many further ones are used rarely.
    #[arg(long, default_value_t = 1_000, value_parser = value_parser!(u32).range(1..))]
    active: u32,
    /// The migrations of the long schema, which up to 100 further tenants get.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u16).range(1..=1_000))]
    migrations: u16,
    /// Measure only the tenants that are new or rarely used.
    #[arg(long)]
    only_quiet: bool,
    /// The limit of open files of each host.
    #[arg(long, default_value_t = 1_024)]
    open_files: u32,
    /// The number of closed-loop clients. They are spread over the hosts.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u16).range(1..=512))]
    clients: u16,
    /// The program `tenants`. Default: the one beside this program, where `raftctl` must be too.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Also measure this program `tenants`, such as that of a release, and compare the restarts.
    #[arg(long, value_name = "PROGRAM")]
    against: Option<PathBuf>,
    /// The tenants count as idle once their databases are closed, or none was closed for this long.
    #[arg(long, default_value = "45s")]
    idle_after: HumanDuration,
    /// The election timeout of the hosts.
    #[arg(long, default_value = "2s")]
    election_timeout: HumanDuration,
    /// The seconds to measure payments, after a warm-up as long. 0 is a smoke test.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(0..=600))]
    seconds: u64,
    /// Print JSON, for programs.
    #[arg(long)]
    json: bool,
    /// Serve plain SQLite on this port from the current directory, for the benchmark that has started this process.
    #[arg(long, hide = true)]
    plain_port: Option<u16>,
}

/// Adds the figures of one program to the report as they come, so that a later failure does not lose them.
struct Facts<'a> {
    report: &'a mut Report,
    about: String,
}

impl TenantsOptions {
    /// The options that the report shows.
    pub(super) fn general(&self) -> BenchOptions {
        BenchOptions {
            seconds: self.seconds,
            runs: 1,
            json: self.json,
            ..BenchOptions::parse_from(["bench"])
        }
    }

    /// `None` unless this process is the server with plain SQLite.
    pub(super) fn serve_plain(&self) -> Option<Result<(), Failure>> {
        self.plain_port.map(plain::serve)
    }

    pub(super) async fn measure(&self, report: &mut Report) -> Result<(), Failure> {
        if !cfg!(target_os = "linux") {
            return Err(Failure::new(
                "cannot read the costs of other processes on this system: run this benchmark on Linux",
            ));
        }

        let bench = std::env::current_exe().or_fail(|| "cannot find this program".into())?;
        let plan_for = |program: PathBuf| -> Result<Plan, Failure> {
            Ok(Plan {
                program: existing(&program)?,
                raftctl: existing(&bench.with_file_name("raftctl"))?,
                open_files: self.open_files,
                election_timeout: self.election_timeout.0,
                extra_migrations: 0,
            })
        };
        let own = plan_for(
            self.program
                .clone()
                .unwrap_or_else(|| bench.with_file_name("tenants")),
        )?;
        let other = self.against.clone().map(plan_for).transpose()?;

        if !self.only_quiet {
            Box::pin(self.measure_active(&bench, own.clone(), other.clone(), report)).await?;
        }
        if let Some(plan) = other {
            Box::pin(self.measure_quiet(plan, ", --against", report)).await?;
        }
        Box::pin(self.measure_quiet(own, "", report)).await
    }

    async fn measure_active(
        &self,
        bench: &Path,
        own: Plan,
        other: Option<Plan>,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let mut facts = Facts {
            report,
            about: "plain SQLite".into(),
        };
        let plain_rate = self.measure_plain(bench, &mut facts).await?;

        let mut other_restart = None;
        if let Some(plan) = other {
            facts.about = format!("{} tenants, --against", self.tenants);
            other_restart = Some(self.measure_hosts(plan, plain_rate, &mut facts).await?);
        }

        facts.about = format!("{} tenants", self.tenants);
        let restart = self.measure_hosts(own, plain_rate, &mut facts).await?;
        if let Some(other) = other_restart {
            facts.add(
                "restart against the other program",
                "times",
                restart.div_duration_f64(other),
            );
        }
        Ok(())
    }

    /// Returns the payments per second.
    async fn measure_plain(&self, bench: &Path, facts: &mut Facts<'_>) -> Result<f64, Failure> {
        complain(format_args!("{} ...", facts.about));
        let directory = tempfile::tempdir().or_fail(|| "no temporary directory".into())?;
        let servers = [plain::start(bench, directory.path()).await?];
        let clients = Clients::new(&servers, self.clients, self.active());

        let empty = Costs::of(&servers)?;
        clients.create_all().await?;
        let grown = Costs::of(&servers)?
            .memory_kib
            .saturating_sub(empty.memory_kib);
        facts.add(
            "memory of an open database",
            "KiB",
            grown as f64 / f64::from(self.active()),
        );

        let rate = self.measure_payments(&servers, &clients, facts).await?;
        clients.check_all().await?;
        Ok(rate)
    }

    /// Returns the CPU time of a restart.
    async fn measure_hosts(
        &self,
        plan: Plan,
        plain_rate: f64,
        facts: &mut Facts<'_>,
    ) -> Result<Duration, Failure> {
        complain(format_args!("{} ...", facts.about));
        let mut hosts = Hosts::start(plan).await?;
        let measured = Box::pin(self.exercise(&mut hosts, plain_rate, facts)).await;
        hosts.finish(measured)
    }

    async fn exercise(
        &self,
        hosts: &mut Hosts,
        plain_rate: f64,
        facts: &mut Facts<'_>,
    ) -> Result<Duration, Failure> {
        let clients = Clients::new(&hosts.servers, self.clients, self.tenants);
        let empty = Costs::of(&hosts.servers)?;

        facts.add(
            "tenants created and written",
            "a second",
            self.rate(clients.create_all()).await?,
        );
        facts.add(
            "tenants read",
            "a second",
            self.rate(clients.check_all()).await?,
        );
        self.measure_idle(hosts, empty, facts).await?;

        complain(format_args!("restarting a host ..."));
        let restart = hosts.restart_one().await?;
        facts.add(
            "CPU time of a host's restart",
            "ms",
            restart.as_secs_f64() * 1e3,
        );

        let rate = self
            .measure_payments(&hosts.servers, &clients, facts)
            .await?;
        facts.add("payments against plain SQLite", "times", rate / plain_rate);

        complain(format_args!("verifying and backing up ..."));
        hosts.await_health()?;
        let verify = async { hosts.raftctl(&["verify"]) };
        facts.add("tenants verified", "a second", self.rate(verify).await?);
        let back_up = async { hosts.raftctl(&["backup", "backup"]) };
        facts.add("tenants backed up", "a second", self.rate(back_up).await?);

        complain(format_args!("killing all hosts during payments ..."));
        tokio::select! {
            paid = clients.pay_for(self.active(), Duration::MAX) => paid.map(drop)?,
            () = sleep(self.general().time() / 4) => {}
        }
        let began = Instant::now();
        hosts.kill_and_start_all().await?;
        facts.add(
            "time until healthy after a kill",
            "s",
            began.elapsed().as_secs_f64(),
        );

        clients.check_all().await?;
        facts.add("intact after the kill", "tenants", f64::from(self.tenants));
        facts.add(
            "repeated after an error",
            "requests",
            clients.retries() as f64,
        );
        Ok(restart)
    }

    async fn measure_idle(
        &self,
        hosts: &Hosts,
        empty: Costs,
        facts: &mut Facts<'_>,
    ) -> Result<(), Failure> {
        hosts.await_idle(self.idle_after.0).await?;

        let idle = Costs::of(&hosts.servers)?;
        let grown = idle.memory_kib.saturating_sub(empty.memory_kib);
        let replicas = f64::from(self.tenants) * f64::from(HOSTS);
        facts.add("memory of an idle replica", "KiB", grown as f64 / replicas);
        facts.add(
            "open files of an idle host",
            "files",
            idle.open_files as f64 / f64::from(HOSTS),
        );
        facts.add("idle with a WAL", "replicas", hosts.wals()? as f64);
        Ok(())
    }

    /// Returns the payments per second.
    async fn measure_payments(
        &self,
        servers: &[Server],
        clients: &Clients,
        facts: &mut Facts<'_>,
    ) -> Result<f64, Failure> {
        complain(format_args!("paying to {} tenants ...", self.active()));
        let time = self.general().time();
        clients.pay_for(self.active(), time).await?;

        let before = Costs::of(servers)?;
        let began = Instant::now();
        let payments = clients.pay_for(self.active(), time).await? as f64;
        let rate = payments / began.elapsed().as_secs_f64();
        let cpu = Costs::of(servers)?.cpu.saturating_sub(before.cpu);

        facts.add("payments to the active tenants", "a second", rate);
        facts.add(
            "CPU time of a payment",
            "µs",
            cpu.as_secs_f64() * 1e6 / payments,
        );
        Ok(rate)
    }

    /// The tenants per second of a pass over all of them.
    async fn rate(&self, pass: impl Future<Output = Result<(), Failure>>) -> Result<f64, Failure> {
        let began = Instant::now();
        pass.await?;
        Ok(f64::from(self.tenants) / began.elapsed().as_secs_f64())
    }

    fn active(&self) -> u32 {
        self.active.min(self.tenants)
    }
}

impl Facts<'_> {
    fn add(&mut self, what: &'static str, unit: &'static str, value: f64) {
        complain(format_args!("{what}: {value:.2} {unit}"));
        self.report
            .add_fact(&self.about, Setting::Wal, (what, unit), [value]);
    }
}

fn existing(program: &Path) -> Result<PathBuf, Failure> {
    program.canonicalize().or_fail(|| {
        format!(
            "cannot find {} (build it with `cargo build --release -p raft-admin -p raft-bench -p raft-examples --features sqlite`)",
            program.display()
        )
    })
}
