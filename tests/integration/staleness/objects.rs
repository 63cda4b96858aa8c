//! Objects for the tests. Each test has its own number `run`, so that its objects do not conflict with those of other tests.

use ichor_crds::{GROUP, VERSION};
use ichor_ground::controller::NAMESPACE;
use serde_json::{Value, json};

/// The start of the UUIDs of all machines, in both byte orders.
const UUID: [&str; 2] = ["9f0c0000-0042-3510", "00000c9f-4200-1035"];

/// Two objects that contradict each other. If the first one exists, admission refuses the second one with `message`.
pub struct Pair {
    pub first: Value,
    pub second: Value,
    pub message: String,
}

/// Returns the objects to which those of [`pairs`] refer. Both replicas must know them.
pub fn known(run: u8) -> [Value; 3] {
    let name = format!("known-{run}");
    [
        cluster(&name, &name),
        machine(run, 1, &name),
        machine(run, 12, &name),
    ]
}

/// Returns pairs for each kind with a rule that refuses an object because of another one.
pub fn pairs(run: u8) -> Vec<Pair> {
    let [known, new, later] = ["known", "new", "later"].map(|name| format!("{name}-{run}"));
    let worker = |number| machine(run, number, &known);
    let in_pod_network = |number: u8, cluster: &str| {
        let mut machine = machine(run, number, cluster);
        machine["spec"]["endpoint"] = json!(format!("10.244.{run}.{number}"));
        machine
    };
    let request = |name: &str, number: u8| {
        let (name, address) = (format!("{name}-{run}"), format!("10.60.{run}.{number}"));
        reclaim(&name, &address, &known)
    };
    let storage = |name: &str, size: &str| {
        let volume =
            json!({"name": "data", "diskSelector": {"match": "!system_disk"}, "minSize": size});
        let spec = json!({"clusterRef": {"name": known}, "volumes": [volume]});
        object("TalosStorage", &format!("{name}-{run}"), &spec)
    };
    let pair = |first, second, message: String| Pair {
        first,
        second,
        message,
    };
    vec![
        same("hostname", worker(2), worker(3)),
        same("endpoint", worker(4), worker(5)),
        same_board(worker(6), worker(7)),
        pair(
            request("busy", 8),
            worker(8),
            format!("MachineReclaim \"busy-{run}\" is in progress on this machine"),
        ),
        pair(
            cluster(&new, &new),
            in_pod_network(9, &new),
            format!("is inside the pod network 10.244.0.0/16 of cluster {new}"),
        ),
        same("address", request("first", 20), request("second", 20)),
        pair(
            cluster(&new, &new),
            cluster(&format!("copy-{run}"), &new),
            format!("TalosCluster \"{new}\" uses this bundle"),
        ),
        pair(
            in_pod_network(10, &later),
            cluster(&later, &later),
            format!("approved machine worker-{run}-10 has the address 10.244.{run}.10"),
        ),
        ambiguous(run),
        in_operation(run),
        pair(
            storage("first", "100GiB"),
            storage("second", "200GiB"),
            format!("TalosStorage \"first-{run}\" has a volume with this name"),
        ),
        pair(
            cluster(&new, &new),
            patch(
                &new,
                &new,
                "machine:\n  features:\n    stableHostname: true\n",
            ),
            "machine.features.stableHostname and the document HostnameConfig".to_owned(),
        ),
    ]
}

/// Returns a machine with the host name of a known one, and an operation on the machine with this name.
pub fn ambiguous(run: u8) -> Pair {
    let cluster = format!("known-{run}");
    let name = format!("worker-{run}-1");
    let mut twin = machine(run, 11, &cluster);
    twin["spec"]["hostname"] = json!(name);
    twin["spec"]["approval"] = json!("Pending");
    let reboot = json!({"clusterRef": {"name": cluster}, "kind": "reboot", "node": {"name": name}});
    Pair {
        first: twin,
        second: object("TalosOperation", &format!("reboot-{run}"), &reboot),
        message: format!("\"{name}\": matches several machines"),
    }
}

/// Returns an operation on a known machine, and this machine. Admission judges its approval before the API server notices that it exists.
fn in_operation(run: u8) -> Pair {
    let (cluster, name) = (format!("known-{run}"), format!("paused-{run}"));
    let node = json!({"name": format!("worker-{run}-12")});
    let reboot =
        json!({"clusterRef": {"name": cluster}, "kind": "reboot", "node": node, "paused": true});
    Pair {
        first: object("TalosOperation", &name, &reboot),
        second: machine(run, 12, &cluster),
        message: format!("TalosOperation \"{name}\" is in progress on this machine"),
    }
}

/// Gives the second object the same value of a field as the first one.
pub fn same(field: &str, first: Value, mut second: Value) -> Pair {
    let value = first["spec"][field].clone();
    let message = format!("spec.{field}: Duplicate value: {value}");
    second["spec"][field] = value;
    Pair {
        first,
        second,
        message,
    }
}

/// Gives the second machine the UUID of the first one, in the other byte order.
pub fn same_board(first: Value, mut second: Value) -> Pair {
    let uuid = first["spec"]["identity"]["uuid"].as_str();
    let uuid = uuid.unwrap_or_default().replacen(UUID[0], UUID[1], 1);
    second["metadata"]["name"] = json!(uuid);
    second["spec"]["identity"]["uuid"] = json!(uuid);
    Pair {
        first,
        second,
        message: format!("spec.identity.uuid: Duplicate value: \"{uuid}\""),
    }
}

/// Returns an approved worker. Each number gives another UUID, host name and address.
pub fn machine(run: u8, number: u8, cluster: &str) -> Value {
    let uuid = format!("{}-80{run:02}-b4c04f4631{number:02}", UUID[0]);
    let spec = json!({
        "approval": "Approved", "clusterRef": {"name": cluster}, "role": "worker",
        "identity": {"uuid": uuid, "serial": "5B5RF13", "macs": ["02:00:00:00:00:01"]},
        "endpoint": format!("10.60.{run}.{number}"), "hostname": format!("worker-{run}-{number}"),
        "install": {"disk": "/dev/sda"},
        "maintenanceFingerprint": "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=",
    });
    object("TalosMachine", &uuid, &spec)
}

/// Returns a cluster. Its machines are not dialled while the Secret with its bundle does not exist.
pub fn cluster(name: &str, bundle: &str) -> Value {
    let spec = json!({
        "endpoint": "https://10.60.0.1:6443", "talosVersion": "v1.13.5", "kubernetesVersion": "v1.35.4",
        "secretsBundleRef": {"name": bundle}, "kubernetesAccess": "bundle",
    });
    object("TalosCluster", name, &spec)
}

pub fn reclaim(name: &str, address: &str, cluster: &str) -> Value {
    let spec =
        json!({"address": address, "clusterRef": {"name": cluster}, "clusterCredentials": true});
    object("MachineReclaim", name, &spec)
}

pub fn patch(name: &str, cluster: &str, text: &str) -> Value {
    let spec = json!({"clusterRef": {"name": cluster}, "patch": text});
    object("TalosConfigPatch", name, &spec)
}

pub fn object(kind: &str, name: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": format!("{GROUP}/{VERSION}"), "kind": kind,
        "metadata": {"name": name, "namespace": NAMESPACE}, "spec": spec,
    })
}

/// Returns the text of a file with these objects.
pub fn list<'a>(objects: impl IntoIterator<Item = &'a Value>) -> String {
    let items: Vec<&Value> = objects.into_iter().collect();
    json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string()
}
