package manifests

import (
	"strings"
	"testing"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

// attempt is a kubectl command and a part of its refusal. If want is empty, the command must succeed.
type attempt struct {
	name  string
	who   []string
	args  []string
	input string
	want  string
}

func attempts(t *testing.T, plane *planetest.Plane, all []attempt) {
	t.Helper()
	for _, test := range all {
		t.Run(test.name, func(t *testing.T) {
			_, refusal, ok := plane.KubectlOutcome(t, test.input, append(test.args, test.who...)...)
			switch {
			case test.want == "" && !ok:
				t.Errorf("refused: %s", refusal)
			case test.want != "" && (ok || !strings.Contains(refusal, test.want) || !strings.Contains(refusal, "orbidden")):
				t.Errorf("admitted %v: %s", ok, refusal)
			}
		})
	}
}

// inForce waits until a dry run is refused with this message, because a new policy or webhook takes effect after a short delay.
func inForce(t *testing.T, plane *planetest.Plane, want, input string, args ...string) {
	t.Helper()
	planetest.Eventually(t, func() (string, bool) {
		_, refusal, _ := plane.KubectlOutcome(t, input, append(args, "--dry-run=server")...)
		return "not refused as expected: " + refusal, strings.Contains(refusal, want)
	})
}
