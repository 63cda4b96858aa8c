package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestNothingRunsWithoutTheNameOfTheCluster(t *testing.T) {
	for typed, want := range map[string]bool{"lab\n": true, "lab\r\n": true, " lab": true, "": false, "\n": false, "yes\n": false, "lab2\n": false} {
		if err := confirm(t.Context(), strings.NewReader(typed), "lab"); (err == nil) != want {
			t.Errorf("%q: %v", typed, err)
		}
	}
	if confirm(t.Context(), strings.NewReader("\n"), "") == nil {
		t.Error("an empty line has confirmed a cluster without a name")
	}
}

func TestSettings(t *testing.T) {
	read := func(variables map[string]string) (settings, error) {
		return readSettings(func(name string) string { return variables[name] })
	}
	got, err := read(map[string]string{"ACCEPTANCE_KUBERNETES": "1.34.3", "ACCEPTANCE_CHAPTERS": "reboot, restore"})
	if err != nil || got.kubernetes != "v1.34.3" || got.talos != "" || !slices.Equal(got.chapters, []string{"reboot", "restore"}) {
		t.Errorf("%+v: %v", got, err)
	}
	if _, err := read(map[string]string{"ACCEPTANCE_CHAPTERS": "rebot"}); err == nil || !strings.Contains(err.Error(), "reboot") {
		t.Errorf("a mistyped chapter: %v", err)
	}
}

func TestTwoServersThatAreDownAtOnceAreAFault(t *testing.T) {
	// Each letter is a control plane: u is up, and d is down. The cluster has three, and a fourth one is joining.
	of := func(states string) map[string]error {
		results := map[string]error{}
		for index, state := range states {
			results[string(rune('a'+index))] = map[rune]error{'d': errors.New("refused")}[state]
		}
		return results
	}
	for _, row := range []struct {
		apiServers, members string
		isFault             bool
	}{
		{"uuu", "uuu", false}, {"duu", "duu", false}, {"ddu", "uuu", true}, {"uuu", "udd", true}, {"duud", "duud", false}, {"ddud", "uuud", true},
	} {
		var seen outages
		seen.add(round{apiServers: of(row.apiServers), members: of(row.members)}, 3, time.Time{}, time.Second)
		seen.add(round{apiServers: of("uuu"), members: of("uuu")}, 3, time.Time{}, time.Second)
		if err := seen.fault(); (err != nil) != row.isFault {
			t.Errorf("%+v: %v", row, err)
		}
	}
}
