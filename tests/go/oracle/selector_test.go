package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCheckSelectors(t *testing.T) {
	t.Parallel()

	file := filepath.Join(t.TempDir(), "expressions.json")
	if err := os.WriteFile(file, []byte(`["disk.size > 1u * GB", "disk.size", "disk.nothing == 1"]`), 0o600); err != nil {
		t.Fatal(err)
	}

	var messages []string

	if code := oracle(t, &messages, "check-selectors", "--file", file); code != 0 {
		t.Fatalf("exit code %d", code)
	}

	if len(messages) != 3 || messages[0] != "" || messages[1] == "" || messages[2] == "" {
		t.Errorf("%q", messages)
	}
}
