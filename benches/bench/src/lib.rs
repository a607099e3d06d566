//! Measures the throughput, latency and cost of raft-core clusters: the code of the `bench` program.

mod budget;
mod catch_up;
mod chart;
mod cluster;
mod compare;
mod delay;
mod failover;
mod figures;
mod floor;
mod groups;
mod html;
mod idle;
mod large_state;
mod load;
mod machine;
mod options;
mod overload;
mod pauses;
mod peers;
mod placement;
mod process;
mod reads;
mod records;
mod report;
mod restart;
mod restore;
mod rows;
mod service;
mod setting;
mod side_load;
mod sink;
mod snapshot;
mod survey;
#[cfg(feature = "sqlite")]
mod tenants;
mod thread;
mod usage;
mod writes;

pub use compare::CompareOptions;
pub use groups::GroupsOptions;
pub use large_state::KeyValues;
pub use options::{BenchOptions, Work};
pub use overload::OverloadOptions;
pub use placement::PlacementOptions;
pub use rows::WriteRows;
pub use service::ServiceOptions;
pub use setting::Setting;
pub use survey::SurveyOptions;
#[cfg(feature = "sqlite")]
pub use tenants::TenantsOptions;

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::ValueEnum as _;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::terminal::{complain, say};
use raft_core::typed::DurableError;
use tokio::time::Instant;

use self::budget::budget;
use self::catch_up::catch_up;
use self::failover::failover;
use self::figures::{Figure, noise};
use self::floor::measure_floor;
use self::idle::idle;
use self::large_state::large_state;
use self::pauses::pauses;
use self::peers::Peers;
use self::process::run_node;
use self::reads::reads;
use self::report::{FLOOR, OURS, Report, Subject};
use self::restart::restart;
use self::restore::restore;
use self::snapshot::snapshot;
use self::usage::Usage;
use self::writes::{measure_writes, rows_of, subjects};

/// Runs the benchmark, and prints its figures.
pub fn run(options: &BenchOptions) -> ExitCode {
    run_with_rows(options, &WriteRows::default())
}

/// As [`run`], with these variants of writes.
pub fn run_with_rows(options: &BenchOptions, rows: &WriteRows) -> ExitCode {
    exit_code(match &options.node {
        Some(place) => in_runtime(run_node(place)),
        None => measure_all(options, rows),
    })
}

/// Measures purging and catching up with `mib` MiB in the state machine that `open` opens in a directory, and prints
/// the figures. The temporary directory needs room for the state two and a half times.
pub fn run_large_state<M: KeyValues>(
    options: &BenchOptions,
    mib: u32,
    open: fn(&Path) -> Result<M, DurableError>,
) -> ExitCode {
    let mut report = Report::begin(options);
    let measured = in_runtime(large_state((mib.into(), open), options, &mut report));
    report.note("large state", measured);
    exit_code(publish(&report, options))
}

/// Measures the restore of a backup of 1 MB whose last log index is `index`, and prints the figures. A run fails after two
/// minutes.
pub fn run_restore(options: &BenchOptions, index: u64) -> ExitCode {
    let mut report = Report::begin(options);
    for setting in options.settings(Setting::is_durable) {
        let measured = in_runtime(restore(setting, index, options, &mut report));
        report.note("restore", measured);
    }
    exit_code(publish(&report, options))
}

/// Measures the longest write beside a snapshot and a verification of a `Replicated` state of `mib` MiB, and prints the
/// figures. This process holds the state four times.
pub fn run_pauses(options: &BenchOptions, mib: u32) -> ExitCode {
    let mut report = Report::begin(options);
    for setting in options.settings(Setting::is_durable) {
        let measured = in_runtime(pauses(setting, mib.into(), options, &mut report));
        report.note("pauses", measured);
    }
    exit_code(publish(&report, options))
}

/// Measures many groups, and prints the figures. Each run starts this program again, with the argument `groups` and
/// these options.
pub fn run_groups(options: &GroupsOptions) -> ExitCode {
    let general = options.general();
    let mut report = Report::begin(&general);
    let measured = in_runtime(options.serve_one_run()).and_then(|()| options.measure(&mut report));
    exit_code(measured.and_then(|()| publish(&report, &general)))
}

/// Measures a cluster that places its groups, and prints the figures.
pub fn run_placement(options: &PlacementOptions) -> ExitCode {
    let general = options.general();
    let mut report = Report::begin(&general);
    let measured = in_runtime(options.measure(&mut report));
    exit_code(measured.and_then(|()| publish(&report, &general)))
}

/// Measures the servers `kv` and `sqlite` beside etcd, and prints the figures.
pub fn run_service(options: &ServiceOptions) -> ExitCode {
    let general = options.general();
    let mut report = Report::begin(&general);
    let measured = in_runtime(options.measure(&mut report));
    exit_code(measured.and_then(|()| publish(&report, &general)))
}

/// Offers servers more writes than they can serve, and prints the figures. It starts this program again, with the
/// argument `overload`.
pub fn run_overload(options: &OverloadOptions) -> ExitCode {
    let served = options.serve();
    served.unwrap_or_else(|| exit_code(in_runtime(options.measure())))
}

