//! Decides what the status of a cluster records about the rotation of a CA, and which CAs the
//! machines get in each pass [rotate-in-passes].
//!
//! A rotation has three passes: accept the new CA, issue from the new CA, and drop the old CA.
//! A "record" is the [`RotatedCa`] in the cluster's status, which names both CAs and the pass.

use ichor_crds::RotationPass::{Accept, Drop, Issue};
use ichor_crds::{ClusterCa, RotatedCa, RotationPass, TalosCluster};
use ichor_machineconfig::{Config, Trust, is_same_pem};

/// The rotation of one CA that an operation asks for.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// The CA to rotate.
    pub ca: ClusterCa,
    /// The certificate of the new CA.
    pub certificate: &'a str,
    /// The name of the Secret with the key of the new CA.
    pub secret: &'a str,
    /// The certificate that the secrets bundle has for this CA.
    pub in_bundle: &'a str,
    /// The last rotation of this CA that the cluster's status records.
    pub last: Option<&'a RotatedCa>,
}

/// Returns the certificate of the issuing CA, and during a rotation the certificate of the other CA
/// that machines also accept.
pub fn in_use(rotation: &RotatedCa) -> (&str, Option<&str>) {
    match rotation.pass {
        Some(Accept) => (&rotation.previous, Some(&rotation.certificate)),
        Some(Issue) => (&rotation.certificate, Some(&rotation.previous)),
        Some(Drop) | None => (&rotation.certificate, None),
    }
}

/// Returns the record of the rotation, advanced to its next pass. A machine has finished a pass
/// when it accepts the credentials of the next pass.
pub(crate) fn next_pass(rotation: &RotatedCa) -> RotatedCa {
    let pass = match rotation.pass {
        Some(Accept) => Some(Issue),
        Some(Issue) => Some(Drop),
        Some(Drop) | None => None,
    };
    RotatedCa {
        pass,
        previous_secret: None,
        ..rotation.clone()
    }
}

/// Whether a rotation of the cluster has begun, and is not finished.
pub fn is_unfinished(cluster: &TalosCluster) -> bool {
    cluster
        .rotated_cas()
        .all()
        .any(|(_, rotation)| rotation.pass.is_some())
}

/// Whether a rotation is in the pass `Issue`. The control planes are then switching to the new CA,
/// and all of them may still have the old key.
pub(crate) fn is_switching(cluster: &TalosCluster) -> bool {
    cluster
        .rotated_cas()
        .all()
        .any(|(_, rotation)| rotation.pass == Some(Issue))
}

/// Returns the names of the Secrets that have keys of rotated CAs.
pub fn secret_names(cluster: &TalosCluster) -> Vec<&str> {
    let mut names: Vec<_> = cluster
        .rotated_cas()
        .all()
        .flat_map(|(_, rotation)| rotation.previous_secret.iter().chain([&rotation.secret]))
        .map(String::as_str)
        .collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Returns the fields of the secrets bundle whose values may change on a machine, as an exception
/// to [keys-never-change]. They are the certificate and key of each CA that the cluster has
/// replaced, but from which the machine still issues.
pub(crate) fn replaceable_fields(cluster: &TalosCluster, current: &Config) -> Vec<&'static str> {
    let issues_from_old_ca = |(ca, rotation): &(ClusterCa, &RotatedCa)| {
        rotation.pass != Some(Accept)
            && current
                .trust(*ca)
                .is_some_and(|trust| is_same_pem(&trust.issuing, &rotation.previous))
    };
    let fields = |(ca, _)| match ca {
        ClusterCa::Talos => ["certs.os.crt", "certs.os.key"],
        ClusterCa::Kubernetes => ["certs.k8s.crt", "certs.k8s.key"],
        ClusterCa::Etcd => ["certs.etcd.crt", "certs.etcd.key"],
    };
    cluster
        .rotated_cas()
        .all()
        .filter(issues_from_old_ca)
        .flat_map(fields)
        .collect()
}

/// Keeps the machine's current CAs in `rendered` if other machines must get the pass first. Only
/// the operation keeps that order, so an ordinary update must not give the pass to this machine.
///
/// For the Talos CA, workers come last, because a worker learns from a control plane which Talos
/// CAs to accept. When the old Kubernetes CA is dropped, control planes come last, because the API
/// servers must accept that CA as long as a kubelet uses it. For the CA of etcd, each control plane
/// must wait for its turn.
pub(crate) fn keep_cas_if_served_last(
    cluster: &TalosCluster,
    is_control_plane: bool,
    current: &Config,
    rendered: &mut Config,
) {
    for (ca, rotation) in cluster.rotated_cas().all() {
        let comes_last = match ca {
            ClusterCa::Talos => rotation.pass.is_some() && !is_control_plane,
            ClusterCa::Kubernetes => rotation.pass == Some(Drop) && is_control_plane,
            ClusterCa::Etcd => rotation.pass.is_some(),
        };
        let (issuing, _) = in_use(rotation);
        if comes_last && current.trust(ca).is_some_and(|trust| trust.has(issuing)) {
            rendered.copy_trust(ca, current);
        }
    }
}

/// Returns the certificates that a machine needs for the current pass. `machine_trust` is what the
/// machine trusts now. Accepted CAs that are not part of the rotation are kept.
pub(crate) fn needed(rotation: &RotatedCa, machine_trust: &Trust) -> Trust {
    let (issuing, other) = in_use(rotation);
    let is_rotated =
        |pem: &str| is_same_pem(pem, &rotation.certificate) || is_same_pem(pem, &rotation.previous);
    let kept = machine_trust
        .accepted
        .iter()
        .filter(|pem| !is_rotated(pem))
        .cloned();
    Trust {
        issuing: issuing.to_owned(),
        accepted: other.map(str::to_owned).into_iter().chain(kept).collect(),
    }
}

