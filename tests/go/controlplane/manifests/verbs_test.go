package manifests

import (
	"fmt"
	"strings"
	"testing"
)

const (
	waits, joined, runs = "9f0c0000-0042-3510-8052-b4c04f463134", "9f0c0000-0042-3510-8052-b4c04f463135", "4c4c4544-0042-3510-8052-b4c04f463133"
	print1, print2      = "5MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU=", "6MyYvGEYNLhaDCqSeI9zIZPmSsO3a7hQnaMsmcjM2aU="
)

func of(kind, metadata, spec string) string {
	return "apiVersion: ichor.maesh.dev/v1alpha1\nkind: " + kind + "\nmetadata: {" + metadata + ", namespace: ichor-system}\nspec: " + spec + "\n"
}

func machine(uuid, approval string) string {
	return of("TalosMachine", "name: "+uuid, fmt.Sprintf(`{approval: %s, clusterRef: {name: prod}, role: worker, identity: {uuid: %s, serial: S},`+
		` endpoint: 10.5.0.9, install: {disk: /dev/sda}, maintenanceFingerprint: %s}`, approval, uuid, print1))
}

func operation(metadata, kind, block string) string {
	return of("TalosOperation", metadata, "{clusterRef: {name: prod}, kind: "+kind+", "+block+"}")
}

func access(metadata string) string {
	return of("TalosAccessRequest", metadata, `{clusterRef: {name: prod}, role: "os:reader", reason: a disk, duration: 8h,`+
		` csr: "-----BEGIN CERTIFICATE REQUEST-----\nAAAA\n-----END CERTIFICATE REQUEST-----\n"}`)
}

func by(annotations string) string {
	var written []string
	for _, one := range strings.Split(annotations, ",") {
		written = append(written, "ichor.maesh.dev/"+one)
	}
	return "annotations: {" + strings.Join(written, ", ") + "}"
}

func patched(resource, name, patch string) []string {
	return []string{"patch", resource, name, "-n", "ichor-system", "--type=merge", "-p", patch}
}

var create = []string{"create", "-f", "-"}

