//! The operations of a year. Each month has a release, one further operation, and requests to some
//! tenants.

use super::host::Host;
use super::model::Model;
use super::release::{Declaration, RISKY_EDITS, Release, SAFE_EDITS, Script, file_with};
use crate::log::{HALTED, Log, UNAVAILABLE};
use crate::oracle::generator::Generator;

pub(super) struct Team {
    generator: Generator,
    is_hosted: bool,
    /// Whether it makes only safe edits.
    is_careful: bool,
    /// Oldest first.
    releases: Vec<Release>,
    /// The host that the next step uses.
    host: Host,
    peer: Host,
    /// The last one of the numbers that make values, scripts and revisions unique.
    serial: i64,
    /// Printed after a failure.
    pub(super) steps: Vec<String>,
}

struct Tenant {
    group: u64,
    log: Log,
    model: Model,
    backup: Option<Backup>,
}

struct Backup {
    bytes: Vec<u8>,
    model: Model,
}

impl Team {
    pub(super) fn new(seed: u64) -> Self {
        let is_hosted = seed.is_multiple_of(2);
        Self {
            generator: Generator::new(seed),
            is_hosted,
            is_careful: seed.is_multiple_of(3),
            releases: vec![Release::first()],
            host: Host::on_empty_disk(Release::first(), is_hosted),
            peer: Host::on_empty_disk(Release::first(), is_hosted),
            serial: 0,
            steps: Vec::new(),
        }
    }

    pub(super) fn run_year(&mut self) {
        let groups = if self.is_hosted { 1..=2 } else { 1..=1 };
        let mut tenants: Vec<_> = groups.map(Tenant::new).collect();

        for _ in 0..12 {
            self.release();

            let position = self.generator.below(tenants.len());
            self.operate(tenants.get_mut(position).unwrap());

            // The others stay idle.
            let position = self.generator.below(tenants.len() + 1);
            if let Some(tenant) = tenants.get_mut(position) {
                self.choose_host();
                self.request(tenant);
            }
        }

        for tenant in &mut tenants {
            self.request(tenant);

            catch_up(&mut self.peer, tenant, self.is_careful);
            let replica = self.peer.replica(tenant.group);
            tenant.model.check(replica);
            assert_eq!(replica.digest(), self.host.replica(tenant.group).digest());
        }
    }

    fn release(&mut self) {
        let mut release = self.releases.last().unwrap().clone();
        for _ in 0..=self.generator.below(2) {
            let is_risky = !self.is_careful && self.generator.below(2) == 0;
            let edits = if is_risky { RISKY_EDITS } else { SAFE_EDITS };
            let edit = draw(&mut self.generator, edits);

            self.steps.push(format!("{edit:?}"));
            release.edit(edit, self.next_serial(), &mut self.generator);
        }

        self.choose_host();
        self.host.restart(release.clone());
        let stops_halfway = self.generator.below(3) == 0;
        if !stops_halfway {
            self.peer.restart(release.clone());
        }
        self.releases.push(release);
    }

    fn operate(&mut self, tenant: &mut Tenant) {
        self.choose_host();
        let earlier = draw(&mut self.generator, &self.releases);

        match self.generator.below(10) {
            0 => {
                self.host.restart(earlier);
                self.note(tenant, "rollback");
            }
            1 => {
                self.host = Host::on_empty_disk(earlier, self.is_hosted);
                self.note(tenant, "old image on an empty disk");
            }
            2 if tenant.log.len() > 0 => self.move_here(tenant),
            3 | 4 if tenant.log.len() > 0 => self.back_up_or_restore(tenant),
            5 => self.import_by_list(tenant),
            6 => self.import_by_baseline(tenant),
            _ => {} // A quiet month.
        }
    }

    fn move_here(&mut self, tenant: &Tenant) {
        self.note(tenant, "move");
        catch_up(&mut self.peer, tenant, self.is_careful);
        let snapshot = tenant.log.snapshot(self.peer.replica(tenant.group));

        self.host.delete(tenant.group);
        tenant
            .log
            .install(self.host.replica(tenant.group), &snapshot);
    }

    fn back_up_or_restore(&mut self, tenant: &mut Tenant) {
        if let Some(backup) = tenant.backup.take() {
            self.note(tenant, "restore");
            let replica = self.host.replica(tenant.group);
            tenant.log.restore(replica, backup.bytes).unwrap();
            tenant.model = backup.model;
        } else {
            self.note(tenant, "backup");
            catch_up(&mut self.host, tenant, self.is_careful);
            tenant.backup = Some(Backup {
                bytes: tenant.log.snapshot(self.host.replica(tenant.group)),
                model: tenant.model.clone(),
            });
        }
    }

    /// The file is of any release, and its tool may have left gaps.
    fn import_by_list(&mut self, tenant: &mut Tenant) {
        let origin = draw(&mut self.generator, &self.releases);
        let mut scripts = origin.scripts.clone();
        scripts.retain(|script| script.id == 0 || self.generator.below(4) > 0);

        let known = names(&self.host.release.scripts);
        if names(&scripts).iter().any(|name| !known.contains(name)) {
            let reason = self.import(tenant, &scripts, true).unwrap_err();
            assert!(
                reason.contains("a program that has that script"),
                "{reason}"
            );
            self.host.restart(origin);
        }
        self.import(tenant, &scripts, true).unwrap();
    }

