//! Finds the managed cluster that a machine belongs to.

use super::failure::ReadError;
use super::machines::{Machine, Machines};
use crate::access::clusters::{Managed, Unreadable};
use crate::runtime::clock;
use ichor_core::talos::calls::Cause;

/// The managed cluster that a machine belongs to. Its certificate must be verified with the CA of the cluster [ca-decides].
#[derive(Debug)]
pub struct Owner {
    /// The cluster; `None` if Ichor does not manage it.
    pub cluster: Option<Managed>,
    /// A managed cluster whose ID the machine reports, without a certificate from its CA.
    pub claimed: Option<String>,
}

impl Machines {
    /// Finds the cluster of a machine. `named` is the expected one.
    pub async fn owner(&self, machine: &Machine, named: Option<&str>) -> Result<Owner, ReadError> {
        let now = clock::now();
        let (mut readable, unreadable) = self
            .clusters
            .readable(now)
            .await
            .map_err(|error| ReadError::credential(Cause::BundleUnavailable, error))?;
        // Two clusters may have the same bundle. The expected cluster has priority, then the order of names decides.
        readable
            .sort_by_key(|cluster| (Some(cluster.name.as_str()) != named, cluster.name.clone()));
        let signed = readable.iter().position(|cluster| {
            let ca = cluster.bundle.os_ca(now);
            ca.is_ok_and(|ca| machine.connection.peer_verified_by(ca))
        });
        let id = machine.description.cluster_id.as_deref();
        if let Some(signed) = signed {
            return Ok(Owner {
                cluster: Some(readable.swap_remove(signed)),
                claimed: None,
            });
        }
        if let Some(name) = may_be_of(&unreadable, id, named) {
            let address = machine.connection.address();
            let text = format!(
                "{address} may belong to cluster {name}, but this cannot be checked, because the secrets bundle of the cluster cannot be read"
            );
            return Err(ReadError::new(Cause::BundleUnavailable, text));
        }
        let mut others = readable.into_iter();
        let claimed = others.find(|other| Some(other.bundle.cluster_id()) == id);
        Ok(Owner {
            cluster: None,
            claimed: claimed.map(|other| other.name),
        })
    }
}

/// Finds the cluster that a machine may belong to among those whose bundle cannot be read. Such a machine must not be treated as foreign.
/// If the ID of a cluster is not known either, the request decides by the name of the cluster.
fn may_be_of<'a>(
    unreadable: &'a [Unreadable],
    claimed: Option<&str>,
    named: Option<&str>,
) -> Option<&'a str> {
    let mut all = unreadable.iter();
    let own = all.find(|(name, id)| match id {
        Some(id) => Some(id.as_str()) == claimed,
        None => Some(name.as_str()) == named,
    });
    own.map(|(name, _)| name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machines_of_a_cluster_that_cannot_be_read_are_not_foreign() {
        let unreadable = [
            ("known".to_owned(), Some("id-1".to_owned())),
            ("never-read".to_owned(), None),
        ];
        for (claimed, named, want) in [
            (Some("id-1"), None, Some("known")),
            (Some("id-1"), Some("never-read"), Some("known")),
            (Some("id-2"), Some("known"), None),
            (Some("id-2"), Some("never-read"), Some("never-read")),
            (None, Some("never-read"), Some("never-read")),
            (None, None, None),
            (Some("id-2"), None, None),
        ] {
            let own = may_be_of(&unreadable, claimed, named);
            assert_eq!(own, want, "{claimed:?} {named:?}");
        }
    }
}
