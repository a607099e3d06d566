//! Tenants that are new or rarely used. Each schema gets a cluster of its own.

use raft_admin::failure::Failure;
use raft_admin::terminal::complain;
use tokio::time::Instant;

use super::clients::Clients;
use super::hosts::{Hosts, Plan};
use super::server::Costs;
use super::{Facts, TenantsOptions};
use crate::report::Report;

/// The long schema makes each tenant expensive.
const TENANTS_WITH_LONG_SCHEMA_MAX: u32 = 100;
/// A host lists this many groups at once.
const LISTED_MAX: u32 = 1_000;

impl TenantsOptions {
    /// `suffix` tells the figures of different programs apart.
    pub(super) async fn measure_quiet(
        &self,
        plan: Plan,
        suffix: &str,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let mut schemas = vec![(1, self.active())];
        if self.migrations > 1 {
            let tenants = self.active().min(TENANTS_WITH_LONG_SCHEMA_MAX);
            schemas.push((self.migrations, tenants));
        }

        for (migrations, tenants) in schemas {
            let mut facts = Facts {
                report,
                about: format!("{tenants} quiet tenants at migration {migrations}{suffix}"),
            };
            complain(format_args!("{} ...", facts.about));

            let hosts = Hosts::start(Plan {
                extra_migrations: migrations - 1,
                ..plan.clone()
            })
            .await?;
            let measured = Box::pin(self.use_rarely(&hosts, tenants, &mut facts)).await;
            hosts.finish(measured)?;
        }
        Ok(())
    }

    async fn use_rarely(
        &self,
        hosts: &Hosts,
        tenants: u32,
        facts: &mut Facts<'_>,
    ) -> Result<(), Failure> {
        let clients = Clients::new(&hosts.servers, self.clients, tenants);
        let rate = |began: Instant| f64::from(tenants) / began.elapsed().as_secs_f64();
        let cpu_since = |before: Costs| -> Result<f64, Failure> {
            let cpu = Costs::of(&hosts.servers)?.cpu.saturating_sub(before.cpu);
            Ok(cpu.as_secs_f64() * 1e3 / f64::from(tenants))
        };

        let empty = Costs::of(&hosts.servers)?;
        let began = Instant::now();
        clients.create_unused().await?;
        facts.add("tenants created", "a second", rate(began));

        let began = Instant::now();
        clients.pay_once_each().await?;
        facts.add("first payments to new tenants", "a second", rate(began));
        facts.add("CPU time of a new tenant", "ms", cpu_since(empty)?);

        let entries = hosts.committed_entries().await? as f64;
        let listed = f64::from(tenants.min(LISTED_MAX));
        facts.add("log of a new tenant", "entries", entries / listed);

        hosts.await_idle(self.idle_after.0).await?;
        let idle = Costs::of(&hosts.servers)?;
        let began = Instant::now();
        clients.pay_once_each().await?;
        facts.add("payments to idle tenants", "a second", rate(began));

        hosts.await_idle(self.idle_after.0).await?;
        facts.add(
            "CPU time of such a payment, until idle again",
            "ms",
            cpu_since(idle)?,
        );
        clients.check_all().await
    }
}