// TestApproveWithoutWebhook tests who may approve machines, and change approved ones.
func TestApproveWithoutWebhook(t *testing.T) {
	plane := withoutWebhook(t)
	const (
		noApprove = `" cannot approve machines in namespace ichor-system: requires verb "approve" on talosmachines.ichor.maesh.dev (granted by role ichor-approver)`
		noChange  = `" cannot change clusterRef, role, endpoint, hostname, network, install, maintenanceFingerprint, adopted, taints or node-role labels of machines in namespace ichor-system: requires verb "approve"`
		noLabel   = `" cannot change metadata.labels of machines in namespace ichor-system: requires verb "approve"`
		noBack    = `" cannot revoke the approval of machines in namespace ichor-system: requires verb "approve" on talosmachines.ichor.maesh.dev (granted by role ichor-approver)`
		noConsent = `the approval of a machine cannot be revoked without the annotation ichor.maesh.dev/abandon: the machine keeps running with the keys of the cluster. ` +
			`To remove it: ichor machine remove ` + joined + `. To revoke only the approval: kubectl annotate talosmachine ` + joined + ` -n ichor-system ichor.maesh.dev/abandon=true, then change spec.approval`
		abandonedYet = `a machine with the annotation ichor.maesh.dev/abandon=true cannot be approved, because it could be deleted while it runs with the keys of its cluster: `
		inUse        = `) is an approved machine of cluster prod and cannot be deleted: it would keep running with the keys of the cluster`
		noAbandon    = `" cannot abandon machines in namespace ichor-system: requires verb "approve"`
		approved     = `{"spec":{"approval":"Approved"}}`
		labelled     = `{"metadata":{"labels":{"a":"b"}}}`
		abandoned    = `{"metadata":{"annotations":{"ichor.maesh.dev/abandon":"true"}}}`
	)
	change := func(name, patch string) []string { return patched("talosmachine", name, patch) }
	spec := func(name, field string) []string { return change(name, `{"spec":{`+field+`}}`) }
	inForce(t, plane, noApprove, machine(waits, "Approved"), append(create, ed...)...)
	attempts(t, plane, []attempt{
		{"created approved without the verb", ed, create, machine(joined, "Approved"), noApprove},
		{"created approved by an admin", ada, create, machine(joined, "Approved"), ""},
		{"created without approval", ed, create, machine(waits, "Pending"), ""},
		{"a route before the approval", olga, spec(waits, `"network":{"routes":[{"gateway":"10.5.0.66"}]}`), "", noChange},
		{"another cluster before the approval", olga, spec(waits, `"clusterRef":{"name":"lab"}`), "", noChange},
		{"a label before the approval", olga, change(waits, `{"metadata":{"labels":{"a":"b"}}}`), "", noLabel},
		{"changes before the approval, by an approver", april, spec(waits, `"endpoint":"10.5.0.8","role":"controlplane"`), "", ""},
		{"approved by an operator", olga, change(waits, approved), "", noApprove},
		{"approved by a user who may write every object", ed, change(waits, approved), "", noApprove},
		{"approved by a viewer", vera, change(waits, approved), "", "cannot patch resource"},
		{"approved through server-side apply", olga, []string{"apply", "--server-side", "--force-conflicts", "-f", "-"}, machine(waits, "Approved"), noApprove},
		{"approved by an approver", april, change(waits, approved), "", ""},
		{"another endpoint", olga, spec(joined, `"endpoint":"10.5.0.66"`), "", noChange},
		{"no endpoint", olga, spec(joined, `"endpoint":null`), "", noChange},
		{"another hostname", olga, spec(joined, `"hostname":"renamed"`), "", noChange},
		{"another network", olga, spec(joined, `"network":{"addressing":"static","addresses":["10.5.0.66/24"]}`), "", noChange},
		{"another disk", olga, spec(joined, `"install":{"disk":"/dev/sdb"}`), "", noChange},
		{"another fingerprint", olga, spec(joined, `"maintenanceFingerprint":"`+print2+`"`), "", noChange},
		{"adopted afterwards", olga, spec(joined, `"adopted":true`), "", noChange},
		{"a taint", olga, spec(joined, `"taints":[{"key":"a","effect":"NoSchedule"}]`), "", noChange},
		{"a role of the Node", olga, spec(joined, `"labels":{"node-role.kubernetes.io/storage":""}`), "", noChange},
		{"a role of the Node by an approver", april, spec(joined, `"labels":{"node-role.kubernetes.io/storage":""}`), "", ""},
		{"the role with another value", olga, spec(joined, `"labels":{"node-role.kubernetes.io/storage":"a"}`), "", noChange},
		{"no role of the Node", olga, spec(joined, `"labels":null`), "", noChange},
		{"fields that need no approval", olga, spec(joined, `"upgradeHold":"disk","paused":true,"labels":{"a":"b"}`), "", ""},
		{"the same changes by an approver", april, spec(joined, `"maintenanceFingerprint":"`+print2+`","endpoint":"10.5.0.66","hostname":"renamed"`), "", ""},
		{"revoked by an operator", olga, spec(joined, `"approval":"Rejected"`), "", noBack},
		{"set back to Pending", olga, spec(joined, `"approval":"Pending"`), "", noBack},
		{"revoked and abandoned by an operator", olga, change(joined, `{"metadata":{"annotations":{"ichor.maesh.dev/abandon":"true"}},"spec":{"approval":"Pending"}}`), "", noBack},
		{"revoked through server-side apply", olga, []string{"apply", "--server-side", "--force-conflicts", "-f", "-"}, machine(joined, "Pending"), noBack},
		{"revoked without the annotation", april, spec(joined, `"approval":"Rejected"`), "", noConsent},
		{"deleted by an admin", ada, []string{"delete", "talosmachine", joined, "-n", "ichor-system"}, "", inUse},
		{"revoked with the annotation", april, change(joined, `{"metadata":{"annotations":{"ichor.maesh.dev/abandon":"true"}},"spec":{"approval":"Rejected"}}`), "", ""},
		{"approved again by an operator", olga, change(joined, approved), "", noApprove},
		{"approved again and still abandoned", april, change(joined, approved), "", abandonedYet + "kubectl annotate talosmachine " + joined + " -n ichor-system ichor.maesh.dev/abandon-, then approve"},
		{"created approved and abandoned", ada, create, strings.Replace(machine(runs, "Approved"), "name: ", `annotations: {ichor.maesh.dev/abandon: "true"}, name: `, 1), abandonedYet + "create it without the annotation"},
		{"approved again", april, change(joined, `{"metadata":{"annotations":null},"spec":{"approval":"Approved"}}`), "", ""},
		{"abandoned by an operator", olga, change(waits, abandoned), "", noAbandon},
		{"abandoned at creation", ed, create, strings.Replace(machine(runs, "Pending"), "name: ", `annotations: {ichor.maesh.dev/abandon: "true"}, name: `, 1), noAbandon},
		{"the annotation with another value", olga, change(waits, strings.Replace(abandoned, "true", "yes", 1)), "", ""},
		{"abandoned by an approver", april, change(waits, abandoned), "", ""},
		{"a label of an abandoned machine", olga, change(waits, `{"metadata":{"labels":{"a":"b"}}}`), "", noLabel},
		{"another annotation of an abandoned machine", olga, change(waits, `{"metadata":{"annotations":{"a":"b"}}}`), "", ""},
		{"the annotation removed", olga, change(waits, `{"metadata":{"annotations":null}}`), "", ""},
		{"an approved machine", ada, create, machine(runs, "Approved"), ""},
		{"a label", olga, change(runs, labelled), "", noLabel},
		{"the machine is configured", []string{controller, everyRight}, append(change(runs, `{"status":{"appliedHash":"a"}}`), "--subresource=status"), "", ""},
		{"another endpoint after the configuration", olga, spec(runs, `"endpoint":"10.5.0.7"`), "", noChange},
		{"revoked after the configuration", olga, spec(runs, `"approval":"Rejected"`), "", noBack},
		{"machines in other namespaces", nil, []string{"create", "--dry-run=server", "-f", "-"}, strings.Replace(machine(runs, "Approved"), "ichor-system", "default", 1), ""},
	})
}

