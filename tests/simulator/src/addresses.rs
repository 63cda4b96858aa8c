//! Addresses for the nodes of tests.

use crate::lock;
use anyhow::{Context, Result};
use rand::RngExt as _;
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::sync::Mutex;

/// A /24 of loopback addresses that is reserved for this process until it ends.
///
/// Subnets are never released earlier. The API server that tests share still contains the objects of a cluster after its nodes have
/// stopped, and rejects another machine with the same address.
#[derive(Clone, Copy, Debug)]
pub struct Subnet([u8; 2]);

impl Subnet {
    /// Reserves a free subnet by listening on a port of its last address.
    pub fn claim() -> Result<Self> {
        static HELD: Mutex<Vec<TcpListener>> = Mutex::new(Vec::new());
        let mut random = rand::rng();
        for _ in 0..1000 {
            // Addresses below 127.16 may be used by other services of the machine.
            let subnet = Self([random.random_range(16..=250), random.random()]);
            if let Ok(held) = TcpListener::bind((subnet.address(254), 50_001)) {
                lock(&HELD).push(held);
                return Ok(subnet);
            }
        }
        None.context("no free /24 of 127.0.0.0/8 found")
    }

    /// Returns the `n`th address of the subnet.
    pub fn address(self, n: u8) -> IpAddr {
        let [second, third] = self.0;
        Ipv4Addr::new(127, second, third, n).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subnet_can_be_claimed_only_once() {
        let subnet = Subnet::claim().expect("a subnet");
        let again = TcpListener::bind((subnet.address(254), 50_001));
        assert!(again.is_err(), "{subnet:?} is free again");
    }
}
