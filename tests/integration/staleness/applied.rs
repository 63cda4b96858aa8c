//! A file with a cluster, its patches and ten machines is applied through two replicas behind one Service. Two of the machines are
//! duplicates.

use crate::staleness::objects::{Pair, cluster, list, machine, patch, same, same_board};
use crate::staleness::{Ground, in_conflict};
use anyhow::{Context, Result, ensure};
use ichor_ground::controller::NAMESPACE;
use ichor_ground::{Kubectl, eventually};
use serde_json::{Value, json};
use std::time::Duration;

const RUN: u8 = 5;
/// The label of all objects in the file.
const LABEL: &str = "applied";

/// The objects of the file in their order.
struct File {
    valid: Vec<Value>,
    /// Only the second object of each pair is a duplicate. The first one is also in `valid`.
    duplicates: [Pair; 2],
}

impl File {
    fn new() -> Self {
        let name = "applied";
        let machine = |number| machine(RUN, number, name);
        let sysctl = |patch_name: &str, key: &str| {
            let text = format!("machine:\n  sysctls:\n    {key}: \"65535\"\n");
            patch(patch_name, name, &text)
        };
        let mut valid = vec![
            cluster(name, name),
            sysctl("connections", "net.core.somaxconn"),
            sysctl("maps", "vm.max_map_count"),
        ];
        valid.extend((1..=8).map(machine));
        let mut duplicates = [
            same_board(machine(1), machine(9)),
            same("endpoint", machine(2), machine(10)),
        ];
        let copies = duplicates.iter_mut().map(|pair| &mut pair.second);
        for object in valid.iter_mut().chain(copies) {
            object["metadata"]["labels"] = json!({LABEL: "yes"});
        }
        Self { valid, duplicates }
    }

    /// Applies the file. Returns how many duplicates were refused; the others ended in `Conflict`.
    async fn apply(&self, admin: &Kubectl, client: &kube::Client) -> Result<usize> {
        let copies = self.duplicates.iter().map(|pair| &pair.second);
        let text = list(self.valid.iter().chain(copies));
        let apply = ["apply", "-o", "name", "-f", "-"];
        let output = admin.pipe(&apply, &text).await?;
        let is_admitted = |object: &Value| output.out.lines().any(|line| line == printed(object));
        for object in &self.valid {
            let name = printed(object);
            ensure!(is_admitted(object), "{name} was refused: {}", output.err);
        }
        let mut refused = 0;
        for Pair {
            first,
            second,
            message,
        } in &self.duplicates
        {
            let (one, other) = (printed(first), printed(second));
            if is_admitted(second) {
                let what = format!("{one} or {other} to report Conflict, as both were admitted");
                eventually(&what, async || {
                    let either =
                        in_conflict(client, first).await? || in_conflict(client, second).await?;
                    Ok(either.then_some(()))
                })
                .await?;
            } else {
                ensure!(
                    output.err.contains(message),
                    "{other} was not refused with {message:?}, but: {}",
                    output.err
                );
                refused += 1;
            }
        }
        Ok(refused)
    }
}

#[tokio::test]
async fn only_the_duplicates_in_a_file_are_refused() -> Result<()> {
    let rounds: usize = match std::env::var("ICHOR_APPLY_ROUNDS") {
        Ok(text) => text.parse()?,
        Err(_) => 5,
    };
    let mut ground = Ground::start().await?;
    let second = ground.second(Duration::from_secs(90)).await?;
    let (admin, client) = (ground.admin(), ground.replicas.plane.client().await?);
    let (file, mut refused) = (File::new(), 0);
    for round in 1..=rounds {
        // In each round, the requests for each kind have new connections, which may lead to another replica.
        ground.replicas.route_to(&[&ground.first, &second])?;
        let applied = file.apply(&admin, &client).await;
        refused += applied.with_context(|| format!("round {round}"))?;
        delete(&admin).await?;
    }
    let conflicts = rounds * file.duplicates.len() - refused;
    println!("{rounds} rounds: {refused} duplicates refused, {conflicts} in Conflict");
    Ok(())
}

/// Deletes all objects of the file. The cluster comes after its machines.
async fn delete(admin: &Kubectl) -> Result<()> {
    let all = ["-l", LABEL, "-n", NAMESPACE];
    let abandon = ["annotate", "talosmachines", "ichor.maesh.dev/abandon=true"];
    admin.run(&[&abandon[..], &all].concat()).await?;
    let kinds = "talosmachines,talosconfigpatches,talosclusters";
    let delete = ["delete", kinds];
    admin.run(&[&delete[..], &all].concat()).await?;
    Ok(())
}

/// Returns the name of an object as kubectl prints it.
fn printed(object: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_lowercase();
    let (kind, name) = (&object["kind"], &object["metadata"]["name"]);
    format!("{}.ichor.maesh.dev/{}", text(kind), text(name))
}
