//! Writes the objects of a cluster as a folder for Git.

use crate::actions::api::gitops::metadata;
use crate::actions::credentials::write_private;
use crate::runtime::encode;
use anyhow::{Context as _, ensure};
use ichor_core::config::credential::Credential;
use ichor_crds::text::escape;
use k8s_openapi::api::core::v1::Secret;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The name of the file for each kind of object.
const FILE_NAMES: [(&str, &str); 5] = [
    ("TalosCluster", "cluster.yaml"),
    ("TalosConfigPatch", "config-patches.yaml"),
    ("TalosMachine", "machines.yaml"),
    ("TalosStorage", "storages.yaml"),
    ("TalosEtcdBackup", "backups.yaml"),
];

/// The file for objects with a credential that no Secret can hold.
const WITHHELD_FILE: &str = "secrets/objects.yaml";

/// The objects to write into a folder. The type has no `Debug`, because it holds secrets.
pub struct GitFolder {
    /// The Secret with the secrets bundle.
    pub bundle: Option<Secret>,
    /// The other Secrets.
    pub secrets: Vec<Secret>,
    /// Ichor's objects, as they are in a repository.
    pub objects: Vec<Value>,
    /// The host names of the machines, by UUID.
    pub hosts: BTreeMap<String, String>,
}

impl GitFolder {
    /// Writes the objects into `folder`, and returns the paths of the files. The Secrets are
    /// written to the subfolder `secrets`, which Git ignores and only the owner can read. So is
    /// an object with a credential.
    pub fn write(&self, folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
        // Only the Secret with the secrets bundle is protected against pruning by Flux and Argo CD.
        let bundle = self
            .bundle
            .iter()
            .map(|secret| secret_manifest(secret, true));
        let others = self
            .secrets
            .iter()
            .map(|secret| secret_manifest(secret, false));
        let secrets = documents(bundle.chain(others))?;
        let (withheld, public): (Vec<_>, Vec<_>) = self
            .objects
            .iter()
            .partition(|object| Credential::first_in_object(object).is_some());
        let withheld = withheld
            .into_iter()
            .map(|object| self.yaml_with_host_comments(object))
            .collect::<anyhow::Result<String>>()?;
        let has_private_files = !secrets.is_empty() || !withheld.is_empty();
        let gitignore = if has_private_files { "*\n" } else { "" };
        let mut files = vec![
            ("secrets/.gitignore", gitignore.to_owned()),
            ("secrets/secrets.yaml", secrets),
            (WITHHELD_FILE, withheld),
        ];
        for (kind, name) in FILE_NAMES {
            let text = public
                .iter()
                .filter(|object| object["kind"] == kind)
                .map(|object| self.yaml_with_host_comments(object))
                .collect::<anyhow::Result<String>>()?;
            files.push((name, text));
        }
        write_without_overwriting(folder, files)
    }

    /// Returns a warning for each object that [`Self::write`] keeps out of Git, and for each backup
    /// without encryption.
    pub fn warnings(&self) -> Vec<String> {
        let describe = |object: &Value| {
            let (field, found) = Credential::first_in_object(object)?;
            let remedy = if field == "spec.patch" {
                "A Secret cannot hold its host name or its access to the Talos API, so move these into a second patch, and export again"
            } else {
                "Replace the credential with a reference to a Secret or a ${VARIABLE}, and move the object to the other files"
            };
            Some(format!(
                "{} {} has {found} in {field}, so it is in {WITHHELD_FILE}, and not in Git. {remedy}",
                object["kind"].as_str()?,
                object["metadata"]["name"].as_str()?
            ))
        };
        let plain_backups = self
            .objects
            .iter()
            .filter(|object| object["spec"]["noEncryption"] == true)
            .map(|backup| {
                format!(
                    "TalosEtcdBackup {} stores every Secret of the cluster unencrypted, so its file has noEncryption: true. To encrypt, replace that field with encryption.recipients",
                    backup["metadata"]["name"].as_str().unwrap_or_default()
                )
            });
        let withheld = self.objects.iter().filter_map(describe);
        withheld.chain(plain_backups).collect()
    }

    /// Formats an object as YAML, with a comment that names the host after each machine UUID.
    fn yaml_with_host_comments(&self, object: &Value) -> anyhow::Result<String> {
        let object = &without_substitution(object.clone());
        let plain = documents([object])?;
        let lines = plain.lines().map(|line| {
            let value = line
                .strip_prefix("  name: ")
                .or(line.trim_start().strip_prefix("- "));
            match value.and_then(|uuid| self.hosts.get(uuid.trim_matches('"'))) {
                Some(host) if !line.contains(host) => format!("{line} # {}\n", escape(host)),
                Some(_) | None => format!("{line}\n"),
            }
        });
        let commented: String = lines.collect();
        // A line with a UUID may also be inside the text of a patch, where a comment would change
        // the value. So use the comments only if the YAML still decodes to the same object.
        let is_unchanged =
            serde_saphyr::from_str::<Value>(&commented).is_ok_and(|read| read == *object);
        Ok(if is_unchanged { commented } else { plain })
    }
}

