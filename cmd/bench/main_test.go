package main

import (
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// Each measurement that the report needs has a result.
func TestMeasurements(t *testing.T) {
	if testing.Short() {
		t.Skip("measures in real time")
	}
	program := filepath.Join(t.TempDir(), "bench.exe") // Windows needs the extension
	if out, err := exec.Command("go", "build", "-buildvcs=false", "-o", program).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, args := range [][]string{
		{"stream"}, {"-gob", "stream"}, {"-window=4", "-size=10", "stream"}, {"messages"}, {"-window=1", "messages"},
		{"-streams=10", "slowest"}, {"-streams=3", "-size=10", "gap"}, {"-streams=10", "memory"}, {"-size=1000", "full"},
		{"-streams=3", "-size=1024", "-period=1s", "shares"},
	} {
		if results := run([]string{program}, args); len(results) == 0 || !(slices.Min(results) > 0) {
			t.Errorf("%v: %v", args, results)
		}
	}
}
