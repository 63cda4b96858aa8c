//! Opens the sockets of Ichor's servers.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use tokio::net::{TcpListener, TcpSocket};

/// The kernel drops connections that exceed the backlog, and their clients retry after 1 and 3 s. A long backlog keeps the probes working
/// during a flood of connections.
const BACKLOG: u32 = 4096;

/// Listens on an address. `[::]` stands for all addresses, also on a kernel without IPv6 (`ipv6.disable=1`).
pub fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    listen_with(address, TcpSocket::new_v6)
}

fn listen_with(
    mut address: SocketAddr,
    new_v6: fn() -> io::Result<TcpSocket>,
) -> io::Result<TcpListener> {
    let socket = match address.is_ipv6().then(new_v6) {
        None => TcpSocket::new_v4()?,
        Some(Err(_)) if address.ip().is_unspecified() => {
            address.set_ip(Ipv4Addr::UNSPECIFIED.into());
            TcpSocket::new_v4()?
        }
        Some(socket) => socket?,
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
