//! Puts the CA of etcd into the document that Talos 1.15 has for it. No contract does this, because Talos also reads the main document.

use crate::config::{Config, Document};
use crate::yaml::Node;
use crate::{Error, Secrets};
use serde_json::{Value, json};

const CA: &str = "EtcdCAConfig";
/// Talos rejects this document without the other one.
const MEMBER: &str = "EtcdMemberConfig";

/// Moves the CA if a patch has added the document for the member, or if the machine has its CA there already.
pub(super) fn move_ca(
    config: &mut Config,
    running: Option<&Config>,
    secrets: &Secrets,
) -> Result<(), Error> {
    let has = |config: &Config, kind: &str| config.documents().iter().any(|it| it.kind() == kind);
    let is_needed = has(config, MEMBER) || running.is_some_and(|running| has(running, CA));
    if !is_needed || has(config, CA) || take_ca(config).is_none() {
        return Ok(());
    }
    let document = json!({
        "apiVersion": "v1alpha1", "kind": CA, "issuingCA": {"cert": secrets.etcd.crt.text, "key": secrets.etcd.key.text},
    });
    let document = Document::read_known(&Node::from_value(&document))?;
    config.documents.push(document);
    Ok(())
}

/// Removes the CA from the main document, and its section if that has nothing else. A worker has none.
fn take_ca(config: &mut Config) -> Option<Value> {
    let main = config.documents.iter_mut().find(|it| it.id.is_main())?;
    let cluster = main.value.get_mut("cluster")?.as_object_mut()?;
    let etcd = cluster.get_mut("etcd")?.as_object_mut()?;
    let ca = etcd.remove("ca")?;
    if etcd.is_empty() {
        cluster.remove("etcd");
    }
    Some(ca)
}
