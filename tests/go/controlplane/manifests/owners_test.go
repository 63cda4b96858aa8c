package manifests

import (
	"path/filepath"
	"strings"
	"testing"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

// Policies restrict fields of an object and the Secrets that operators may create, because RBAC cannot. They also apply without the
// webhook.
func TestFieldPermissionsWithoutWebhook(t *testing.T) {
	plane := withoutWebhook(t)
	plane.Kubectl(t, "create", "-f", filepath.Join(examples(), "talosetcdbackup.yaml"))
	plane.KubectlInput(t, cluster, "create", "-f", "-") // no discovery, no install image
	plane.KubectlInput(t, machine(waits, "Pending"), "create", "-f", "-")

	const (
		noUpdate    = `beyond spec.discovery.addresses: requires verb "update" on it (granted by role ichor-admin)`
		noImage     = "cannot set spec.talosUpgrade.image"
		noInstaller = `cannot change spec.install.image of machines in namespace ichor-system: requires verb "update" on talosclusters.ichor.maesh.dev`
		noSecret    = "can create only Secrets of type ichor.maesh.dev/talosconfig"
	)
	change := func(kind, how, patch string) []string {
		name := map[string]string{"taloscluster": "prod", "talosetcdbackup": "nightly"}[kind]
		return []string{"patch", kind, name, "-n", "ichor-system", "--type=" + how, "-p", patch}
	}
	applied := func(spec string) string {
		return "apiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosCluster\nmetadata: {name: prod, namespace: ichor-system}\nspec: " + spec
	}
	installs := func(spec string) []string { return patched("talosmachine", waits, `{"spec":{`+spec+`}}`) }
	apply := []string{"apply", "--server-side", "--field-manager=ichor", "-f", "-"}
	upgrade := func(name, image string) string {
		return "apiVersion: ichor.maesh.dev/v1alpha1\nkind: TalosOperation\nmetadata: {name: " + name + ", namespace: ichor-system}\n" +
			"spec: {clusterRef: {name: prod}, kind: talosUpgrade, talosUpgrade: {version: v1.13.6" + image + "}}"
	}
	secret := func(name, typed, data string) string {
		return "apiVersion: v1\nkind: Secret\nmetadata: {" + name + ", namespace: ichor-system}\ntype: " + typed + "\nstringData: " + data
	}
	const talosconfig = "ichor.maesh.dev/talosconfig"

	inForce(t, plane, noUpdate, "", append(change("taloscluster", "merge", `{"spec":{"installImage":"i"}}`), olga[0])...)
	inForce(t, plane, noImage, upgrade("probe", ", image: i"), append(create, olga[0])...)
	inForce(t, plane, noInstaller, "", append(installs(`"install":{"image":"i"}`), april[0])...)
	inForce(t, plane, noSecret, secret("name: probe", "Opaque", "{}"), append(create, olga[0])...)

	attempts(t, plane, []attempt{
		{"the first address", olga, apply, applied("{discovery: {addresses: [10.5.0.7]}}"), ""},
		{"a contract other than the default of admission", olga,
			change("taloscluster", "merge", `{"spec":{"versionContract":"v1.1","discovery":{"addresses":["10.5.0.7","10.5.0.8"]}}}`), "", noUpdate},
		{"the default contract of admission with an address", olga,
			change("taloscluster", "merge", `{"spec":{"versionContract":"v1.13","discovery":{"addresses":["10.5.0.7","10.5.0.8"]}}}`), "", ""},
		{"a later change of the contract", olga, change("taloscluster", "merge", `{"spec":{"versionContract":"v1.12"}}`), "", noUpdate},
		{"a label", olga, change("taloscluster", "merge", `{"metadata":{"labels":{"a":"b"}}}`), "", ""},
		{"endpoint", olga, change("taloscluster", "merge", `{"spec":{"endpoint":"https://10.5.0.66:6443"}}`), "", noUpdate},
		{"install image", olga, change("taloscluster", "json", `[{"op":"add","path":"/spec/installImage","value":"evil"}]`), "", noUpdate},
		{"install image, server-side apply", olga, apply, applied("{installImage: evil, discovery: {addresses: [10.5.0.9]}}"), noUpdate},
		{"networks in addition to addresses", olga, change("taloscluster", "merge", `{"spec":{"discovery":{"cidrs":["10.5.0.0/24"]}}}`), "", noUpdate},
		{"a removed field", olga, change("taloscluster", "json", `[{"op":"remove","path":"/spec/versionContract"}]`), "", noUpdate},
		{"removed addresses", olga, change("taloscluster", "merge", `{"spec":{"discovery":null}}`), "", ""},
		{"pause", olga, change("taloscluster", "merge", `{"spec":{"paused":true}}`), "", noUpdate},
		{"install image by an admin", ada, change("taloscluster", "merge", `{"spec":{"installImage":"ours"}}`), "", ""},
		{"backup now", olga, change("talosetcdbackup", "merge", `{"metadata":{"annotations":{"ichor.maesh.dev/backup-now":"true"}}}`), "", ""},
		// Two policies refuse this change, and either message may come first.
		{"destination of backups", olga, change("talosetcdbackup", "merge", `{"spec":{"destination":{"s3":{"bucket":"mine"}}}}`), "", "cannot "},
		{"encryption of backups", olga, change("talosetcdbackup", "merge", `{"spec":{"encryption":null}}`), "", noUpdate},
		{"destination of backups, by an admin", ada, change("talosetcdbackup", "merge", `{"spec":{"destination":{"s3":{"bucket":"ours"}}}}`), "", ""},
		{"an upgrade", olga, create, upgrade("one", ""), ""},
		{"an upgrade to another image", olga, create, upgrade("two", ", image: evil"), noImage},
		{"a downgrade", olga, create, upgrade("four", ", downgrade: true"), "cannot downgrade Talos"},
		{"a downgrade, by an admin", ada, create, upgrade("five", ", downgrade: true"), ""},
		{"an upgrade to another image, by an admin", ada, create, upgrade("three", ", image: ours"), ""},
		{"an installer image of a machine", april, installs(`"install":{"image":"evil"}`), "", noInstaller},
		{"the disk of a machine", april, installs(`"install":{"disk":"/dev/sdb"}`), "", ""},
		{"another cluster for a machine", april, installs(`"clusterRef":{"name":"lab"}`), "", ""},
		{"an installer image of a machine, by an admin", ada, installs(`"install":{"image":"ours"}`), "", ""},
		{"another installer image of a machine", april, installs(`"install":{"image":"evil"}`), "", noInstaller},
		{"no installer image of a machine", april, installs(`"install":{"image":null}`), "", noInstaller},
		{"another cluster for a machine with an image", april, installs(`"clusterRef":{"name":"prod"}`), "", noInstaller},
		{"the disk of a machine with an image", april, installs(`"install":{"disk":"/dev/sdc"}`), "", ""},
		{"a new machine with an image, by an admin", ada, create, strings.Replace(machine(joined, "Pending"), "/dev/sda", "/dev/sda, image: ours", 1), ""},
		{"a patch", olga, []string{"create", "-f", filepath.Join(examples(), "talosconfigpatch.yaml")}, "", "cannot create resource"},
		{"a talosconfig", olga, create, secret("generateName: reclaim-talosconfig-", talosconfig, "{talosconfig: x}"), ""},
		{"a talosconfig with a fixed name", olga, create, secret("name: reclaim-talosconfig-a", talosconfig, "{talosconfig: x}"), ""},
		{"a talosconfig under the name of the serving certificate", olga, create, secret("name: ichor-webhook-tls", talosconfig, "{}"), noSecret},
		{"a talosconfig under the name of a bundle", olga, create, secret("name: prod", talosconfig, "{talosconfig: x}"), noSecret},
		{"a talosconfig under any name, by an admin", ada, create, secret("name: lab-talosconfig", talosconfig, "{talosconfig: x}"), ""},
		{"a talosconfig with a bundle", olga, create, secret("name: reclaim-talosconfig-b", talosconfig, "{talosconfig: x, bundle: z}"), noSecret},
		{"a bundle", olga, create, secret("name: b", "Opaque", "{bundle: z}"), noSecret},
		{"a serving certificate", olga, create, secret("name: ichor-webhook-other", "kubernetes.io/tls", "{tls.crt: x, tls.key: z}"), noSecret},
		{"a token of the controller's account", olga, create, strings.Replace(secret("name: c", "kubernetes.io/service-account-token", "{}"),
			"{name: c", "{name: c, annotations: {kubernetes.io/service-account.name: ichor-controller}", 1), noSecret},
		{"a bundle by an admin", ada, create, secret("name: b", "Opaque", "{bundle: z}"), ""},
		{"the controller's own certificate", []string{controller}, create, secret("name: ichor-webhook-tls", "kubernetes.io/tls", "{tls.crt: x, tls.key: z}"), ""},
		{"another Secret of the controller", []string{controller}, create, secret("name: d", "Opaque", "{}"), noSecret},
		{"change of a Secret", olga, apply, secret("name: b", "Opaque", "{bundle: mine}"), "cannot patch resource"},
	})
	t.Run("Secrets in other namespaces are not restricted", func(t *testing.T) {
		defer plane.Kubectl(t, "delete", "role/maker", "rolebinding/maker", "secret/any", "-n", "default")
		plane.Kubectl(t, "create", "role", "maker", "-n", "default", "--verb=create", "--resource=secrets")
		plane.Kubectl(t, "create", "rolebinding", "maker", "-n", "default", "--role=maker", "--user=olga")
		plane.Kubectl(t, "create", "secret", "generic", "any", "-n", "default", "--from-literal=a=b", olga[0])
	})
}

// Adding an owner reference requires the verb "delete" on the object, because the garbage collector deletes objects with their owners. All
// controllers of kube-controller-manager may share one account, so its deletions are allowed only if the namespace is being deleted, as in
// TestUninstallWithKustomize.
func TestOwnerReferencesWithoutWebhook(t *testing.T) {
	plane := withoutWebhook(t)
	for _, example := range []string{"talosetcdbackup.yaml", "talosstorage.yaml", "talosconfigpatch.yaml", "machinereclaim.yaml"} {
		plane.Kubectl(t, "create", "-f", filepath.Join(examples(), example))
	}
	plane.KubectlInput(t, cluster, "create", "-f", "-")
	plane.KubectlInput(t, machine(joined, "Approved"), "create", "-f", "-")
	plane.KubectlInput(t, machine(waits, "Pending"), "create", "-f", "-")
	plane.KubectlInput(t, operation("name: reboot", "reboot", "node: {name: cp-1}"), "create", "-f", "-")
	plane.Kubectl(t, "create", "configmap", "there", "-n", "ichor-system")
	defer plane.Kubectl(t, "delete", "configmap", "there", "-n", "ichor-system")
	uid := plane.Kubectl(t, "get", "configmap", "there", "-n", "ichor-system", "-o", "jsonpath={.metadata.uid}")
	noDelete := func(resource string) string {
		return `" cannot set metadata.ownerReferences (the garbage collector deletes an object with its owners) in namespace ichor-system: requires verb "delete" on ` +
			resource + `.ichor.maesh.dev (granted by role ichor-admin)`
	}
	reference := func(name, uid, more string) string {
		return `{"apiVersion":"v1","kind":"ConfigMap","name":"` + name + `","uid":"` + uid + `"` + more + `}`
	}
	owned := func(references ...string) string {
		return `{"metadata":{"ownerReferences":[` + strings.Join(references, ",") + `]}}`
	}
	gone, there := reference("gone", waits, ""), reference("there", uid, "")
	const abandoned = `{"metadata":{"annotations":{"ichor.maesh.dev/abandon":"true"}}}`
	const retried = `{"metadata":{"annotations":{"ichor.maesh.dev/retry":"true"}}}`
	inForce(t, plane, noDelete("talosclusters"), "", append(patched("taloscluster", "prod", owned(gone)), olga...)...)
	// ed may write every object, but has no right to delete.
	for resource := range exampleFiles(t, plane) {
		names := strings.Fields(plane.Kubectl(t, "get", resource, "-n", "ichor-system", "-o", "jsonpath={.items[*].metadata.name}"))
		if len(names) == 0 {
			continue
		}
		attempts(t, plane, []attempt{{"an owner of " + resource, ed, patched(resource, names[0], owned(gone)), "", noDelete(resource)}})
	}
	manager := []string{"--as=system:kube-controller-manager", everyRight}
	deleted := func(kind, name string) []string {
		return []string{"delete", kind, name, "-n", "ichor-system", "--wait=false"}
	}
	attempts(t, plane, []attempt{
		{"creation with an owner", ed, create, strings.Replace(machine(runs, "Pending"), "name: ", `ownerReferences: [`+gone+`], name: `, 1), noDelete("talosmachines")},
		{"of a machine, by an operator", olga, patched("talosmachine", joined, owned(gone)), "", noDelete("talosmachines")},
		{"of a machine, with another change", olga, patched("talosmachine", joined, `{"metadata":{"ownerReferences":[`+gone+`]},"spec":{"upgradeHold":"disk"}}`), "", noDelete("talosmachines")},
		{"of a backup, by an operator", olga, patched("talosetcdbackup", "nightly", owned(gone)), "", noDelete("talosetcdbackups")},
		{"of an operation, which an operator may delete", olga, patched("talosoperation", "reboot", owned(there)), "", ""},
		{"of a cluster, by an admin", ada, patched("taloscluster", "prod", owned(there)), "", ""},
		{"the same change again", olga, patched("taloscluster", "prod", owned(there)), "", ""},
		{"with flags", olga, patched("taloscluster", "prod", owned(reference("there", uid, `,"blockOwnerDeletion":false`))), "", ""},
		{"another name", olga, patched("taloscluster", "prod", owned(reference("other", uid, ""))), "", noDelete("talosclusters")},
		{"another uid", olga, patched("taloscluster", "prod", owned(reference("there", waits, ""))), "", noDelete("talosclusters")},
		{"one more", olga, patched("taloscluster", "prod", owned(there, gone)), "", noDelete("talosclusters")},
		{"none", olga, patched("taloscluster", "prod", owned()), "", ""},
		{"abandoned by an operator", olga, patched("taloscluster", "prod", abandoned), "", `cannot abandon clusters in namespace ichor-system: requires verb "approve" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)`},
		{"retried by an operator", olga, patched("taloscluster", "prod", retried), "", `cannot retry the Bootstrap of clusters in namespace ichor-system: requires verb "approve" on talosclusters.ichor.maesh.dev (granted by role ichor-admin)`},
		{"retried by an admin", ada, patched("taloscluster", "prod", retried), "", ""},
		{"a discovery by an operator", olga, patched("taloscluster", "prod", strings.Replace(retried, "retry", "discover-now", 1)), "", ""},
		{"abandoned by a user who may write every object", ed, patched("taloscluster", "prod", abandoned), "", "cannot abandon clusters"},
		{"an approved machine by the garbage collector", manager, deleted("talosmachine", joined), "", "is an approved machine of cluster prod and cannot be deleted"},
		{"a cluster by the garbage collector", manager, deleted("taloscluster", "prod"), "", `TalosCluster "prod" cannot be deleted by the garbage collector`},
		{"an approved machine by an admin", ada, deleted("talosmachine", joined), "", "is an approved machine of cluster prod and cannot be deleted"},
		{"a machine that is not approved", ada, deleted("talosmachine", waits), "", ""},
		{"a cluster that is abandoned by an admin", ada, patched("taloscluster", "prod", abandoned), "", ""},
		{"a label of the abandoned cluster", olga, patched("taloscluster", "prod", `{"metadata":{"labels":{"a":"b"}}}`), "", ""},
	})
	t.Run("a write to the status does not change metadata", func(t *testing.T) {
		plane.Kubectl(t, append(patched("talosmachine", joined, owned(gone)), "--subresource=status", controller, everyRight)...)
		if owners := plane.Kubectl(t, "get", "talosmachine", joined, "-n", "ichor-system", "-o", "jsonpath={.metadata.ownerReferences}"); owners != "" {
			t.Error(owners)
		}
	})
	t.Run("the garbage collector removes the reference to a deleted owner", func(t *testing.T) {
		plane.Kubectl(t, append(patched("taloscluster", "prod", owned(there, gone)), ada...)...)
		owners := []string{"get", "taloscluster", "prod", "-n", "ichor-system", "-o", "jsonpath={.metadata.ownerReferences[*].name}"}
		planetest.Eventually(t, func() (string, bool) {
			names := plane.Kubectl(t, owners...)
			return "the owners are still " + names, names == "there"
		})
	})
}
