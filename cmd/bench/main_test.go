package main

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// Each measurement that the report needs has a result.
func TestMeasurements(t *testing.T) {
	program := filepath.Join(t.TempDir(), "bench.exe") // Windows needs the extension
	if out, err := exec.Command("go", "build", "-o", program).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, args := range [][]string{
		{"stream"}, {"-gob", "stream"}, {"-window=4", "-size=10", "stream"}, {"-window=200", "messages"}, {"-window=1", "messages"},
		{"-streams=10", "slowest"}, {"-streams=3", "-size=10", "gap"}, {"-streams=10", "memory"}, {"-size=1000", "full"},
	} {
		if result := run([]string{program}, args); !(result > 0) {
			t.Errorf("%v: %v", args, result)
		}
	}
}
