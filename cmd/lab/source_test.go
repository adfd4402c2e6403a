package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFindCheckout(t *testing.T) {
	const trimmed = "casty" // where a program has been built, according to -trimpath
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{".", "cmd", "cmd/pipeline"} {
		t.Chdir(filepath.Join(root, dir))
		if found, err := findCheckout(trimmed); err != nil || !isCheckout(found) {
			t.Errorf("in %s: %q, %v", dir, found, err)
		}
	}

	t.Chdir(t.TempDir())
	os.WriteFile("stream.go", []byte("package other"), 0o600)
	if found, err := findCheckout(trimmed); isCheckout(".") || err == nil && !isCheckout(found) {
		t.Error("another project's stream.go counts as a checkout")
	}

	t.Chdir("/") // the temporary directory may be inside a checkout
	if found, err := findCheckout(root); found != root {
		t.Errorf("elsewhere, without -trimpath: %q, %v", found, err)
	}
	if found, err := findCheckout(trimmed); err == nil || !strings.Contains(err.Error(), "run the lab in a checkout") {
		t.Errorf("elsewhere, with -trimpath: %q, %v", found, err)
	}
}