// TestWipeWithoutWebhook tests who may wipe machines in use.
func TestWipeWithoutWebhook(t *testing.T) {
	plane := withoutWebhook(t)
	refused := func(doing string) string {
		return `" cannot ` + doing + ` in namespace ichor-system: requires verb "wipe" on talosmachines.ichor.maesh.dev (granted by role ichor-admin)`
	}
	node := func(machine string) string { return "node: {name: cp-1, machine: " + machine + ", confirm: cp-1}" }
	const (
		restore = "etcdRestore: {backupRef: {name: nightly}, snapshot: s1, confirm: prod}"
		replace = "replaceControlPlane: {machine: " + runs + ", replacement: " + waits + ", confirm: " + runs + "}"
	)
	confirm := patched("talosoperation", "ada", `{"spec":{"confirmDataLoss":["shop/db"]}}`)
	inForce(t, plane, refused("reset machines"), operation("name: probe", "reset", node(runs)), append(create, ed...)...)
	attempts(t, plane, []attempt{
		{"a reboot", olga, create, operation("name: reboot", "reboot", "node: {name: cp-1}"), ""},
		{"reset", olga, create, operation("name: a", "reset", node(runs)), refused("reset machines")},
		{"reset, generated name", olga, create, operation("generateName: a-", "reset", "node: {name: cp-1, confirm: cp-1}"), refused("reset machines")},
		{"reset, server-side apply", olga, []string{"apply", "--server-side", "-f", "-"}, operation("name: a", "reset", node(runs)), refused("reset machines")},
		{"remove", olga, create, operation("name: a", "remove", node(runs)), refused("remove machines")},
		{"replaceControlPlane", olga, create, operation("name: a", "replaceControlPlane", replace), refused("replace control planes")},
		{"etcdRestore", olga, create, operation("name: a", "etcdRestore", restore), refused("restore etcd")},
		{"by a user who may write every object", ed, create, operation("name: a", "remove", node(runs)), refused("remove machines")},
		{"by an approver", april, create, operation("name: a", "remove", node(runs)), "cannot create resource"},
		{"the machine that the user may wipe", wim, create, operation("name: one", "reset", node(runs)), ""},
		{"a replacement of this machine", wim, create, operation("name: replace", "replaceControlPlane", replace), ""},
		{"another machine", wim, create, operation("name: other", "reset", node(joined)), refused("reset machines")},
		{"a machine by its hostname", wim, create, operation("name: any", "reset", "node: {name: cp-1, confirm: cp-1}"), refused("reset machines")},
		{"a restore by a user who may wipe one machine", wim, create, operation("name: restore", "etcdRestore", restore), refused("restore etcd")},
		{"with the verb alone", wanda, create, operation("name: wanda", "etcdRestore", restore), ""},
		{"by an admin", ada, create, operation("name: ada", "remove", node(runs)), ""},
		{"a loss of data, confirmed by an operator", olga, confirm, "", refused("remove machines")},
		{"another finding of a wipe, accepted by an operator", olga, patched("talosoperation", "ada", `{"spec":{"accept":[{"setting":"closedBudget","value":"shop/db"}]}}`), "", refused("remove machines")},
		{"a loss of data, confirmed by an admin", ada, confirm, "", ""},
	})

	const (
		retry  = `{"metadata":{"annotations":{"ichor.maesh.dev/retry":"true"}}}`
		rotate = "caRotation: {secretRef: {name: new}, kubernetes: true"
	)
	change := func(name, patch string) []string { return patched("talosoperation", name, patch) }
	fail := func(name, stage string) attempt {
		status := `{"status":{"phase":"Paused","failureReason":"too late","stage":` + stage + `}}`
		return attempt{name + " fails", []string{controller, everyRight}, append(change(name, status), "--subresource=status"), "", ""}
	}
	attempts(t, plane, []attempt{
		fail("one", "null"),
		{"an expired reset, resumed by an operator", olga, change("one", retry), "", refused("reset machines")},
		{"an expired reset, resumed by an admin", ada, change("one", retry), "", ""},
		{"paused by an operator", olga, change("one", `{"spec":{"paused":true}}`), "", ""},
		{"the pause lifted by an operator", olga, change("one", `{"spec":{"paused":null}}`), "", refused("reset machines")},
		{"the annotation removed by an operator", olga, change("one", `{"metadata":{"annotations":null}}`), "", ""},
		{"the pause lifted with the verb for this machine", wim, change("one", `{"spec":{"paused":false}}`), "", ""},
		{"cancelled by an operator", olga, []string{"delete", "talosoperation", "one", "-n", "ichor-system"}, "", ""},
		fail("replace", `"join"`),
		{"a replacement during its join", olga, change("replace", retry), "", refused("replace control planes")},
		fail("wanda", `"wipe again"`),
		{"a restore during its wipe", olga, change("wanda", retry), "", refused("restore etcd")},
		fail("wanda", `"recover"`),
		{"a restore after its wipe", olga, change("wanda", retry), "", ""},
		{"a rotation of one CA", ada, create, operation("name: single", "caRotation", rotate+"}"), ""},
		fail("single", `"kubernetes-accept"`),
		{"a rotation in its first pass", olga, change("single", retry), "", refused("rotate CAs")},
		{"a rotation of both CAs", ada, create, operation("name: both", "caRotation", rotate+", talos: true}"), ""},
		fail("both", `"kubernetes-accept"`),
		{"a rotation in its fourth pass", olga, change("both", retry), "", ""},
		{"an upgrade", olga, create, operation("name: upgrade", "talosUpgrade", "talosUpgrade: {version: v1.14.3}"), ""},
		fail("upgrade", "null"),
		{"a failed upgrade, resumed by an operator", olga, change("upgrade", retry), "", ""},
	})
}

