//! Asks control planes about etcd, all at the same time.

use crate::runtime::clock;
use futures::stream::{FuturesUnordered, Stream, StreamExt as _};
use ichor_core::cluster::etcd::{MEMBERS_MAX, Member, Replies};
use ichor_crds::NodeAddress;
use ichor_talos::{Credential, Dialer, EtcdMember, EtcdStatus, Kind, TalosError};
use std::collections::{BTreeSet, HashMap};
use std::future::ready;
use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Time for which [`ControlPlanes::without_hanging`] leaves out a control plane that hung.
const PAUSE: Duration = Duration::from_secs(10);

/// Asks control planes about etcd.
#[derive(Debug)]
pub struct ControlPlanes {
    dialer: Dialer,
    /// The end of this time, for those that hung a moment ago.
    hanging: Mutex<HashMap<IpAddr, Instant>>,
}

impl ControlPlanes {
    /// Creates access to control planes with a dialer.
    pub fn new(dialer: Dialer) -> Self {
        Self {
            dialer,
            hanging: Mutex::default(),
        }
    }

    /// Asks the control planes at these addresses. Their replies arrive in any order, and those that do not answer are left out.
    pub fn ask(
        &self,
        addresses: &BTreeSet<IpAddr>,
        credential: impl Fn(IpAddr) -> Option<Credential>,
    ) -> impl Stream<Item = Replies> {
        let asked = addresses.iter().take(MEMBERS_MAX).filter_map(|address| {
            let credential = credential(*address)?;
            Some(self.ask_one(*address, credential))
        });
        let asked: FuturesUnordered<_> = asked.collect();
        asked.filter_map(ready)
    }

    /// Leaves out the control planes that hung a moment ago, so that they do not delay each of many questions. Use it only for a question
    /// that is repeated until it is answered: a member whose control plane is not asked counts as unhealthy.
    pub fn without_hanging(&self, mut addresses: BTreeSet<IpAddr>) -> BTreeSet<IpAddr> {
        let (hanging, now) = (self.hanging(), clock::monotonic());
        addresses.retain(|address| hanging.get(address).is_none_or(|until| *until <= now));
        addresses
    }

    async fn ask_one(&self, address: IpAddr, credential: Credential) -> Option<Replies> {
        let connection = self.noted(self.dialer.connect(address, &credential).await)?;
        let (members, status) = tokio::join!(connection.etcd_members(), connection.etcd_status());
        Some(replies(self.noted(members), self.noted(status).as_ref()))
    }

    /// Returns an answer. If the control plane hangs instead, that is remembered.
    fn noted<T>(&self, answer: Result<T, TalosError>) -> Option<T> {
        let hangs = |error: &TalosError| {
            if error.kind() == Kind::Deadline {
                let now = clock::monotonic();
                let mut hanging = self.hanging();
                hanging.retain(|_, until| now < *until);
                hanging.insert(error.address(), now + PAUSE);
            }
        };
        answer.inspect_err(hangs).ok()
    }

    fn hanging(&self) -> MutexGuard<'_, HashMap<IpAddr, Instant>> {
        // Nothing panics while the map is locked, so a poisoned map is still valid.
        self.hanging.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Combines the answers of etcd on one control plane.
pub fn replies(members: Option<Vec<EtcdMember>>, status: Option<&EtcdStatus>) -> Replies {
    let members = members.unwrap_or_default().into_iter();
    Replies {
        members: members.map(member).collect(),
        member: status.map(|status| status.member_id),
        healthy: status.is_some_and(EtcdStatus::is_healthy),
    }
}

/// Converts a member. Names in its peer URLs are not resolved.
pub fn member(member: EtcdMember) -> Member {
    let addresses = member.peer_urls.iter().filter_map(|url| {
        let url: http::Uri = url.parse().ok()?;
        let host = url.host()?;
        Some(host.parse::<NodeAddress>().ok()?.ip())
    });
    Member {
        id: member.id,
        addresses: addresses.collect(),
        hostname: member.hostname,
        learner: member.learner,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ichor_simulator::{ClusterSpec, Fleet, FleetSpec, NodeSpec, Role, Subnet};
    use ichor_talos::{DialerOptions, PORT, Talosconfig};
    use std::net::TcpListener;
    use std::sync::Arc;

    #[tokio::test]
    async fn control_planes_that_hang_do_not_delay_the_others() {
        const HOUR: Duration = Duration::from_hours(1);
        let subnet = Subnet::claim().expect("a subnet");
        // They accept connections and say nothing.
        let listen = |host| TcpListener::bind((subnet.address(host), PORT)).expect("a port");
        let _hanging: Vec<TcpListener> = (1..=24).map(listen).collect();
        let at = subnet.address(25);
        let node = NodeSpec::member("cp-1", &at.to_string(), "prod", Role::ControlPlane);
        let fleet = Fleet::start(FleetSpec {
            clusters: vec![ClusterSpec {
                name: "prod".to_owned(),
                ..ClusterSpec::default()
            }],
            nodes: vec![node.expect("a node")],
            ..FleetSpec::default()
        });
        let fleet = fleet.await.expect("a fleet");
        let config = fleet.admin_talosconfig("prod").expect("a talosconfig");
        let config = Talosconfig::parse(&config).expect("it is valid");
        let credential = config.context(None).expect("a credential");
        let control_planes = ControlPlanes::new(Dialer::new(DialerOptions {
            allow_local_addresses: true,
            connect_timeout: HOUR,
            call_timeout: HOUR,
            ..DialerOptions::new(Arc::new(clock::now))
        }));
        let addresses: BTreeSet<IpAddr> = (1..=25).map(|host| subnet.address(host)).collect();
        let credential = |_: IpAddr| Some(credential.clone());

        let mut replies = control_planes.ask(&addresses, &credential);
        let first = replies.next().await.expect("a reply");
        assert!(first.healthy && first.members.len() == 1, "{first:?}");
        assert!(control_planes.hanging().is_empty(), "the others still hang");
        // A paused clock jumps to the next timeout.
        tokio::time::pause();
        assert!(replies.next().await.is_none());
        assert_eq!(control_planes.hanging().len(), 24);
        let own = BTreeSet::from([at]);
        assert_eq!(control_planes.without_hanging(addresses.clone()), own);
        // This one hung for another request. The health of its member is read again.
        let until = clock::monotonic() + PAUSE;
        control_planes.hanging().insert(at, until);
        assert!(control_planes.without_hanging(own.clone()).is_empty());
        tokio::time::resume();
        let replies = control_planes.ask(&own, &credential);
        assert_eq!(replies.count().await, 1);
    }
}
