package alerts

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const unreachable = `state="Unhealthy", reason="Unreachable"`

// target returns the labels that Prometheus adds to the series of a Pod.
func target(pod string) string {
	return fmt.Sprintf(`job="ichor", namespace="ichor-system", pod=%q, instance=%[1]q`, pod)
}

func machine(pod, node, state, values string) string {
	return fmt.Sprintf("ichor_machine_state_seconds{%s, taloscluster=\"prod\", talosmachine=\"id-%s\", node=%[2]q, %s} %s\n", target(pod), node, state, values)
}

func operation(pod, state, values string) string {
	const names = `taloscluster="prod", talosoperation="newer", kind="talosUpgrade", version="v1.14.3"`
	return fmt.Sprintf("ichor_operation_state{%s, %s, state=%q} %s\n", target(pod), names, state, values)
}

// unnamed returns the series that a leader always has, for each state in the source.
func unnamed(t *testing.T, pod, values string) string {
	t.Helper()
	series := ""
	for _, state := range regexp.MustCompile(`=> "(\w+)"`).FindAllSubmatch(read(t, "core/src/overview/alerts/mod.rs"), -1) {
		series += fmt.Sprintf("ichor_unnamed_objects{%s, state=%q} %s\n", target(pod), state[1], values)
	}
	return series
}

func TestNotificationsNameTheirObjects(t *testing.T) {
	leads := unnamed(t, "a", "0x60")
	// No leader reports from minute 21 to minute 30.
	moves := unnamed(t, "a", "0x20 stale") + unnamed(t, "b", "_x31 0x30")
	for name, test := range map[string]struct {
		series string
		want   []string
	}{
		"two dead machines": {
			leads + unhealthy("0+60x60\n") + machine("a", "worker-1", unreachable, "0+60x40 stale") + machine("a", "cp-1", unreachable, "_x10 0+60x50"),
			[]string{
				"16 firing IchorMachineNotReady: Machine worker-1 of cluster prod is not healthy, with reason Unreachable",
				"26 firing IchorMachineNotReady: Machine cp-1 of cluster prod is not healthy, with reason Unreachable",
				"41 resolved IchorMachineNotReady: Machine worker-1 of cluster prod is not healthy, with reason Unreachable",
			},
		},
		"a failed change, whose machine is in the totals": {
			leads + unhealthy("0+60x60\n") + waits("ChangeUndone", true, "3000+60x60\n") + machine("a", "worker-1", `state="ChangeFailed", patch="tuning"`, "0+60x60"),
			[]string{"06 firing IchorChangeFailed: Patch tuning has failed on machine worker-1 of cluster prod"},
		},
		"a crashing machine, which is never down for long": {
			leads + `ichor_machines_restarting{job="ichor", reason="UnexplainedBoots"} 0x4 1x35 0x20` + "\n" +
				machine("a", "cp-1", unreachable, "_ 30 stale 30 stale 30 stale") +
				machine("a", "cp-1", `state="Restarting", reason="UnexplainedBoots"`, "_x5 240+60x35 stale"),
			[]string{
				"05 firing IchorMachineRestarts: Machine cp-1 of cluster prod keeps restarting, with reason UnexplainedBoots",
				"41 resolved IchorMachineRestarts: Machine cp-1 of cluster prod keeps restarting, with reason UnexplainedBoots",
			},
		},
		"a failed change of a spec": {
			leads + machine("a", "worker-1", `state="ChangeFailed"`, "0+60x60"),
			[]string{"06 firing IchorChangeFailed: A change has failed on machine worker-1 of cluster prod"},
		},
		"an upgrade that moves the leader": {
			moves + operation("a", "Upgrading", "_x5 1x15 stale") + operation("b", "Upgrading", "_x31 1x9 stale"),
			[]string{
				"05 firing IchorUpgradeRunning: talosUpgrade of cluster prod to v1.14.3",
				"41 resolved IchorUpgradeRunning: talosUpgrade of cluster prod to v1.14.3",
			},
		},
		"a slow planned reboot": {
			leads + unhealthy("0+60x25 0x40\n") + machine("a", "worker-1", `state="Waiting", reason="Rebooting"`, "0+60x25 stale"),
			nil,
		},
		"a change of the leader neither resolves nor restarts an alert": {
			moves + machine("a", "worker-1", unreachable, "0+60x20 stale") + machine("b", "worker-1", unreachable, "_x31 1860+60x30") +
				operation("a", "Delayed", "1x20 stale") + operation("b", "Delayed", "_x31 1x30"),
			[]string{
				"16 firing IchorMachineNotReady: Machine worker-1 of cluster prod is not healthy, with reason Unreachable",
				"60 firing IchorOperationPaused: Operation newer of cluster prod has been paused for more than an hour",
			},
		},
		"a change of the leader brings back nothing, and does not make a short fault long": {
			moves + operation("a", "StepFailed", "_x16 1x2 stale") + machine("a", "worker-1", unreachable, "_x10 0+60x10 stale"),
			nil,
		},
		"too many machines to name them all": {
			unnamed(t, "a", "1x60") + unhealthy("0+60x60\n") + machine("a", "worker-1", unreachable, "0+60x60"),
			[]string{
				"16 firing IchorMachineNotReady: A machine is not healthy, with reason Unhealthy",
				"16 firing IchorMachineNotReady: Machine worker-1 of cluster prod is not healthy, with reason Unreachable",
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			if got := notifications(t, test.series); !slices.Equal(got, test.want) {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(test.want, "\n"))
			}
		})
	}
}

