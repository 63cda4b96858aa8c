//! Tests every rule of the webhook with kubectl against the webhook alone, and generates the table of `docs/reference/admission.md`.

use crate::admission::rules::{Attempt, Row, fixtures, table, try_all};
use crate::admission::webhook_only::{refused, webhook_only};
use anyhow::{Context, Result, ensure};
use serde_json::Value;

#[tokio::test]
async fn every_rule_accepts_and_refuses_its_examples() -> Result<()> {
    let admin = webhook_only().await?.plane.kubectl();
    fixtures::set_up(&admin).await?;
    let mut rows = table::all();
    rows.retain(|row| !row.is_only_in_crd);
    let wrong = try_all(&admin, rows, |row, output| refused(output, row.message)).await?;
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// `docs/reference/admission.md` is generated from the table. `ICHOR_GENERATE=1` writes it.
#[test]
fn the_document_matches_the_table() -> Result<()> {
    let path = ichor_ground::paths::workspace().join("docs/reference/admission.md");
    let want = text();
    if std::env::var_os("ICHOR_GENERATE").is_some() {
        std::fs::write(&path, &want)?;
    }
    let stored = std::fs::read_to_string(&path).context("docs/reference/admission.md")?;
    ensure!(
        stored == want,
        "docs/reference/admission.md is not current: run `make generate`"
    );
    Ok(())
}

const HEAD: &str = "# What admission accepts and refuses

The main rules of admission by kind, each with an accepted example, a rejected one and its message. A test runs every row with
kubectl on a real API server (`tests/integration/admission/rules`). `make generate` writes this page from the same table.

In the tables, *create* creates an object with the spec above the table, after merging the given JSON into it. A *verb* is a verb of
Kubernetes RBAC. Ichor adds the verbs `approve`, `inspect`, `reclaim` and `wipe`, which [its roles](../guides/grant-access.md) grant.
The user *editor* may write every object of Ichor but has none of these four verbs. *carol* has the role `ichor-operator`, *dave* has the
role `ichor-approver`, and *bob* has every permission. Short names of annotations, such as `abandon`, have the prefix `ichor.maesh.dev/`.
The [glossary](../concepts.md#glossary) explains terms such as *contract*.

A message that ends with *(CRD)* comes from the CRD. Some rules of the webhook are also in a CRD or an [admission policy](#policies), and so apply even without the webhook. The API server checks these
first, so you see their message instead. The table shows that message after *first:*. A request that changes only metadata is checked only
by the rules about metadata. Immutable fields stay immutable while an object is being deleted.

A TalosConfigPatch is validated together with the other patches of its machines, except patches in Secrets. [Patches](patches.md) has the
rules for host names, Talos API access and Secrets.

The examples use these objects:

- Cluster prod has two approved machines: cp-1 (`4c4c4544-…`, configured) and worker-1 (`…135`, not configured, at the static address 10.50.0.44).
- Three more machines of prod are not approved: new-1 (`…134`), wiped-1 (`…136`) and a second worker-1 (`…137`).
- The MachineReclaim `running` has the address of wiped-1.
- The TalosOperations are `reboot-1`, `restore-1` (already started) and `copied-1` (a reset that was restored from a backup).
- The Secret `junk` holds no valid secrets bundle, and the cluster `zero` has no machines.
";

/// Returns the document.
fn text() -> String {
    let mut text = HEAD.to_owned();
    let mut kind = "";
    for row in table::all() {
        if row.kind != kind {
            kind = row.kind;
            text.push_str(&section(kind));
        }
        text.push_str(&line(&row));
    }
    text + &crate::admission::policies_and_warnings::text()
}

fn section(kind: &str) -> String {
    let spec = serde_json::to_string_pretty(&fixtures::example(kind)["spec"]).unwrap_or_default();
    format!(
        "\n## {kind}\n\n```json\n{spec}\n```\n\n| rule | accepted | refused | message |\n|---|---|---|---|\n"
    )
}

fn line(row: &Row) -> String {
    let Row {
        rule,
        accepted,
        refused,
        message,
        first,
        ..
    } = row;
    let first = first.map(|words| format!(" (first: {words})"));
    let source = if row.is_only_in_crd { " (CRD)" } else { "" };
    let message = cell(&format!("{message}{source}{}", first.unwrap_or_default()));
    format!(
        "| {rule} | {} | {} | {message} |\n",
        describe(accepted),
        describe(refused)
    )
}

fn describe(what: &Attempt) -> String {
    match what {
        Attempt::As(who, what) => {
            let who = who[0].trim_start_matches("--as=");
            format!("{}, as {who}", describe(what))
        }
        Attempt::Create(change) if change.as_object().is_some_and(serde_json::Map::is_empty) => {
            "create".to_owned()
        }
        Attempt::Create(change) => format!("create with {}", json(change)),
        Attempt::Patch(name, change) => format!("patch {name} with {}", json(change)),
        Attempt::Delete(name) => format!("delete {name}"),
    }
}

fn json(change: &Value) -> String {
    format!("`{}`", cell(&change.to_string()))
}

/// Escapes a text for a table cell.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}
