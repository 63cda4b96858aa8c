package main

import (
	"strings"
	"testing"
)

const shipped = "../../../manifests/gitops"

// reporting returns an object of generation 2 with conditions in the form TYPE=STATUS/REASON.
func reporting(kind string, observed float64, conditions string) map[string]any {
	all := []any{}
	for _, condition := range strings.Fields(conditions) {
		name, rest, _ := strings.Cut(condition, "=")
		status, reason, _ := strings.Cut(rest, "/")
		all = append(all, map[string]any{"type": name, "status": status, "reason": reason, "message": "text"})
	}
	return map[string]any{
		"kind":     kind,
		"metadata": map[string]any{"generation": 2.0},
		"spec":     map[string]any{},
		"status":   map[string]any{"observedGeneration": observed, "conditions": all},
	}
}

func TestHealthOfBothTools(t *testing.T) {
	checks, script, err := readChecks(shipped)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct{ kind, conditions, flux, argo string }{
		{"TalosCluster", "Ready=True/Ready Healthy=False/Unhealthy", "Current", "Healthy Ready: text"},
		{"TalosCluster", "Ready=True/Ready Waiting=True/ChangePending", "InProgress", "Healthy"},
		{"TalosCluster", "Ready=True/Ready RolloutBlocked=True/RolloutHeld", "Failed", "Degraded RolloutHeld: text"},
		{"TalosMachine", "Ready=True/Converged ChangeFailed=False/Corrected", "Current", "Healthy"},
		{"TalosMachine", "Ready=False/ChangePending Healthy=True/Healthy", "InProgress", "Healthy ChangePending: text"},
		{"TalosMachine", "Ready=False/ChangePending ChangeFailed=True/Lost", "Failed", "Degraded Lost: text"},
		{"TalosMachine", "Ready=False/Rebooting Healthy=False/Unreachable", "InProgress", "Healthy"},
		{"TalosMachine", "Ready=False/Installing Stalled=True/Installing", "Failed", "Degraded"},
		{"TalosMachine", "Ready=False/Unreachable Healthy=False/Unreachable", "InProgress", "Degraded"},
		{"TalosMachine", "Ready=False/PoweredOff Healthy=False/Unreachable Waiting=True/MachineOff", "Current", "Healthy"},
		{"TalosMachine", "Ready=False/OutsideMaintenanceWindow Healthy=True/Healthy", "Current", "Healthy"},
		{"TalosMachine", "Ready=False/OutsideMaintenanceWindow Healthy=False/Unhealthy", "InProgress", "Degraded"},
		{"TalosMachine", "Ready=False/Paused Paused=True/Paused Stalled=True/Paused", "Failed", "Healthy Paused: text"},
		{"TalosMachine", "Ready=False/Paused Paused=True/Paused Healthy=False/Unhealthy", "InProgress", "Degraded"},
		{"TalosMachine", "Ready=True/Converged Healthy=False/DownForOperation", "Current", "Healthy"},
		{"TalosMachine", "Ready=False/ChangePending Healthy=False/DownForOperation", "InProgress", "Healthy"},
		{"TalosMachine", "Ready=False/OutsideMaintenanceWindow Healthy=False/DownForOperation", "Current", "Healthy"},
		{"TalosMachine", "Ready=False/Paused Paused=True/Paused Healthy=False/DownForOperation", "InProgress", "Healthy"},
		{"TalosMachine", "Ready=False/AwaitingAcceptance Stalled=True/AwaitingAcceptance", "Failed", "Degraded"},
		{"TalosMachine", "Ready=False/RenderFailed", "Failed", "Degraded"},
		{"TalosMachine", "Ready=False/DryRunFailed", "Failed", "Degraded"},
		{"TalosMachine", "Ready=False/ReasonOfALaterRelease", "InProgress", "Degraded"},
		{"TalosConfigPatch", "Ready=True/Ready", "Current", "Healthy"},
		{"TalosConfigPatch", "Ready=True/Ready MachinesNotReady=True/MachinesNotReady", "InProgress", "Healthy"},
		{"TalosConfigPatch", "Ready=False/Waiting Reconciling=True/Waiting", "InProgress", "Healthy Waiting: text"},
		{"TalosConfigPatch", "Ready=False/Waiting Waiting=True/MachineOff", "Current", "Healthy"},
		{"TalosConfigPatch", "Ready=False/Waiting Waiting=True/OutsideMaintenanceWindow", "Current", "Healthy"},
		{"TalosConfigPatch", "Ready=False/ChangeFailed Stalled=True/ChangeFailed", "Failed", "Degraded ChangeFailed: text"},
		{"TalosConfigPatch", "Ready=False/RenderFailed", "Failed", "Degraded"},
		{"TalosStorage", "Ready=False/Waiting", "InProgress", "Healthy"},
		{"TalosStorage", "Ready=False/Waiting Waiting=True/MachineOff", "Current", "Healthy"},
		{"TalosStorage", "Ready=False/SizeDiffers", "Failed", "Degraded"},
		{"TalosEtcdBackup", "Ready=True/Scheduled", "Current", "Healthy"},
		{"TalosEtcdBackup", "Ready=False/AwaitingEtcd", "InProgress", "Healthy"},
		{"TalosEtcdBackup", "Ready=False/SnapshotFailed", "Failed", "Degraded"},
		// Flux needs no expressions for requests.
		{"TalosOperation", "Complete=False/Draining", "", "Progressing Draining: text"},
		{"TalosOperation", "Complete=False/Paused Paused=True/Paused Stalled=True/Paused", "", "Suspended"},
		{"TalosOperation", "Complete=True/Completed", "", "Healthy"},
		{"MachineReclaim", "Complete=False/Refused Stalled=True/Refused", "", "Degraded"},
	} {
		object := reporting(row.kind, 2, row.conditions)
		if flux, err := fluxHealth(checks, object); err != nil || !strings.HasPrefix(flux, row.flux) {
			t.Errorf("%v: Flux says %s, %v", row, flux, err)
		}
		if argo, message, err := argoHealth(script, object); err != nil || !strings.HasPrefix(argo+" "+message, row.argo) {
			t.Errorf("%v: Argo CD says %s %s, %v", row, argo, message, err)
		}
	}
}

// Argo CD must prune within the quiet time, even if the status is still that of the reverted commit [whole-commits].
func TestArgoCDWaitsOnlyForANewRequest(t *testing.T) {
	_, script, err := readChecks(shipped)
	if err != nil {
		t.Fatal(err)
	}
	for kind, want := range map[string]string{"TalosConfigPatch": "Healthy", "TalosMachine": "Healthy", "TalosOperation": "Progressing"} {
		edited := reporting(kind, 1, "Ready=False/ChangeFailed Stalled=True/ChangeFailed")
		created := map[string]any{"kind": kind}
		for _, object := range []map[string]any{edited, created} {
			if got, _, err := argoHealth(script, object); got != want {
				t.Errorf("%v: %s, %v", object, got, err)
			}
		}
	}
}