/// Returns the manifest of a Secret. Values are written as text where possible, so that `sops edit`
/// shows them.
fn secret_manifest(secret: &Secret, prevent_pruning: bool) -> Value {
    // Keep only the annotations of Flux and Argo CD. Some programs store a copy of the values in an
    // annotation, which SOPS would not encrypt.
    let mut meta = secret.metadata.clone();
    let is_gitops_option = |key: &str| {
        ["kustomize.toolkit.fluxcd.io/", "argocd.argoproj.io/"]
            .iter()
            .any(|tool| key.starts_with(tool))
    };
    meta.annotations
        .get_or_insert_default()
        .retain(|key, _| is_gitops_option(key));
    let mut object =
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata(&meta, prevent_pruning)});
    if let Some(kind) = secret.type_.as_ref().filter(|kind| *kind != "Opaque") {
        object["type"] = json!(kind);
    }
    for (key, value) in secret.data.iter().flatten() {
        match str::from_utf8(&value.0) {
            Ok(text) => object["stringData"][key] = json!(text),
            Err(_) => object["data"][key] = json!(value),
        }
    }
    without_substitution(object)
}

/// Disables Flux's variable substitution for an object that contains `${` or `$$`. Otherwise Flux
/// would rewrite parts of a script or a password.
fn without_substitution(mut object: Value) -> Value {
    let text = object.to_string();
    if text.contains("${") || text.contains("$$") {
        object["metadata"]["annotations"]["kustomize.toolkit.fluxcd.io/substitute"] =
            json!("disabled");
    }
    object
}

/// Writes the files that are not empty, and returns their paths. Fails before the first write if
/// any file exists with other content, because that file may hold other objects or comments.
fn write_without_overwriting(
    folder: &Path,
    files: Vec<(&str, String)>,
) -> anyhow::Result<Vec<PathBuf>> {
    let files: Vec<_> = files
        .into_iter()
        .filter(|(_, text)| !text.is_empty())
        .map(|(name, text)| (folder.join(name), text))
        .collect();
    for (path, text) in &files {
        // A file that holds only the start of the text may be replaced. An earlier run may have
        // been killed while it wrote the file.
        let may_write = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            read => {
                let existing = read.with_context(|| writing_message(path))?;
                text.as_bytes().starts_with(&existing)
            }
        };
        ensure!(
            may_write,
            "{} exists with other content, so nothing was written; use another folder",
            path.display()
        );
    }
    fs::create_dir_all(folder).with_context(|| writing_message(folder))?;
    for (path, text) in &files {
        let written = if path.parent() == Some(&folder.join("secrets")) {
            write_private(path, text)
        } else {
            fs::write(path, text)
        };
        written.with_context(|| writing_message(path))?;
    }
    Ok(files.into_iter().map(|(path, _)| path).collect())
}

/// Formats objects as YAML documents.
pub fn documents(objects: impl IntoIterator<Item = impl Serialize>) -> anyhow::Result<String> {
    let mut text = String::new();
    for object in objects {
        let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
        text.push_str("---\n");
        text.push_str(&encode::yaml(&object, options)?);
    }
    Ok(text)
}

fn writing_message(path: &Path) -> String {
    format!("writing {}", path.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_keeps_its_dollars_and_loses_its_copies() {
        let mut secret =
            crate::actions::api::bundle::bundle_secret("prod", "ichor-system", "a${B}");
        secret.metadata.annotations =
            Some([("kapp.k14s.io/original".to_owned(), "a${B}".to_owned())].into());
        let written = secret_manifest(&secret, false);
        assert_eq!(written["stringData"]["bundle"], "a${B}");
        assert_eq!(
            written["metadata"]["annotations"],
            json!({"kustomize.toolkit.fluxcd.io/substitute": "disabled"})
        );
    }

    #[test]
    fn an_object_with_a_credential_is_written_only_to_the_ignored_folder() {
        let spec = json!({"cni": {"cilium": {"values": "etcd: {password: hunter2}"}}});
        let content = GitFolder {
            bundle: None,
            secrets: Vec::new(),
            objects: vec![json!({"kind": "TalosCluster", "metadata": {"name": "a"}, "spec": spec})],
            hosts: BTreeMap::new(),
        };
        let folder = tempfile::tempdir().expect("a folder");
        let want = ["secrets/.gitignore", WITHHELD_FILE].map(|name| folder.path().join(name));
        assert_eq!(content.write(folder.path()).expect("files"), want);
        let warnings = content.warnings().concat();
        assert!(warnings.contains("spec.cni.cilium.values") && !warnings.contains("hunter2"));
    }

    #[test]
    fn no_comment_enters_the_text_of_a_patch() {
        let folder = GitFolder {
            bundle: None,
            secrets: Vec::new(),
            objects: Vec::new(),
            hosts: [("uuid".to_owned(), "cp-1".to_owned())].into(),
        };
        for (spec, has_comment) in [
            (json!({"machines": ["uuid"]}), true),
            (json!({"patch": "names:\n- uuid\n"}), false),
        ] {
            let text = folder
                .yaml_with_host_comments(&json!({"spec": spec}))
                .expect("a text");
            assert_eq!(text.contains("# cp-1"), has_comment, "{text}");
        }
    }
}
