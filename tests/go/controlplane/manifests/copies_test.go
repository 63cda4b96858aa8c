package manifests

import (
	"strings"
	"testing"
	"time"
)

// TestCopiesWithoutWebhook tests that requests from a backup or an export start nothing until a user with the right verb starts them.
func TestCopiesWithoutWebhook(t *testing.T) {
	plane := withoutWebhook(t)
	const (
		copied = "this is a copy from a backup or an export"
		byHand = "ichor.maesh.dev/copied is set by admission and cannot be set or changed by hand"
		marked = `requested-by: olga,copied: "true"`
	)
	reboot := func(name, annotations string) string {
		return operation("name: "+name+", "+by(annotations), "reboot", "node: {name: cp-1}")
	}
	reclaim := func(name, annotations string) string {
		return strings.Replace(request, "NAME", "name: "+name+", "+by(annotations), 1)
	}
	reset := operation("name: reset, "+by(`copied: "true"`), "reset", "node: {name: cp-1, machine: "+runs+", confirm: cp-1}")
	annotate := func(kind, name, annotation string) []string {
		return []string{"annotate", "--overwrite", kind, name, "-n", "ichor-system", "ichor.maesh.dev/" + annotation}
	}
	start := func(kind, name string) []string { return annotate(kind, name, "copied-") }

	inForce(t, plane, copied, reboot("probe", "requested-by: olga"), append(create, olga...)...)
	now := time.Now().UTC().Format(time.RFC3339)
	attempts(t, plane, []attempt{
		{"with the annotations of this request", olga, create, reboot("new", `requested-by: olga,requested-at: "`+now+`"`), ""},
		{"a copy", olga, create, reboot("a", `requested-by: olga,requested-at: "2026-01-01T12:00:00Z"`), copied},
		{"a copy without a time", olga, create, reboot("a", "requested-by: olga"), copied},
		{"a copy with another time", olga, create, reboot("a", "requested-by: olga,requested-at: now"), copied},
		{"a copy with a request ID only", olga, create, reboot("a", "request-id: "+waits), copied},
		{"a copy of a reclaim", olga, create, reclaim("a", "requested-by: olga"), copied},
		{"a marked copy", olga, create, reboot("reboot", marked), ""},
		{"a marked copy of a reclaim", olga, create, reclaim("reclaim", marked), ""},
		{"a marked copy that would wipe a machine", ada, create, reset, ""},
		{"a label of a copy", pat, []string{"label", "talosoperation", "reset", "-n", "ichor-system", "a=b"}, "", ""},
		{"another value", ada, annotate("talosoperation", "reboot", "copied=false"), "", byHand},
		{"started without the verb update", pat, start("talosoperation", "reboot"), "",
			`cannot start copied operations in namespace ichor-system: requires verb "update" on talosoperations.ichor.maesh.dev (granted by role ichor-operator)`},
		{"started by an operator", olga, start("talosoperation", "reboot"), "", ""},
		{"marked again", ada, annotate("talosoperation", "reboot", "copied=true"), "", byHand},
		{"a reset, started by an operator", olga, start("talosoperation", "reset"), "", `cannot reset machines in namespace ichor-system: requires verb "wipe"`},
		{"a reset, started with the verb wipe", wanda, start("talosoperation", "reset"), "", ""},
		{"a reclaim, started without the verb reclaim", ed, start("machinereclaim", "reclaim"), "", `requires verb "reclaim" on machinereclaims.ichor.maesh.dev`},
		{"a reclaim, started by an operator", olga, start("machinereclaim", "reclaim"), "", ""},
	})
}
