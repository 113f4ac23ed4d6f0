package textfile

import (
	"strings"
	"testing"
)

func TestDecode(t *testing.T) {
	for file, want := range map[string]string{
		"":                            "",
		"a":                           "a",
		"\ufeff":                      "",
		"\ufeffa=ü\r\n":               "a=ü\r\n",
		"\xff\xfea\x00\xfc\x00\n\x00": "aü\n",
		"\xfe\xff\x00a\x00\xfc\x00\n": "aü\n",
		"\xff\xfea\x00b":              "a\ufffd",
		"a=\ufeff1\xe9":               "a=\ufeff1\xe9",
	} {
		if got := Decode([]byte(file)); got != want {
			t.Errorf("Decode(%q) = %q, want %q", file, got, want)
		}
	}
}

func TestCheckEntries(t *testing.T) {
	for text, want := range map[string]string{
		"A=1\r\nB=\ufeff\t2\r": "",
		"A=1\nB=caf\xe9\n":     "env:2: the line is not UTF-8",
		"A\x00=\x001\x00":      "env:1: the line is not UTF-8",
		"# note\rA=1\r":        "env:1: the line has a carriage return",
		"A=1\r\r\n":            "env:1: the line has a carriage return",
		"A=1\n\ufeffB=2\n":     "env:2: the line begins with a byte order mark",
	} {
		got := ""
		if err := CheckEntries("env", text); err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
