//! Builds the programs of the releases in `scripts/released`.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Names a directory with programs that are built already, such as `d76ded8/kv`.
const PREBUILT: &str = "RELEASED_PROGRAMS";
/// Has the short hash of the only release to upgrade from.
const ONLY: &str = "FROM_RELEASE";
/// The programs, with their sources in the crate `raft-examples`. A release has at most one source of each.
const PROGRAMS: [(&str, &str); 5] = [
    ("kv", "src/bin/kv.rs"),
    ("locks", "src/bin/locks.rs"),
    ("locks", "src/bin/locks/main.rs"),
    ("shards", "src/bin/shards/main.rs"),
    ("tenants", "src/bin/tenants/main.rs"),
];

/// A release from which a rolling upgrade must work.
pub(super) struct Release {
    commit: &'static str,
}

impl Release {
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let commits = include_str!("../../../scripts/released").lines();
        let only = std::env::var(ONLY).unwrap_or_default();
        let chosen: Vec<_> = commits.filter(|it| it.starts_with(&only)).collect();
        assert!(!chosen.is_empty(), "{ONLY} is not in scripts/released");

        chosen.into_iter().map(|commit| Self { commit })
    }

    #[cfg(feature = "wal")]
    pub(super) fn with_hosts() -> impl Iterator<Item = Self> {
        Self::all().filter(|release| release.name() != "ffeac9a")
    }

    #[cfg(all(feature = "sqlite", feature = "wal", feature = "tcp"))]
    pub(super) fn with_tenants() -> impl Iterator<Item = Self> {
        Self::with_hosts().filter(|release| release.name() != "d76ded8")
    }

    #[cfg(all(feature = "wal", feature = "grpc"))]
    pub(super) fn with_grpc() -> impl Iterator<Item = Self> {
        let earlier = ["ffeac9a", "d76ded8", "ac5156f", "0635bc6", "66fb2c3"];
        Self::all().filter(move |release| !earlier.contains(&release.name()))
    }

    /// A program of this release, built beside that of this build.
    pub(super) fn program(&self, program: &str) -> PathBuf {
        println!("{program} of release {}", self.name());
        if let Some(directory) = std::env::var_os(PREBUILT) {
            return Path::new(&directory).join(self.name()).join(program);
        }
        let temporary = Path::new(env!("CARGO_TARGET_TMPDIR"));
        let sources = temporary.join(format!("release-{}", self.commit));
        if !sources.exists() {
            let unpacked = tempfile::tempdir_in(temporary).unwrap();
            self.unpack(unpacked.path());
            self.rename(unpacked.path());
            // A different test may have been faster.
            let renamed = fs::rename(unpacked.path(), &sources);
            assert!(sources.exists(), "{renamed:?}");
        }
        let program = format!("{program}-{}", self.name());
        build(&program, &sources, temporary.parent().unwrap())
    }

    fn name(&self) -> &str {
        self.commit.get(..7).unwrap()
    }

    fn unpack(&self, directory: &Path) {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        let commit = self.commit;
        let git = |arguments: &[&str]| {
            let mut git = Command::new("git");
            git.current_dir(root).args(arguments);
            git
        };
        let is_there = git(&["cat-file", "-e", &format!("{commit}^{{commit}}")]).status();
        assert!(
            is_there.unwrap().success(),
            "commit {commit} of scripts/released is not in this clone: run `git fetch --unshallow`"
        );
        let mut archive = git(&["archive", "--format=tar", commit])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut tar = Command::new("tar");
        tar.arg("-x").arg("-C").arg(directory);
        let tar = tar.stdin(archive.stdout.take().unwrap()).status().unwrap();
        assert!(tar.success() && archive.wait().unwrap().success());
    }

    /// Keeps the release's programs and crates from replacing those of this build, or of a different release.
    fn rename(&self, sources: &Path) {
        let examples = sources.join("examples");
        let manifest = File::options()
            .append(true)
            .open(examples.join("Cargo.toml"));
        let mut manifest = manifest.unwrap();
        for (program, path) in PROGRAMS {
            if examples.join(path).exists() {
                let name = format!("{program}-{}", self.name());
                writeln!(manifest, "\n[[bin]]\nname = '{name}'\npath = '{path}'").unwrap();
            }
        }
        let manifest = sources.join("Cargo.toml");
        let text = fs::read_to_string(&manifest).unwrap();
        let mut lines = text.lines();
        let version = lines.find_map(|line| line.strip_prefix("version = "));
        let version = version.expect("the workspace has a version");
        let own_version = format!("\"0.0.0-r{}\"", self.commit);
        let pinned = version.replacen('"', "\"=", 1);
        let text = text.replace(&pinned, version);
        fs::write(manifest, text.replace(version, &own_version)).unwrap();
    }
}

/// Builds in the same directory and with the same features, because the dependencies are compiled there
/// already.
fn build(program: &str, sources: &Path, target: &Path) -> PathBuf {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    // The lock file still has the version of the release.
    cargo.current_dir(sources).arg("build");
    cargo.args(["--bin", program, "--target-dir"]).arg(target);
    if cfg!(feature = "rocksdb") {
        cargo.args(["--workspace", "--all-features"]);
    } else {
        cargo.args(["--package", "raft-examples"]);
        cargo.args(cfg!(feature = "redb").then_some("--features=redb"));
        cargo.args(cfg!(feature = "quic").then_some("--features=quic"));
        let has_grpc = sources.join("raft-transport-grpc").exists();
        cargo.args((cfg!(feature = "grpc") && has_grpc).then_some("--features=grpc"));
        cargo.args(
            program
                .starts_with("tenants")
                .then_some("--features=sqlite"),
        );
    }
    let profile = match cfg!(debug_assertions) {
        true => "debug",
        false => {
            cargo.arg("--release");
            "release"
        }
    };
    assert!(
        cargo.status().unwrap().success(),
        "{program} does not build"
    );
    target.join(profile).join(program)
}
