//! Decides what the status of a cluster records about the rotation of a CA, and what its machines run then [rotate-in-passes].

use ichor_crds::RotationPass::{Accept, Drop, Issue};
use ichor_crds::{ClusterCa, RotatedCa, RotationPass, TalosCluster};
use ichor_machineconfig::{Config, Trust, is_same_pem};

/// The rotation of one CA that an operation asks for.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// Which CA.
    pub ca: ClusterCa,
    /// The certificate of the new CA.
    pub certificate: &'a str,
    /// The Secret with its key.
    pub secret: &'a str,
    /// The certificate in the secrets bundle.
    pub in_bundle: &'a str,
    /// The last rotation.
    pub last: Option<&'a RotatedCa>,
}

/// Returns the certificate of the issuing CA, and of the one that is also accepted.
pub fn in_use(rotation: &RotatedCa) -> (&str, Option<&str>) {
    match rotation.pass {
        Some(Accept) => (&rotation.previous, Some(&rotation.certificate)),
        Some(Issue) => (&rotation.certificate, Some(&rotation.previous)),
        Some(Drop) | None => (&rotation.certificate, None),
    }
}

/// Returns the rotation in its next pass. A machine has finished a pass when it accepts the credentials of the next one.
pub fn next_pass(rotation: &RotatedCa) -> RotatedCa {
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
    cluster.rotated_cas().all().any(|(_, it)| it.pass.is_some())
}

/// Whether the control planes are changing to a new issuing CA, so that all may still have the old key.
pub fn is_switching(cluster: &TalosCluster) -> bool {
    cluster
        .rotated_cas()
        .all()
        .any(|(_, it)| it.pass == Some(Issue))
}

/// Returns the names of the Secrets that have keys of rotated CAs.
pub fn secret_names(cluster: &TalosCluster) -> Vec<&str> {
    let rotations = cluster.rotated_cas().all();
    let names = rotations.flat_map(|(_, it)| it.previous_secret.iter().chain([&it.secret]));
    let mut names: Vec<_> = names.map(String::as_str).collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Returns the fields of the bundle that may get other values on a machine: it still issues from a CA that the cluster has left
/// [keys-never-change].
pub fn replaceable(cluster: &TalosCluster, current: &Config) -> Vec<&'static str> {
    let is_behind = |(ca, rotation): &(ClusterCa, &RotatedCa)| {
        let runs = current.trust(*ca).filter(|_| rotation.pass != Some(Accept));
        runs.is_some_and(|it| is_same_pem(&it.issuing, &rotation.previous))
    };
    let fields = |(ca, _)| match ca {
        ClusterCa::Talos => ["certs.os.crt", "certs.os.key"],
        ClusterCa::Kubernetes => ["certs.k8s.crt", "certs.k8s.key"],
    };
    let behind = cluster.rotated_cas().all().filter(is_behind);
    behind.flat_map(fields).collect()
}

/// Leaves the CAs of a machine as they are if other machines must get the pass first, because only the operation keeps that order. A worker
/// learns from a control plane which Talos CAs it accepts, and the API servers must accept the old Kubernetes CA while a kubelet uses it.
pub fn keep_order(
    cluster: &TalosCluster,
    is_control_plane: bool,
    current: &Config,
    rendered: &mut Config,
) {
    for (ca, rotation) in cluster.rotated_cas().all() {
        let comes_last = match ca {
            ClusterCa::Talos => rotation.pass.is_some() && !is_control_plane,
            ClusterCa::Kubernetes => rotation.pass == Some(Drop) && is_control_plane,
        };
        if comes_last
            && current
                .trust(ca)
                .is_some_and(|it| it.has(in_use(rotation).0))
        {
            rendered.copy_trust(ca, current);
        }
    }
}

/// Returns the certificates that a machine needs for the current pass. It keeps the CAs that are no part of the rotation.
pub fn needed(rotation: &RotatedCa, runs: &Trust) -> Trust {
    let (issuing, other) = in_use(rotation);
    let is_own =
        |it: &str| is_same_pem(it, &rotation.certificate) || is_same_pem(it, &rotation.previous);
    let kept = runs.accepted.iter().filter(|it| !is_own(it)).cloned();
    Trust {
        issuing: issuing.to_owned(),
        accepted: other.map(str::to_owned).into_iter().chain(kept).collect(),
    }
}