// TestAccessRequestsWithoutWebhook tests who may approve access requests, and which users are recorded.
func TestAccessRequestsWithoutWebhook(t *testing.T) {
	plane := withoutWebhook(t)
	const (
		noDecision = `" cannot approve or deny access to the Talos API in namespace ichor-system: requires verb "approve" on talosaccessrequests.ichor.maesh.dev (granted by role ichor-approver)`
		nobody     = "the requester is not recorded, so nobody can approve or deny the request; create another TalosAccessRequest"
		own        = "created this request and cannot approve or deny it; ask another person with role ichor-approver"
		byHand     = " is set by admission and cannot be set or changed by hand"
	)
	decide := func(name, approval string) []string {
		return patched("talosaccessrequest", name, `{"spec":{"approval":"`+approval+`"}}`)
	}
	annotate := func(name, annotation string) []string {
		return []string{"annotate", "--overwrite", "talosaccessrequest", name, "-n", "ichor-system", "ichor.maesh.dev/" + annotation}
	}
	asUID := func(who []string, uid string) []string { return append([]string{"--as-uid=" + uid}, who...) }
	inForce(t, plane, byHand, access("name: probe, "+by("requested-by: mallory")), append(create, olga...)...)
	attempts(t, plane, []attempt{
		{"without an approval and without the verb", ada, create, strings.Replace(access("name: a"), "8h", "1h, inspect: true", 1), `requires verb "inspect"`},
		{"without a recorded requester", olga, create, access("name: nameless"), ""},
		{"with another requester", olga, create, access("name: a, " + by("requested-by: mallory")), "requested-by" + byHand},
		{"with the uid of another user", asUID(olga, "1"), create, access("name: a, " + by("requested-by: olga,requested-by-uid: \"2\"")), "requested-by-uid" + byHand},
		{"a decision ID at creation", olga, create, access("name: a, " + by("decision-id: x")), "decision-id" + byHand},
		{"decided at creation", olga, create, access("name: a, " + by("decided-by: olga")), "decided-by" + byHand},
		{"with an invalid request ID", olga, create, access("name: a, " + by("request-id: x")), "request-id" + byHand},
		{"with the annotations of admission", asUID(olga, "1"), create, access("name: hers, " + by("requested-by: olga,requested-by-uid: \"1\",request-id: "+waits)), ""},
		{"by an admin", ada, create, access("name: own, " + by("requested-by: ada")), ""},
		{"by a user who may write every object", ed, decide("hers", "Approved"), "", noDecision},
		{"by an operator", olga, decide("hers", "Approved"), "", "cannot patch resource"},
		{"approved without a recorded requester", april, decide("nameless", "Approved"), "", nobody},
		{"one's own", ada, decide("own", "Approved"), "", own},
		{"approved by the requester under another name", asUID(april, "1"), decide("hers", "Approved"), "", own},
		{"another requester", ada, annotate("own", "requested-by=olga"), "", "requested-by" + byHand},
		{"the requester removed", ada, annotate("own", "requested-by-"), "", "requested-by" + byHand},
		{"or added", ada, annotate("nameless", "requested-by=olga"), "", "requested-by" + byHand},
		{"another approver", ada, annotate("hers", "decided-by=olga"), "", "decided-by" + byHand},
		{"another request ID", ada, annotate("hers", "request-id="+runs), "", "request-id" + byHand},
		{"another annotation", ada, []string{"annotate", "talosaccessrequest", "hers", "-n", "ichor-system", "a=b"}, "", ""},
		{"decided with the name of another user", april, patched("talosaccessrequest", "hers",
			`{"metadata":{"annotations":{"ichor.maesh.dev/decided-by":"ada"}},"spec":{"approval":"Denied"}}`), "", "decided-by" + byHand},
		{"decided by an approver", april, patched("talosaccessrequest", "hers",
			`{"metadata":{"annotations":{"ichor.maesh.dev/decided-by":"april"}},"spec":{"approval":"Denied"}}`), "", ""},
		{"approved by an approver", april, decide("own", "Approved"), "", ""},
	})
}