    /// The team corrects a wrong baseline after the rejection, or beforehand if no schema would
    /// show the mistake.
    fn import_by_baseline(&mut self, tenant: &mut Tenant) {
        let mut release = self.host.release.clone();
        let last = draw(&mut self.generator, &release.scripts).number;
        let mut scripts = release.scripts.clone();
        scripts.retain(|script| script.number <= last);

        let shows_mistake = |script: &Script| {
            script.changes_columns()
                && (script.number <= last) != (script.number <= release.baseline)
        };
        if release.scripts.iter().any(shows_mistake) {
            let reason = self.import(tenant, &scripts, false).unwrap_err();
            assert!(reason.contains("Migrations::baseline"), "{reason}");
        }

        release.baseline = last;
        self.host.restart(release);
        self.import(tenant, &scripts, false).unwrap();
    }

    fn import(
        &mut self,
        tenant: &mut Tenant,
        scripts: &[Script],
        is_of_prisma: bool,
    ) -> Result<(), String> {
        self.note(
            tenant,
            &format!("import of {:?}, listed: {is_of_prisma}", names(scripts)),
        );
        let value = self.next_serial();
        let file = file_with(scripts, value, is_of_prisma);

        tenant.log.import(self.host.replica(tenant.group), file)?;
        tenant.model = Model::imported(&self.host.release, scripts, value);
        Ok(())
    }

    /// Writes a value. After a rejection, the team rolls back, and then releases what the messages
    /// advise.
    fn request(&mut self, tenant: &mut Tenant) {
        let Err(mut reason) = self.write(tenant) else {
            return;
        };
        assert!(!self.is_careful, "{reason}");

        let mut release = self.host.release.clone();
        self.host.restart(tenant.model.former.clone().unwrap());
        self.write(tenant).expect("the former program serves");

        let mut followed = Vec::new();
        loop {
            let id = rejected_script(&reason, &release).id;
            let advice = (id, numbers_to_declare(&reason).is_some());
            assert!(
                !followed.contains(&advice),
                "the advice has failed: {reason}"
            );
            followed.push(advice);
            self.follow_advice(&reason, &tenant.model, &mut release);

            self.host.restart(release.clone());
            match self.write(tenant) {
                Ok(()) => break,
                Err(next) => reason = next,
            }
        }
        self.releases.push(release);
    }

    fn follow_advice(&mut self, reason: &str, model: &Model, release: &mut Release) {
        let mut script = rejected_script(reason, release);
        let applied = model.applied_version(script);

        if let Some((from, to)) = numbers_to_declare(reason) {
            release.declarations.push(Declaration {
                from,
                to,
                is_reapplied: applied.is_none(),
            });
        } else if let Some(applied) = applied {
            assert!(reason.contains("restore its former"), "{reason}");
            script.revision = applied.revision;
            release.put(script);
        } else {
            assert!(reason.contains("give it a new number"), "{reason}");
            release.renumber(script, self.next_serial());
        }
    }

    fn write(&mut self, tenant: &mut Tenant) -> Result<(), String> {
        self.note(tenant, "write");
        let value = self.next_serial();

        catch_up(&mut self.host, tenant, self.is_careful);
        let replica = self.host.replica(tenant.group);
        match tenant.log.propose(replica, &value.to_string()) {
            Ok(()) => {}
            // The command is committed, so the client gets its response at a retry.
            Err(reason) if reason.starts_with(HALTED) => {
                self.host.restart(self.host.release.clone());
                catch_up(&mut self.host, tenant, self.is_careful);
            }
            Err(reason) => {
                let script = rejected_script(&reason, &self.host.release);
                let may_reject = tenant.model.may_reject(script, &self.host.release);
                assert!(may_reject, "{reason}");
                return Err(reason);
            }
        }

        tenant.model.acknowledge(&self.host.release, value);
        tenant.model.check(self.host.replica(tenant.group));
        Ok(())
    }

    fn choose_host(&mut self) {
        if self.generator.below(2) == 0 {
            std::mem::swap(&mut self.host, &mut self.peer);
        }
    }

    fn next_serial(&mut self) -> i64 {
        self.serial += 1;
        self.serial
    }

    fn note(&mut self, tenant: &Tenant, step: &str) {
        let Release {
            scripts, baseline, ..
        } = &self.host.release;
        self.steps.push(format!(
            "group {}: {step}, with {:?} and baseline {baseline}",
            tenant.group,
            names(scripts)
        ));
    }
}

impl Tenant {
    fn new(group: u64) -> Self {
        Self {
            group,
            log: Log::new(),
            model: Model::default(),
            backup: None,
        }
    }
}

/// If the member waits, the team runs a program there whose SQL fits, until it has the whole log.
fn catch_up(host: &mut Host, tenant: &Tenant, is_careful: bool) {
    let Err(reason) = tenant.log.catch_up(host.replica(tenant.group)) else {
        return;
    };
    assert!(!is_careful, "{reason}");
    assert!(reason.contains("a program whose SQL fits"), "{reason}");

    let own = host.release.clone();
    let mut fitting = own.clone();
    fitting.has_plain_sql = true;

    host.restart(fitting);
    tenant.log.catch_up(host.replica(tenant.group)).unwrap();
    host.restart(own);
}

fn rejected_script(reason: &str, release: &Release) -> Script {
    let is_named = |script: &Script| {
        reason.starts_with(&format!("{UNAVAILABLE}migration {}.sql", script.name()))
    };
    release
        .scripts
        .iter()
        .copied()
        .find(is_named)
        .expect(reason)
}

/// The arguments of the calls that a rejection offers.
fn numbers_to_declare(reason: &str) -> Option<(i64, i64)> {
    let (_, arguments) = reason.split_once("`.renumbered(")?;
    let (from, to) = arguments.strip_suffix(")`")?.split_once(", ")?;
    Some((from.parse().unwrap(), to.parse().unwrap()))
}

fn names(scripts: &[Script]) -> Vec<String> {
    scripts.iter().map(Script::name).collect()
}

fn draw<T: Clone>(generator: &mut Generator, choices: &[T]) -> T {
    choices.get(generator.below(choices.len())).unwrap().clone()
}
