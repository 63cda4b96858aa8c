//! The ports with a real API server: pages, missing objects and selectors.

use crate::world::{World, orphan, reclaim};
use futures::{StreamExt, TryStreamExt, stream};
use ichor_crds::MachineReclaim;
use ichor_ground::controller::NAMESPACE;
use ichor_webhook::{BundleLookup, LiveCluster, Page, References, Selector};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use kube::api::{Api, DeleteParams, ListParams, Patch, PatchParams, PostParams};
use kube::core::PartialObjectMeta;
use serde_json::json;

/// The names of the selected objects, from all pages of 100.
async fn names(live: &LiveCluster, resource: &str, selector: &Selector) -> Vec<String> {
    let (mut names, mut from) = (Vec::new(), None);
    loop {
        let page = live.list(NAMESPACE, resource, selector, 100, from.as_deref());
        let Page { items, next } = page.await.expect("a page");
        assert!(items.len() <= 100);
        names.extend(items.iter().map(|text| {
            let object: PartialObjectMeta = serde_json::from_str(text.get()).expect("an object");
            object.name_any()
        }));
        if next.is_none() {
            return names;
        }
        from = next;
    }
}

/// [read-every-page] (kube#1524): all pages are read.
#[tokio::test]
async fn every_page_is_read_and_a_field_selects() {
    const COUNT: usize = 520;
    let world = World::shared().await;
    let client = world.plane.client().await.expect("a client");
    let reclaims: Api<MachineReclaim> = Api::namespaced(client, NAMESPACE);
    let all = (0..COUNT).map(|number| {
        let address = format!("10.40.{}.{}", number / 250, number % 250 + 1);
        let mut object = reclaim(&format!("page-{number}"), &orphan(&address));
        object["metadata"]["labels"] = json!({"page": "yes"});
        let object = serde_json::from_value(object).expect("a reclaim");
        let reclaims = reclaims.clone();
        async move { reclaims.create(&PostParams::default(), &object).await }
    });
    let made: Result<Vec<_>, _> = stream::iter(all).buffer_unordered(16).try_collect().await;
    assert_eq!(made.expect("reclaims").len(), COUNT);
    let live = world.live().await;
    let all = names(&live, "machinereclaims", &Selector::All).await;
    let pages = all.iter().filter(|name| name.starts_with("page-")).count();
    assert_eq!(pages, COUNT);
    let at = Selector::Field("spec.address", "10.40.1.7".to_owned());
    assert_eq!(names(&live, "machinereclaims", &at).await, ["page-256"]);
    // A value cannot change its selector.
    let forged = Selector::Field("spec.address", "x,metadata.name!=y".to_owned());
    assert!(names(&live, "machinereclaims", &forged).await.is_empty());
    let machines = Selector::Field("status.observedEndpoint", "10.5.0.7".to_owned());
    assert!(names(&live, "talosmachines", &machines).await.is_empty());
    let labelled = ListParams::default().labels("page=yes");
    let now = DeleteParams::default();
    let gone = reclaims.delete_collection(&now, &labelled);
    gone.await.expect("they go");
}

/// Uses the permissions of the controller's account, which may get Nodes but not list them.
#[tokio::test]
async fn a_node_reports_its_system_uuid() {
    let world = World::shared().await;
    let admin: Api<Node> = Api::all(world.plane.client().await.expect("a client"));
    let uuid = "4c4c4544-0042-3510-8052-b4c04f463133";
    let info = json!({
        "systemUUID": uuid, "machineID": "", "bootID": "", "kernelVersion": "", "osImage": "", "architecture": "",
        "containerRuntimeVersion": "", "kubeletVersion": "", "kubeProxyVersion": "", "operatingSystem": "",
    });
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "worker-a"}});
    let node = serde_json::from_value(node).expect("a Node");
    let params = PostParams::default();
    admin.create(&params, &node).await.expect("it is made");
    let live = world.live().await;
    // Before the kubelet reports, the Node exists without a UUID.
    let silent = live.node_system_uuid("worker-a").await.expect("a look");
    assert!(silent.is_none_or(|uuid| uuid.is_empty()));
    let status = Patch::Merge(json!({"status": {"nodeInfo": info}}));
    let params = PatchParams::default();
    let patched = admin.patch_status("worker-a", &params, &status);
    patched.await.expect("its status is written");
    let output = live.node_system_uuid("worker-a").await;
    assert_eq!(output, Ok(Some(uuid.to_owned())));
    let now = DeleteParams::default();
    admin
        .delete("worker-a", &now)
        .await
        .expect("delete the object");
}

#[tokio::test]
async fn missing_objects_are_not_errors() {
    let world = World::shared().await;
    let live = world.live().await;
    assert_eq!(live.secret_type(NAMESPACE, "nothing").await, Ok(None));
    assert_eq!(
        live.bundle(NAMESPACE, "nothing").await,
        Ok(BundleLookup::NoSecret)
    );
    assert_eq!(live.node_system_uuid("nothing").await, Ok(None));
    let sound = live.bundle(NAMESPACE, "prod-bundle").await;
    assert!(matches!(sound, Ok(BundleLookup::Sound { .. })), "{sound:?}");
    let both = live.bundle_with_defect(NAMESPACE, "prod-bundle").await;
    assert_eq!(both.map(|(bundle, _)| bundle), sound);
    assert_eq!(live.is_terminating(NAMESPACE).await, Ok(false));
}
