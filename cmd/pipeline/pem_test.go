package main

import (
	"encoding/pem"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// encodings are those in which Windows saves text.
var encodings = map[string]encoding{
	"ASCII":    {"", "$0"},
	"UTF-8":    {"\xef\xbb\xbf", "$0"},
	"UTF-16LE": {"\xff\xfe", "$0\x00"},
	"UTF-16BE": {"\xfe\xff", "\x00$0"},
}

type encoding struct{ mark, character string }

func (e encoding) encode(text string) string {
	text = strings.ReplaceAll(text, "\n", "\r\n")
	return e.mark + regexp.MustCompile(`(?s).`).ReplaceAllString(text, e.character)
}

// PEM files work in each encoding.
func TestByteOrderMark(t *testing.T) {
	for name, encoding := range encodings {
		dir := certified(t)
		for _, file := range []string{"ca.pem", "ca-key.pem", "first.pem", "first-key.pem"} {
			edit(t, filepath.Join(dir, file), encoding.encode)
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

// A file that was joined from two others yields both certificates, whatever their encodings.
func TestJoinedFiles(t *testing.T) {
	for firstName, first := range encodings {
		for secondName, second := range encodings {
			file, keyFile := certificateFiles(certified(t), "first")
			edit(t, file, func(text string) string { return first.encode(text) + second.encode(text) })
			pair, err := readKeyPair(file, keyFile)
			if n := len(pair.Certificate); n != 2 {
				t.Errorf("%s, then %s: %d certificates, want 2: %v", firstName, secondName, n, err)
			}
		}
	}
}

// An encrypted key is named as the cause, in either of the forms that OpenSSL writes.
func TestEncryptedKey(t *testing.T) {
	for _, block := range []pem.Block{
		{Type: "ENCRYPTED PRIVATE KEY"},
		{Type: "EC PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}},
	} {
		block.Bytes = []byte("cipher text")
		file, keyFile := certificateFiles(certified(t), "first")
		edit(t, keyFile, func(string) string { return string(pem.EncodeToMemory(&block)) })
		_, err := tlsFiles{ca: file, cert: file, key: keyFile}.config()
		if err == nil || !strings.Contains(err.Error(), keyFile+" is encrypted") {
			t.Errorf("%s: %v", block.Type, err)
		}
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