// TestAuthorsWithoutWebhook tests that only a real edit or decision can name its caller, and nobody else.
func TestAuthorsWithoutWebhook(t *testing.T) {
	plane := withoutWebhook(t)
	const (
		byHand = " is set by admission and cannot be set or changed by hand"
		uuid   = "4c4c4544-0042-3510-8052-b4c04f463177"
		noon   = `"2026-12-01T12:00:00Z"`
		later  = `"2026-12-01T13:00:00Z"`
	)
	stamp := func(verb, user, at string) string {
		return fmt.Sprintf(`"ichor.maesh.dev/%[1]s-by":%[2]s,"ichor.maesh.dev/%[1]s-at":%[3]s`, verb, user, at)
	}
	change := func(resource, name string) func(annotations, spec string) []string {
		return func(annotations, spec string) []string {
			return patched(resource, name, `{"metadata":{"annotations":{`+annotations+`}},"spec":{`+spec+`}}`)
		}
	}
	worker, reboot := change("talosmachine", uuid), change("talosoperation", "reboot")
	named := func(annotations string) string {
		return strings.Replace(machine(uuid, "Pending"), "name: "+uuid, "name: "+uuid+", "+by(annotations), 1)
	}
	inForce(t, plane, byHand, named("edited-by: mallory"), append(create, ada...)...)
	attempts(t, plane, []attempt{
		{"created in another name", ada, create, named("edited-by: olga"), "edited-by" + byHand},
		{"an approver of a pending machine", ada, create, named("decided-by: ada"), "decided-by" + byHand},
		{"created", ada, create, named("edited-by: ada,edited-at: " + noon), ""},
		{"an editor without an edit", april, worker(stamp("edited", `"april"`, later), ""), "", "edited-by" + byHand},
		{"a time without an edit", ada, worker(stamp("edited", `"ada"`, later), ""), "", "edited-at" + byHand},
		{"an edit without an editor", ada, worker(stamp("edited", "null", "null"), `"hostname":"a"`), "", "edited-by" + byHand},
		{"an edit with a bad time", ada, worker(stamp("edited", `"ada"`, `"now"`), `"hostname":"a"`), "", "edited-at" + byHand},
		{"a new time for another editor", april, worker(stamp("edited", `"ada"`, later), `"hostname":"a"`), "", "edited-at" + byHand},
		{"an edit through an earlier webhook", april, worker("", `"hostname":"a"`), "", ""},
		{"an edit", april, worker(stamp("edited", `"april"`, later), `"hostname":"b"`), "", ""},
		{"approved in another name", april, worker(stamp("decided", `"ada"`, noon), `"approval":"Approved"`), "", "decided-by" + byHand},
		{"approved", april, worker(stamp("decided", `"april"`, noon), `"approval":"Approved"`), "", ""},
		{"approved again", ada, worker(stamp("decided", `"ada"`, noon), `"hostname":"c"`), "", "decided-by" + byHand},
		{"an operation", olga, create, operation("name: reboot", "reboot", "node: {name: worker-1}"), ""},
		{"an editor of an operation", olga, reboot(stamp("edited", `"olga"`, noon), `"paused":true`), "", "edited-by" + byHand},
		{"a pause as a decision", olga, reboot(stamp("decided", `"olga"`, noon), `"paused":true`), "", "decided-by" + byHand},
		{"a pause", olga, reboot("", `"paused":true`), "", ""},
		{"resumed", olga, reboot(stamp("decided", `"olga"`, noon), `"paused":false`), "", ""},
		{"without windows", ada, reboot(stamp("decided", `"ada"`, noon), `"ignoreMaintenanceWindows":true`), "", ""},
		{"retried", olga, reboot(stamp("decided", `"olga"`, later)+`,"ichor.maesh.dev/retry":"true"`, ""), "", ""},
		{"a loss confirmed", ada, reboot(stamp("decided", `"ada"`, later), `"confirmDataLoss":["db/data"]`), "", ""},
	})
}

