//! Sets the TCP options of every connection: no Nagle delay, and timeouts that detect a vanished
//! machine.

use std::io;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use crate::config::TransportConfig;
use crate::dns::Resolver;
use crate::streams::retry::hedged;

/// The options of every connection.
#[derive(Clone, Copy, Debug)]
pub struct SocketOptions {
    keepalive: Duration,
    #[cfg_attr(
        not(target_os = "linux"),
        expect(dead_code, reason = "only Linux has TCP_USER_TIMEOUT")
    )]
    write_timeout: Duration,
}

/// Linux rejects a longer keepalive interval, and then no connection could be made.
const SYSTEM_MAX: Duration = Duration::from_secs(32_767);

impl SocketOptions {
    /// The options that follow from these settings.
    pub fn new(config: &TransportConfig) -> Self {
        Self {
            keepalive: config.keepalive.0,
            write_timeout: config.write_timeout.0,
        }
    }

    /// Connects to `address`.
    ///
    /// # Errors
    /// Those of the system.
    pub async fn connect(&self, address: &str) -> io::Result<TcpStream> {
        let connect = |remote| hedged(move || TcpStream::connect(remote));
        let stream = Resolver::shared()
            .connect(address, connect)
            .await?
            .connection;
        self.apply(&stream)?;
        Ok(stream)
    }

    /// Sets `TCP_NODELAY`, and the timeouts that detect a vanished machine: keepalives on an idle
    /// connection, and `TCP_USER_TIMEOUT` for unacknowledged data, which the kernel would
    /// retransmit for a quarter of an hour.
    ///
    /// # Errors
    /// Those of the system.
    pub fn apply(&self, stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let socket = SockRef::from(stream);
        // The system counts in seconds.
        let every = self.keepalive.clamp(Duration::from_secs(1), SYSTEM_MAX);
        let keepalive = TcpKeepalive::new().with_time(every).with_interval(every);
        socket.set_tcp_keepalive(&keepalive)?;
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(Some(self.write_timeout.min(SYSTEM_MAX)))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::units::HumanDuration;

    #[tokio::test]
    async fn a_machine_that_is_gone_is_noticed() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let stream = TcpStream::connect(address).await.unwrap();
        let config = TransportConfig {
            write_timeout: HumanDuration::from_millis(1_234),
            keepalive: HumanDuration::from_millis(7_000),
            ..TransportConfig::default()
        };
        SocketOptions::new(&config).apply(&stream).unwrap();
        assert!(stream.nodelay().unwrap());
        let socket = SockRef::from(&stream);
        assert_eq!(socket.tcp_keepalive_time().unwrap(), config.keepalive.0);
        #[cfg(target_os = "linux")]
        assert_eq!(
            socket.tcp_user_timeout().unwrap(),
            Some(config.write_timeout.0)
        );
    }
}