impl Wanted<'_> {
    /// Returns the record for the machines of a pass, or with `None` for the end. It never goes back, and never skips a pass. The error says
    /// why the request is refused.
    pub fn at(&self, pass: Option<RotationPass>) -> Result<RotatedCa, String> {
        let Some(last) = self.continued() else {
            return match pass {
                Some(Accept) => self.begun(),
                _ => Err(self.overtaken()),
            };
        };
        let last = RotatedCa {
            secret: self.secret.to_owned(),
            ..last.clone()
        };
        let number = |pass: Option<RotationPass>| pass.map_or(3, |it| it as u8);
        match number(pass).checked_sub(number(last.pass)) {
            None | Some(0) => Ok(last),
            Some(1) => Ok(next_pass(&last)),
            Some(_) => Err(self.overtaken()),
        }
    }

    /// Compares the request with what a control plane `runs`. Returns a record if that has the new CA already, as after talosctl rotate-ca.
    pub fn check(&self, runs: &Trust) -> Result<Option<RotatedCa>, String> {
        let both = self.both();
        if is_same_pem(&runs.issuing, self.certificate)
            && !is_same_pem(&both.previous, self.certificate)
        {
            let pass = Some(if runs.has(&both.previous) {
                Issue
            } else {
                Drop
            });
            return Ok(Some(RotatedCa { pass, ..both }));
        }
        let rotation = self.at(Some(Accept))?;
        let known = [&rotation.previous, &rotation.certificate];
        if known.iter().any(|it| is_same_pem(it, &runs.issuing)) {
            return Ok(None);
        }
        Err(format!(
            "the control plane has another {} than Ichor knows. Cancel this operation, and give Ichor the bundle that the cluster uses: ichor \
             cluster rotate-ca NAME --{} --from FILE",
            self.ca,
            self.ca.field()
        ))
    }

    /// Returns a record that issues from the new CA, and also trusts the one from which Ichor issues now.
    pub fn both(&self) -> RotatedCa {
        RotatedCa {
            pass: Some(Issue),
            certificate: self.certificate.to_owned(),
            secret: self.secret.to_owned(),
            previous: self
                .last
                .map_or(self.in_bundle, |it| in_use(it).0)
                .to_owned(),
            previous_secret: None,
        }
    }

    /// Returns the last rotation if it is this one.
    fn continued(&self) -> Option<&RotatedCa> {
        self.last
            .filter(|it| is_same_pem(&it.certificate, self.certificate))
    }

    fn begun(&self) -> Result<RotatedCa, String> {
        let (ca, secret) = (self.ca, self.secret);
        let previous = self.last.map_or(self.in_bundle, |it| &it.certificate);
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
                previous_secret: last.map(|it| it.secret.clone()),
            }),
        }
    }

    fn overtaken(&self) -> String {
        format!(
            "the status of the TalosCluster is not at this pass for the {} in Secret {}. Restore that Secret if it was changed, or delete this \
             operation and rotate again",
            self.ca, self.secret
        )
    }
}

/// Returns the record that a restored cluster needs, whose objects are older than the CAs of its machines; `None` if they fit. `wanted` is
/// the CA that the machines accept.
pub fn after_restore(wanted: &Wanted<'_>, runs: &Trust) -> Option<RotatedCa> {
    let (known, accepted) = wanted.last.map_or((wanted.in_bundle, None), in_use);
    let previous = if is_same_pem(known, wanted.certificate) {
        let is_dropped =
            |it: &&str| wanted.last.is_some_and(|it| it.pass == Some(Issue)) && !runs.has(it);
        accepted.filter(is_dropped)?
    } else {
        known
    };
    Some(RotatedCa {
        pass: runs.has(previous).then_some(Issue),
        previous: previous.to_owned(),
        ..wanted.both()
    })
}

#[cfg(test)]
#[path = "rotation_tests.rs"]
mod tests;