/// Measures the program `tenants` beside plain SQLite, and prints the figures. It starts this program again, with the
/// argument `tenants`.
#[cfg(feature = "sqlite")]
pub fn run_tenants(options: &TenantsOptions) -> ExitCode {
    if let Some(served) = options.serve_plain() {
        return exit_code(served);
    }

    let general = options.general();
    let mut report = Report::begin(&general);
    let measured = in_runtime(options.measure(&mut report));
    report.note("tenants", measured);
    exit_code(publish(&report, &general))
}

/// Measures many kinds of work, each beside a reference, and prints the ratios.
pub fn run_survey(options: &SurveyOptions) -> ExitCode {
    exit_code(options.survey())
}

/// Runs this program and that of a different build in turn, and prints their figures side by side.
pub fn run_compare(options: &CompareOptions) -> ExitCode {
    exit_code(options.compare())
}

fn exit_code(done: Result<(), Failure>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            complain(format_args!("bench: {failure}"));
            ExitCode::FAILURE
        }
    }
}

fn measure_all(options: &BenchOptions, rows: &WriteRows) -> Result<(), Failure> {
    if usage::cpu().is_none() {
        return Err(Failure::new(
            "cannot measure CPU time on this system: run the benchmark on Linux or macOS",
        ));
    }
    let takes_delay = |work: &Work| matches!(work, Work::Writes | Work::Reads);
    if !rows.delay().is_zero() && (options.peers || !options.work.iter().all(takes_delay)) {
        return Err(Failure::new(
            "--delay-ms applies only to `writes` and `reads` of this library: leave out other work and --peers",
        ));
    }

    let mut subjects = subjects(options);
    subjects.retain(|_| options.includes(Work::Writes));
    let peers = Peers::build(if options.peers { &subjects } else { &[] })?;
    let mut report = Report::begin(options);
    for subject in &subjects {
        announce(format_args!("{subject}"));
        let mut runs = 0..options.runs;
        let measured =
            runs.try_for_each(|_| measure_in_turn(subject, &peers, options, rows, &mut report));
        report.note(&subject.to_string(), measured);
    }
    other_work(options, rows.delay(), &mut report);
    publish(&report, options)
}

/// Prints the report, and writes its page. Fails if a measurement has failed.
fn publish(report: &Report, options: &BenchOptions) -> Result<(), Failure> {
    let text = match options.json {
        true => report.json()?,
        false => report.to_string(),
    };
    say(format_args!("{text}"));
    if let Some(path) = &options.html {
        std::fs::write(path, html::page(report)).or_fail(|| path.display().to_string())?;
    }
    match report.failures.len() {
        0 => Ok(()),
        failed => Err(Failure::new(format!("{failed} measurements failed"))),
    }
}

/// Makes one run of every row and library, so that a noisy minute meets all of them.
fn measure_in_turn(
    subject: &Subject,
    peers: &Peers,
    options: &BenchOptions,
    rows: &WriteRows,
    report: &mut Report,
) -> Result<(), Failure> {
    for row in rows_of(subject, options, rows) {
        let subject = &Subject {
            kind: rows.kind(row),
            ..subject.clone()
        };
        let measured = in_runtime(measure_writes(subject, row, options, rows))?;
        report.add(subject, OURS, measured);
        // The baseline has no delay.
        if !rows.delay().is_zero() {
            continue;
        }
        if row.is_compared() && subject.setting.is_durable() && !subject.processes {
            let measured = in_runtime(measure_floor(subject, options.time()))?;
            report.add(subject, FLOOR, measured);
        }
        for (peer, measured) in peers.measure(subject, row, options.time()) {
            let added = measured.map(|measured| report.add(subject, peer, measured));
            report.note(&subject.to_string(), added);
        }
    }
    Ok(())
}

/// Everything but writes.
fn other_work(options: &BenchOptions, delay: Duration, report: &mut Report) {
    for &work in Work::value_variants() {
        let name = work.to_possible_value().map(|it| it.get_name().to_owned());
        let name = name.unwrap_or_default();
        for setting in options.settings_for(work) {
            announce(format_args!("{name}; {}", setting.title()));
            let (begun, usage) = (Instant::now(), Usage::now());
            let done = in_runtime(measure_work(work, setting, delay, options, report));
            report.note(&name, done);
            // Reads have a column for the noise, and a failover has a node in a process of its own.
            if Figure::Others.is_available() && !matches!(work, Work::Reads | Work::Failover) {
                let cores = noise(Usage::now().since(usage), begun.elapsed());
                report.add_fact(&name, setting, ("noise", "cores"), [cores]);
            }
        }
    }
}

async fn measure_work(
    work: Work,
    setting: Setting,
    delay: Duration,
    options: &BenchOptions,
    report: &mut Report,
) -> Result<(), Failure> {
    match work {
        Work::Budget => budget(setting, options, report).await,
        Work::Reads => reads(setting, delay, options, report).await,
        Work::Failover => failover(setting, options, report).await,
        Work::Idle => idle(setting, options, report).await,
        Work::Restart => restart(setting, options, report).await,
        Work::CatchUp => catch_up(setting, options, report).await,
        Work::Snapshot => snapshot(setting, options, report).await,
        Work::Writes | Work::All => Ok(()),
    }
}

/// Runs a measurement in a runtime of its own, so that no task of the last one is left.
fn in_runtime<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    runtime.or_fail(|| "cannot start".into())?.block_on(work)
}

/// Shows the progress on the standard error, so that the standard output is only JSON with `--json`.
fn announce(work: std::fmt::Arguments<'_>) {
    complain(format_args!("{work} ..."));
}