// A user needs the right to get a Secret that Ichor reads for them.
func TestSecretsWithoutWebhook(t *testing.T) {
	plane := withoutWebhook(t)
	noGet := func(name string) string {
		return `" cannot get Secret "` + name + `" in namespace ichor-system, which Ichor would read for them: requires verb "get" on secrets`
	}
	pasted := func(name, secret string) string {
		return of("MachineReclaim", "name: "+name, "{address: 10.5.0.7, credentialSecretRef: {name: "+secret+"}}")
	}
	backup := func(name, bucket string) string {
		return of("TalosEtcdBackup", "name: "+name, `{clusterRef: {name: prod}, schedule: "0 3 * * *", destination: {s3: {endpoint: "https://s3.example.com", bucket: `+
			bucket+`, credentialsSecretRef: {name: theirs}}}}`)
	}
	restore := func(secret string) string {
		return "etcdRestore: {backupRef: {name: nightly}, snapshot: s1, confirm: prod, identitySecretRef: {name: " + secret + "}}"
	}
	change := func(patch string) []string { return patched("talosetcdbackup", "nightly", patch) }
	inForce(t, plane, noGet("theirs"), pasted("probe", "theirs"), append(create, olga...)...)
	attempts(t, plane, []attempt{
		{"a talosconfig", olga, create, pasted("theirs", "theirs"), noGet("theirs")},
		{"a talosconfig that the user may get", mia, create, pasted("mine", "mine"), ""},
		{"a reclaim without a talosconfig", olga, create, named("none"), ""},
		{"a change of a reclaim without the right", wim, patched("machinereclaim", "mine", `{"spec":{"force":true}}`), "", noGet("mine")},
		{"a label of the reclaim", wim, patched("machinereclaim", "mine", `{"metadata":{"labels":{"a":"b"}}}`), "", ""},
		{"a bundle", ed, create, cluster, noGet("prod")},
		{"a bundle by an admin", ada, create, cluster, ""},
		{"a change of a cluster with the same bundle", ed, patched("taloscluster", "prod", `{"spec":{"installImage":"i"}}`), "", ""},
		{"credentials of a bucket", ed, create, backup("nightly", "ours"), noGet("theirs")},
		{"credentials of a bucket, by an admin", ada, create, backup("nightly", "ours"), ""},
		{"another schedule", ed, change(`{"spec":{"schedule":"0 4 * * *"}}`), "", ""},
		{"another bucket with the same credentials", ed, change(`{"spec":{"destination":{"s3":{"bucket":"theirs"}}}}`), "", noGet("theirs")},
		{"the identity for a snapshot", wanda, create, operation("name: a", "etcdRestore", restore("theirs")), noGet("theirs")},
		{"the identity for a snapshot, by an admin", ada, create, operation("name: a", "etcdRestore", restore("theirs")), ""},
	})
}
