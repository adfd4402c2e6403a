package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// PEM files work in each encoding in which Windows saves text.
func TestByteOrderMark(t *testing.T) {
	for name, encoding := range map[string]struct{ mark, character string }{
		"UTF-8":    {"\xef\xbb\xbf", "$0"},
		"UTF-16LE": {"\xff\xfe", "$0\x00"},
		"UTF-16BE": {"\xfe\xff", "\x00$0"},
	} {
		dir := certified(t)
		for _, file := range []string{"ca.pem", "ca-key.pem", "first.pem", "first-key.pem"} {
			edit(t, filepath.Join(dir, file), func(text string) string {
				text = strings.ReplaceAll(text, "\n", "\r\n")
				return encoding.mark + regexp.MustCompile(`(?s).`).ReplaceAllString(text, encoding.character)
			})
		}
		if status, output := certify(t, dir, "second"); status != 0 {
			t.Errorf("%s: %s", name, output)
		}
		files := tlsFiles{ca: filepath.Join(dir, "ca.pem")}
		files.cert, files.key = certificateFiles(dir, "first")
		if _, err := files.config(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Files that have been joined have a mark in the middle. It must not hide the certificate after it.
func TestJoinedFiles(t *testing.T) {
	dir := certified(t)
	files := tlsFiles{ca: filepath.Join(dir, "ca.pem")}
	files.cert, files.key = certificateFiles(dir, "first")
	edit(t, files.cert, func(text string) string { return strings.Repeat("\ufeff"+text, 2) })
	config, err := files.config()
	if err != nil {
		t.Fatal(err)
	}
	if n := len(config.Certificates[0].Certificate); n != 2 {
		t.Errorf("%d certificates, want 2", n)
	}
}

func edit(t *testing.T, file string, change func(string) string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, []byte(change(string(text))), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}
