package manifests

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// TestRoles checks which rights the roles include and which they do not.
func TestRoles(t *testing.T) {
	plane := withoutWebhook(t)
	const (
		group      = ".ichor.maesh.dev"
		requests   = "machinereclaims" + group
		machines   = "talosmachines" + group
		operations = "talosoperations" + group
		patches    = "talosconfigpatches" + group
		access     = "talosaccessrequests" + group
		storages   = "talosstorages" + group
		webhooks   = "validatingwebhookconfigurations.admissionregistration.k8s.io"
	)
	rights := []struct {
		who, verb, what string
		allowed         bool
	}{
		{"--as=vera", "list", requests, true},
		{"--as=vera", "watch", "talosmachines.ichor.maesh.dev", true},
		{"--as=vera", "list", access, true},
		{"--as=vera", "get", patches, false},
		{"--as=vera", "create", requests, false},
		{"--as=vera", "create", access, false},
		{"--as=vera", "reclaim", requests, false},
		{"--as=vera", "get", "secrets", false},
		{"--as=olga", "reclaim", requests, true},
		{"--as=olga", "create", requests, true},
		{"--as=olga", "patch", requests, true},
		{"--as=olga", "delete", requests, true},
		{"--as=olga", "patch", "talosclusters.ichor.maesh.dev", true},
		{"--as=olga", "create", "talosclusters.ichor.maesh.dev", false},
		{"--as=olga", "patch", requests + "/status", false},
		{"--as=olga", "get", "secrets", false},
		{"--as=olga", "create", "secrets", true},
		{"--as=olga", "patch", "secrets", false},
		{"--as=olga", "update", "secrets", false},
		// A user who can create these objects could take the names that the controller needs.
		{"--as=olga", "create", "leases.coordination.k8s.io", false},
		{"--as=olga", "create", "events.events.k8s.io", false},
		{"--as=olga", "create", "configmaps", false},
		{"--as=olga", "update", "talosclusters" + group, false},
		{"--as=olga", "patch", "talosetcdbackups" + group, true},
		{"--as=olga", "update", "talosetcdbackups" + group, false},
		{"--as=olga", "create", "talosetcdbackups" + group, false},
		{"--as=olga", "get", patches, true},
		{"--as=olga", "create", patches, false},
		{"--as=olga", "patch", patches, false},
		{"--as=olga", "create", operations, true},
		{"--as=olga", "create", storages, false},
		{"--as=olga", "patch", storages, false},
		{"--as=olga", "delete", storages, true},
		{"--as=olga", "patch", machines, true},
		{"--as=olga", "delete", machines, false},
		{"--as=olga", "approve", machines, false},
		{"--as=olga", "wipe", machines, false},
		{"--as=olga", "create", access, true},
		{"--as=olga", "patch", access, false},
		{"--as=olga", "approve", access, false},
		{"--as=april", "approve", machines, true},
		{"--as=april", "patch", machines, true},
		{"--as=april", "create", storages, true},
		{"--as=april", "patch", storages, true},
		{"--as=april", "approve", access, true},
		{"--as=april", "patch", access, true},
		{"--as=april", "wipe", machines, false},
		{"--as=april", "reclaim", requests, false},
		{"--as=april", "create", operations, false},
		{"--as=april", "get", "secrets", false},
		{"--as=ada", "create", patches, true},
		{"--as=ada", "wipe", machines, true},
		{"--as=ada", "approve", machines, true},
		{"--as=ada", "approve", access, true},
		{"--as=ada", "approve", "talosclusters" + group, true},
		{"--as=april", "approve", "talosclusters" + group, false},
		{"--as=olga", "approve", "talosclusters" + group, false},
		{"--as=ada", "reclaim", requests, true},
		{"--as=ada", "update", "talosclusters" + group, true},
		{"--as=ada", "patch", "secrets", true},
		{"--as=ada", "update", requests + "/status", false},
		{"--as=ada", "create", "pods", false},
		{"--as=ada", "create", "pods/eviction", false},
		{"--as=ada", "patch", "nodes", false},
		{"--as=vic", "list", requests, true},
		{"--as=vic", "list", patches, false},
		{"--as=norm", "reclaim", requests, false},
		{"--as=norm", "create", requests, false},
		{controller, "watch", "talosetcdbackups" + group, true},
		{controller, "patch", "talosetcdbackups" + group, true},
		{controller, "update", "talosetcdbackups" + group, false},
		{controller, "update", "talosetcdbackups" + group + "/status", true},
		{controller, "get", "secrets/prod", true},
		{controller, "list", "secrets", false},
		{controller, "update", "secrets/ichor-webhook-tls", true},
		{controller, "update", "secrets/prod", false},
		{controller, "delete", "secrets", false},
		{controller, "update", requests + "/status", true},
		{controller, "update", requests, false},
		{controller, "update", "talosclusters.ichor.maesh.dev", false},
		{controller, "reclaim", requests, false},
		{controller, "delete", "nodes", true},
		{controller, "update", "nodes", true},
		{controller, "list", "pods", true},
		{controller, "patch", "nodes", true},
		{controller, "create", "pods/eviction", true},
		{controller, "list", "poddisruptionbudgets.policy", true},
		{controller, "delete", "pods", false},
		{controller, "create", "pods", false},
		{controller, "update", webhooks + "/ichor", true},
		{controller, "update", webhooks + "/other", false},
	}
	// A controller adds the rules of ichor-viewer to the role "view", which vic has.
	plane.KubectlEventually(t, "", "auth", "can-i", "list", requests, "-n", "ichor-system", "--as=vic")

	reviews := map[string]string{}
	for _, right := range rights {
		reviews[right.who] += review(right.verb, right.what)
	}
	answers := map[string][]string{}
	for who, all := range reviews {
		answers[who] = strings.Fields(plane.KubectlInput(t, all, "create", "--validate=false", "-f", "-", "-o", `jsonpath={.status.allowed}{"\n"}`, who))
	}
	for _, right := range rights {
		answer := answers[right.who][0]
		answers[right.who] = answers[right.who][1:]
		t.Run(right.who+" "+right.verb+" "+right.what, func(t *testing.T) {
			if answer != strconv.FormatBool(right.allowed) {
				t.Errorf("allowed: %s", answer)
			}
		})
	}
}

// review asks whether the user has the verb. what is RESOURCE.GROUP, and may end in /NAME, /status or /eviction.
func review(verb, what string) string {
	what, name, _ := strings.Cut(what, "/")
	resource, group, _ := strings.Cut(what, ".")
	field := "name"
	if name == "status" || name == "eviction" {
		field = "subresource"
	}
	return fmt.Sprintf("apiVersion: authorization.k8s.io/v1\nkind: SelfSubjectAccessReview\n"+
		"spec: {resourceAttributes: {namespace: ichor-system, verb: %s, group: %q, resource: %s, %s: %q}}\n---\n", verb, group, resource, field, name)
}
