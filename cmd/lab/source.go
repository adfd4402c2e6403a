package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
)

// streamFile returns the path of the package's stream.go.
func streamFile() (string, error) {
	_, thisFile, _, _ := runtime.Caller(0)
	root, err := findCheckout(filepath.Join(filepath.Dir(thisFile), "..", ".."))
	if err != nil {
		return "", err
	}
	return filepath.Join(root, "stream.go"), nil
}

// findCheckout returns the directory that has the package's source. That is builtIn, unless the source
// has moved or -trimpath has hidden its place. Then it is the working directory, or one above it.
func findCheckout(builtIn string) (string, error) {
	if isCheckout(builtIn) {
		return builtIn, nil
	}
	start, err := os.Getwd()
	if err == nil {
		start, err = filepath.EvalSymlinks(start) // a link may lead into the checkout
	}
	if err != nil {
		return "", err
	}
	for dir := start; ; dir = filepath.Dir(dir) {
		if isCheckout(dir) {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("casty's stream.go is not in %s or above it: run the lab in a checkout of casty", start)
		}
	}
}

// isCheckout reports whether dir has the source of the package. Other projects have a stream.go too,
// so it also looks for the lab.
func isCheckout(dir string) bool {
	_, streamErr := os.Stat(filepath.Join(dir, "stream.go"))
	_, labErr := os.Stat(filepath.Join(dir, "cmd", "lab", "page.html"))
	return streamErr == nil && labErr == nil
}
