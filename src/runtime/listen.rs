//! Opens the sockets of Ichor's servers.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use tokio::net::{TcpListener, TcpSocket};

/// Length of the queue of connections that wait to be accepted. The kernel drops connections beyond
/// it, and their clients retry only after 1 and 3 seconds. A long queue keeps the kubelet's probes
/// working during a flood of connections.
const BACKLOG: u32 = 4096;

/// Listens on an address. `[::]` means all addresses, and falls back to `0.0.0.0` on a kernel
/// without IPv6 (`ipv6.disable=1`).
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    listen_with(address, TcpSocket::new_v6)
}

/// Like [`listen`], but creates IPv6 sockets with `new_v6`, so that a test can simulate a kernel
/// without IPv6.
fn listen_with(
    mut address: SocketAddr,
    new_v6: fn() -> io::Result<TcpSocket>,
) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        match new_v6() {
            Ok(socket) => socket,
            Err(_) if address.ip().is_unspecified() => {
                address.set_ip(Ipv4Addr::UNSPECIFIED.into());
                TcpSocket::new_v4()?
            }
            Err(error) => return Err(error),
        }
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn without_ipv6_only_the_wildcard_falls_back_to_ipv4() {
        let listen = |address: &str| {
            let without_ipv6 = || Err(io::ErrorKind::Unsupported.into());
            listen_with(address.parse().expect("an address"), without_ipv6)
        };
        let all = listen("[::]:0").expect("a listener");
        assert_eq!(
            all.local_addr().expect("an address").ip(),
            Ipv4Addr::UNSPECIFIED
        );
        assert!(listen("[::1]:0").is_err());
    }
}
