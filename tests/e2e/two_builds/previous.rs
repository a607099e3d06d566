//! Builds the programs of the previous release, whose commit is in `scripts/released`.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const COMMIT: &str = include_str!("../../../scripts/released").trim_ascii();
/// Names a directory with the programs, if they are built already.
const PREBUILT: &str = "RELEASED_PROGRAMS";
/// The programs, each with the folder of its crate, and its source there.
const PROGRAMS: [(&str, &str, &str); 4] = [
    ("kv", "examples", "src/bin/kv.rs"),
    ("raftctl", "raft-admin", "src/bin/raftctl/main.rs"),
    ("shards", "examples", "src/bin/shards/main.rs"),
    ("tenants", "examples", "src/bin/tenants/main.rs"),
];

/// A program of the previous release, built beside that of this build.
pub(super) fn program(name: &str) -> PathBuf {
    if let Some(directory) = std::env::var_os(PREBUILT) {
        return Path::new(&directory).join(name);
    }

    let temporary = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let sources = temporary.join(format!("release-{COMMIT}"));
    if !sources.exists() {
        let unpacked = tempfile::tempdir_in(temporary).unwrap();
        unpack(unpacked.path());
        rename(unpacked.path());
        // A different test may have been faster.
        let renamed = fs::rename(unpacked.path(), &sources);
        assert!(sources.exists(), "{renamed:?}");
    }

    let target = temporary.parent().unwrap();
    build(&format!("{name}-released"), &sources, target)
}

fn unpack(directory: &Path) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let git = |arguments: &[&str]| {
        let mut git = Command::new("git");
        git.current_dir(root).args(arguments);
        git
    };
    let is_there = git(&["cat-file", "-e", &format!("{COMMIT}^{{commit}}")]).status();
    assert!(
        is_there.unwrap().success(),
        "commit {COMMIT} of scripts/released is not in this clone: run `git fetch --unshallow`"
    );

    let mut archive = git(&["archive", "--format=tar", COMMIT])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut tar = Command::new("tar");
    tar.arg("-x").arg("-C").arg(directory);
    let tar = tar.stdin(archive.stdout.take().unwrap()).status().unwrap();
    assert!(tar.success() && archive.wait().unwrap().success());
}

/// Keeps the release's programs from replacing those of this build. Its crates have a different version, which nodes announce.
fn rename(sources: &Path) {
    for (name, folder, path) in PROGRAMS {
        let manifest = sources.join(folder).join("Cargo.toml");
        let mut manifest = File::options().append(true).open(manifest).unwrap();
        let target = format!("[[bin]]\nname = '{name}-released'\npath = '{path}'");
        writeln!(manifest, "\n{target}").unwrap();
    }
}

/// Builds in the same directory and with the same features, because the dependencies are compiled there
/// already.
fn build(program: &str, sources: &Path, target: &Path) -> PathBuf {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(sources).arg("build");
    cargo.args(["--bin", program, "--target-dir"]).arg(target);
    if cfg!(feature = "rocksdb") {
        cargo.args(["--workspace", "--all-features"]);
    } else {
        cargo.args(["--package", "raft-examples", "--package", "raft-admin"]);
        cargo.args(cfg!(feature = "redb").then_some("--features=raft-examples/redb"));
        cargo.args(cfg!(feature = "quic").then_some("--features=raft-examples/quic"));
        cargo.args(cfg!(feature = "grpc").then_some("--features=raft-examples/grpc"));
        cargo.args(
            program
                .starts_with("tenants")
                .then_some("--features=raft-examples/sqlite"),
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
