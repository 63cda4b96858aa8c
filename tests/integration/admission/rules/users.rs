//! Users for the tests, and checks of kubectl's output.

use anyhow::{Result, ensure};
use ichor_ground::Kubectl;
use ichor_ground::controller::NAMESPACE;
use ichor_ground::kubectl::CommandOutput;
use tokio::sync::Mutex;

/// May write all objects of Ichor, but has none of its verbs.
pub const EDITOR: &[&str] = &["--as=editor"];

/// Has the role `ichor-operator` only through a group.
pub const CAROL: &[&str] = &["--as=carol", "--as-group=reclaimers"];

/// Has the role `ichor-approver` only through a group.
pub const DAVE: &[&str] = &["--as=dave", "--as-group=approvers"];

/// The account of the controller, which is the only one that may write a status. A group grants it the right to write every status, so that
/// only admission can refuse it.
pub const RECORDER: &[&str] = &[
    "--as=system:serviceaccount:ichor-system:ichor-controller",
    "--as-group=recorders",
];

/// Creates the roles and bindings of these users. They are deleted with the namespace.
pub async fn create_users(admin: &Kubectl) -> Result<()> {
    // kubectl fails if another test creates the same objects at the same time.
    static ONE_AT_A_TIME: Mutex<()> = Mutex::const_new(());
    let _turn = ONE_AT_A_TIME.lock().await;
    let text = format!(
        r#"
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{name: ground-editor, namespace: {NAMESPACE}}}
rules:
- {{apiGroups: [ichor.maesh.dev], resources: ["*"], verbs: [get, list, create, update, patch, delete]}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: ground-editor, namespace: {NAMESPACE}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: Role, name: ground-editor}}
subjects:
- {{apiGroup: rbac.authorization.k8s.io, kind: User, name: editor}}
- {{apiGroup: rbac.authorization.k8s.io, kind: Group, name: recorders}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: ground-reclaimers, namespace: {NAMESPACE}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ichor-operator}}
subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: Group, name: reclaimers}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: ground-approvers, namespace: {NAMESPACE}}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: ichor-approver}}
subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: Group, name: approvers}}]
"#
    );
    admin.apply(&text).await?;
    admin.granted("editor", &[], "get", "talosmachines").await?;
    // Bindings take effect in their order, and this is the last one.
    admin
        .granted("dave", &["approvers"], "approve", "talosmachines")
        .await
}

pub fn refused(output: &CommandOutput, with: &str) -> Result<()> {
    ensure!(
        !output.ok && output.err.contains(with),
        "expected a refusal with {with:?}, got {output:?}"
    );
    Ok(())
}

pub fn accepted(output: &CommandOutput) -> Result<()> {
    ensure!(output.ok, "expected success, got {output:?}");
    Ok(())
}
