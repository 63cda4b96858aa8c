package manifests

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

// Users of the tests, with the roles that install gives them.
var (
	vera, olga, april, ada = []string{"--as=vera"}, []string{"--as=olga"}, []string{"--as=april"}, []string{"--as=ada"}
	ed, nora, wanda, wim   = []string{"--as=ed"}, []string{"--as=nora"}, []string{"--as=wanda"}, []string{"--as=wim"}
	mia, pat, gus          = []string{"--as=mia"}, []string{"--as=pat"}, []string{"--as=gus", "--as-group=operators"}
)

// everyRight gives a user every right of RBAC. Policies still see the user's name.
const everyRight = "--as-group=system:masters"

func examples() string { return filepath.Join(planetest.Root(), "manifests/examples") }

func TestMain(m *testing.M) {
	defer planetest.StopShared()
	m.Run()
}

// installation is where Ichor is installed at the moment, with the names of its resources.
var installation struct {
	plane     *planetest.Plane
	resources string
}

// withoutWebhook returns the control plane of this package with Ichor, but without its objects and without webhook configurations, so that only
// the API server itself checks requests.
func withoutWebhook(t *testing.T) *planetest.Plane {
	t.Helper()
	plane := planetest.Shared(t)
	if installation.plane != plane {
		install(t, plane)
	}
	plane.Kubectl(t, "delete", "mutatingwebhookconfiguration,validatingwebhookconfiguration", "ichor", "--ignore-not-found")
	// The API server stops calling the webhooks after a short delay.
	plane.KubectlEventually(t, named("probe"), "create", "--dry-run=server", "-f", "-")
	// Only the controller may delete approved machines. A bundle can be deleted soon after its cluster.
	plane.KubectlEventually(t, "", "delete", installation.resources+",secrets", "--all", "-n", "ichor-system", controller, everyRight)
	return plane
}

// install installs Ichor and gives roles to the users of the tests. ed and nora may write every object of Ichor, but have none of its verbs.
// pat may only create and patch them. wanda has the verb wipe, and wim has it for one machine. mia may get the Secret "mine". gus has a role
// through a group.
func install(t *testing.T, plane *planetest.Plane) {
	t.Helper()
	plane.Kubectl(t, "apply", "-k", base())
	plane.Kubectl(t, "wait", "--for=condition=Established", "crd", "--all", "--timeout=60s")
	const role = "apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\nmetadata: {name: %s, namespace: ichor-system}\nrules: %s\n---\n"
	plane.KubectlInput(t, fmt.Sprintf(role, "write", `[{apiGroups: [ichor.maesh.dev], resources: ["*"], verbs: [get, create, update, patch]}]`)+
		fmt.Sprintf(role, "patch", `[{apiGroups: [ichor.maesh.dev], resources: ["*"], verbs: [get, create, patch]}]`)+
		fmt.Sprintf(role, "wipe", `[{apiGroups: [ichor.maesh.dev], resources: [talosmachines], verbs: [wipe]}]`)+
		fmt.Sprintf(role, "wipe-one", `[{apiGroups: [ichor.maesh.dev], resources: [talosmachines], resourceNames: [`+runs+`], verbs: [wipe]}]`)+
		fmt.Sprintf(role, "get-mine", `[{apiGroups: [""], resources: [secrets], resourceNames: [mine], verbs: [get]}]`), "create", "-f", "-")
	for flag, subjects := range map[string][]string{
		"--clusterrole=ichor-viewer":   {"--user=vera"},
		"--clusterrole=ichor-operator": {"--user=olga", "--user=wim", "--user=mia", "--group=operators"},
		"--clusterrole=ichor-approver": {"--user=april"},
		"--clusterrole=ichor-admin":    {"--user=ada"},
		"--clusterrole=admin":          {"--user=norm"},
		"--clusterrole=view":           {"--user=vic"},
		"--role=write":                 {"--user=ed", "--user=nora", "--user=wanda"},
		"--role=patch":                 {"--user=pat"},
		"--role=wipe":                  {"--user=wanda"},
		"--role=wipe-one":              {"--user=wim"},
		"--role=get-mine":              {"--user=mia"},
	} {
		_, name, _ := strings.Cut(flag, "=")
		plane.Kubectl(t, append([]string{"create", "rolebinding", name, "-n", "ichor-system", flag}, subjects...)...)
	}
	installation.plane = plane
	installation.resources = strings.ReplaceAll(plane.Kubectl(t, "get", "crds", "-o", "jsonpath={.items[*].spec.names.plural}"), " ", ",")
}