impl Wanted<'_> {
    /// Returns the record that the status must have before machines get `pass`. `None` stands for
    /// the end of the rotation. The record never goes back and never skips a pass. The error says
    /// why the request is refused.
    pub fn at(&self, pass: Option<RotationPass>) -> Result<RotatedCa, String> {
        let Some(last) = self.continued_rotation() else {
            return match pass {
                Some(Accept) => self.begin(),
                _ => Err(self.wrong_pass_message()),
            };
        };
        let last = RotatedCa {
            secret: self.secret.to_owned(),
            ..last.clone()
        };
        // The end of the rotation comes after the three passes.
        let position = |pass: Option<RotationPass>| pass.map_or(3, |pass| pass as u8);
        match position(pass).checked_sub(position(last.pass)) {
            None | Some(0) => Ok(last),
            Some(1) => Ok(next_pass(&last)),
            Some(_) => Err(self.wrong_pass_message()),
        }
    }

    /// Compares the request with the CAs that a control plane trusts. Usually returns `None`.
    /// Returns a record if the control plane already issues from the new CA, as after
    /// `talosctl rotate-ca`.
    pub fn check(&self, machine_trust: &Trust) -> Result<Option<RotatedCa>, String> {
        let trusting_both = self.trusting_both_cas();
        if is_same_pem(&machine_trust.issuing, self.certificate)
            && !is_same_pem(&trusting_both.previous, self.certificate)
        {
            let pass = Some(if machine_trust.has(&trusting_both.previous) {
                Issue
            } else {
                Drop
            });
            return Ok(Some(RotatedCa {
                pass,
                ..trusting_both
            }));
        }
        let rotation = self.at(Some(Accept))?;
        let known = [&rotation.previous, &rotation.certificate];
        if known
            .iter()
            .any(|pem| is_same_pem(pem, &machine_trust.issuing))
        {
            return Ok(None);
        }
        Err(format!(
            "the control plane has another {} than Ichor knows. Cancel this operation, and give Ichor the bundle that the cluster uses: ichor \
             cluster rotate-ca NAME --{} --from FILE",
            self.ca,
            self.ca.field()
        ))
    }

    /// Returns a record that issues from the new CA, and also trusts the CA from which Ichor issues
    /// now.
    pub fn trusting_both_cas(&self) -> RotatedCa {
        let (issuing, _) = self.last.map_or((self.in_bundle, None), in_use);
        RotatedCa {
            pass: Some(Issue),
            certificate: self.certificate.to_owned(),
            secret: self.secret.to_owned(),
            previous: issuing.to_owned(),
            previous_secret: None,
        }
    }

    /// Returns the last rotation if it has the same new CA, so that this request continues it.
    pub(crate) fn continued_rotation(&self) -> Option<&RotatedCa> {
        self.last
            .filter(|last| is_same_pem(&last.certificate, self.certificate))
    }

    /// Returns the record of the first pass, or the reason why this rotation cannot begin.
    fn begin(&self) -> Result<RotatedCa, String> {
        let ca = self.ca;
        let secret = self.secret;
        let previous = self.last.map_or(self.in_bundle, |last| &last.certificate);
        match self.last {
            Some(last) if last.pass.is_some() => Err(format!(
                "the rotation to the {ca} in Secret {} is not finished, and Secret {secret} has another one. Finish that rotation first",
                last.secret
            )),
            Some(last) if is_same_pem(&last.previous, self.certificate) => Err(format!(
                "Secret {secret} has the {ca} that the last rotation has retired; use a new one"
            )),
            _ if is_same_pem(previous, self.certificate) => Err(format!(
                "Secret {secret} has the same {ca} as the secrets bundle, so there is nothing to rotate; use a new one"
            )),
            last => Ok(RotatedCa {
                pass: Some(Accept),
                certificate: self.certificate.to_owned(),
                secret: secret.to_owned(),
                previous: previous.to_owned(),
                previous_secret: last.map(|last| last.secret.clone()),
            }),
        }
    }

    fn wrong_pass_message(&self) -> String {
        format!(
            "the status of the TalosCluster is not at this pass for the {} in Secret {}. Restore that Secret if it was changed, or delete this \
             operation and rotate again",
            self.ca, self.secret
        )
    }
}

/// Returns the record that a restored cluster needs if its objects are older than the CAs of its
/// machines, or `None` if the objects are up to date. `wanted` is the CA that the machines accept.
pub fn after_restore(wanted: &Wanted<'_>, machine_trust: &Trust) -> Option<RotatedCa> {
    let (issuing, also_accepted) = wanted.last.map_or((wanted.in_bundle, None), in_use);
    let previous = if is_same_pem(issuing, wanted.certificate) {
        // The objects already issue from the right CA. They are outdated only if they are still in
        // the pass `Issue`, while the machines have dropped the old CA.
        let old = also_accepted?;
        let is_in_issue_pass = wanted.last.is_some_and(|last| last.pass == Some(Issue));
        if !is_in_issue_pass || machine_trust.has(old) {
            return None;
        }
        old
    } else {
        issuing
    };
    Some(RotatedCa {
        pass: machine_trust.has(previous).then_some(Issue),
        previous: previous.to_owned(),
        ..wanted.trusting_both_cas()
    })
}

#[cfg(test)]
#[path = "rotation_tests.rs"]
mod tests;
