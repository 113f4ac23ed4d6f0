package keyvalue

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"
)

func utf16Of(s string, order binary.AppendByteOrder) string {
	var b []byte
	for _, u := range utf16.Encode([]rune("\uFEFF" + s)) {
		b = order.AppendUint16(b, u)
	}
	return string(b)
}

// TestEnvFile: a file of variables is read as people save it, or refused by file and line.
func TestEnvFile(t *testing.T) {
	const text = "# of the database\n\nA=1\n  B=two words # and this \n\tC=\"quoted\"\nHOME\nD=\nÜ=ö=ü\n"
	want := []string{"A=1", "B=two words # and this ", `C="quoted"`, "HOME", "D=", "Ü=ö=ü"}
	read := func(text string) ([]string, error) {
		file := filepath.Join(t.TempDir(), "env")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return FileLines("--env-file", []string{file})
	}
	for how, saved := range map[string]string{
		"as it is": text, "with a BOM": "\uFEFF" + text, "with CR LF": strings.ReplaceAll(text, "\n", "\r\n"),
		"without a last line end": strings.TrimSuffix(text, "\n"), "in UTF-16": utf16Of(strings.ReplaceAll(text, "\n", "\r\n"), binary.LittleEndian), "in UTF-16, big-endian": utf16Of(text, binary.BigEndian),
	} {
		if got, err := read(saved); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v; want %q", how, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"A=1\nKEY = value\n": ":2: the key has a space", "export A=1": ":1: the key", "\n\n=x": ":3: the line has no key", "two words": ":1: the key",
		"A=1\nB\x00=\x002\x00": ":2: the line is not UTF-8", "K\u00a0=v": ":1: the key", "A=1\nB=caf\xe9\nC=\xe9": ":2: the line is not UTF-8",
		"# note\rA=1\r": ":1: the line has a carriage return", "A=1\n\ufeffB=2": ":2: the line begins with a byte order mark",
	} {
		if got, err := read(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %q, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzFileLines(f *testing.F) {
	f.Add([]byte("A=1\r\nB\n#\n = "))
	f.Add([]byte(utf16Of("A=1", binary.BigEndian)))
	f.Add([]byte("\xff\xfe\x00"))
	file := filepath.Join(f.TempDir(), "env")
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
		lines, err := FileLines("--env-file", []string{file})
		if err != nil && !strings.Contains(err.Error(), file) {
			t.Errorf("%v names no file", err)
		}
		for _, l := range lines {
			if key, _, _ := strings.Cut(l, "="); key == "" || strings.ContainsAny(key, " \t\r\n\x00") {
				t.Errorf("%q has no key", l)
			}
		}
	})
}

func TestValueOfSeveralLines(t *testing.T) {
	file := filepath.Join(t.TempDir(), "env")
	if err := os.WriteFile(file, []byte("A=1\nKEY=\"first\nsecret words\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := FileLines("--env-file", []string{file})
	if err == nil || !strings.Contains(err.Error(), "env:2: the quoted value of KEY has several lines") || strings.Contains(err.Error(), "secret") {
		t.Errorf("error %v, want one that names KEY and hides its value", err)
	}
}
