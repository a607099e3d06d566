//! `raftctl`: operates the nodes of any service that is built on raft-core.

#[cfg(test)]
#[cfg(feature = "certs")]
mod manual;
#[cfg(test)]
#[cfg(feature = "certs")]
mod reference;

fn main() -> std::process::ExitCode {
    raft_admin::Raftctl::main("raftctl")
}