// Each alert fires once with its names, although its total is high, too, and no leader reports for ten minutes.
func TestEachAlertAboutAMachineOrAnOperationNamesIt(t *testing.T) {
	const old = "90000x60"
	series := unnamed(t, "a", "0x20 stale") + unnamed(t, "b", "_x31 0x30")
	for _, state := range []string{
		`state="ChangeFailed"`, unreachable, `state="VolumeFailed", reason="VolumeFailed"`, `state="Overdue"`,
		`state="Restarting", reason="KubeletExits"`,
		`state="NotJoined", reason="Installing"`, `state="NotJoined", reason="AwaitingApproval"`,
		`state="Waiting", reason="NodeDrifted"`, `state="Waiting", reason="DrainBlocked"`, `state="Waiting", reason="RebootRequired"`,
	} {
		series += machine("a", "worker-1", state, "90000x20 stale") + machine("b", "worker-1", state, "_x31 "+old)
	}
	for _, state := range []string{"StepFailed", "Unconfirmed", "Delayed", "Upgrading"} {
		series += operation("a", state, "1x20 stale") + operation("b", state, "_x31 1x30")
	}
	const total = "90000x20 stale _x9 " + old + "\n"
	series += unhealthy(total) + waits("Installing", false, total) + waits("AwaitingApproval", false, total) +
		waits("NodeDrifted", true, total) + waits("DrainBlocked", true, total) + waits("RebootRequired", true, total)
	for _, name := range []string{"operations_failed", "operations_unconfirmed", "operations_delayed", "operation_machine_wait_seconds", "machines_with_failed_volumes", "machines_restarting"} {
		series += fmt.Sprintf("ichor_%s{job=\"ichor\"} %s", name, total)
	}

	lines := notifications(t, series)
	expected := regexp.MustCompile(`^\d\d firing (\w+): .*(achine worker-1|Operation newer|talosUpgrade) of cluster prod`)
	fired := map[string]bool{}
	for _, line := range lines {
		found := expected.FindStringSubmatch(line)
		if found == nil || fired[found[1]] {
			t.Fatalf("unexpected: %s", line)
		}
		fired[found[1]] = true
	}
	if len(fired) != 14 {
		t.Errorf("only these fire:\n%s", strings.Join(lines, "\n"))
	}
}

// The Prometheus Operator routes alerts by this label. The chart replaces its value with the namespace of the release.
func TestEachRuleHasTheNamespace(t *testing.T) {
	for _, rule := range rules(t) {
		if rule.Labels["namespace"] != "ichor-system" {
			t.Errorf("%s%s has the labels %v", rule.Alert, rule.Record, rule.Labels)
		}
	}
}
