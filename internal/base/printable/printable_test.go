package printable

import (
	"encoding/json"
	"testing"
)

func TestLine(t *testing.T) {
	for text, want := range map[string]string{
		`plain \ "text" é 日本 …`:    `plain \ "text" é 日本 …`,
		"\x1b]0;title\a\x1b[2J":    `\x1b]0;title\x07\x1b[2J`,
		"a\r\n\tb\x00":             `a\r\n\tb\x00`,
		"\x7f\u009b\x9b\xff\ufffd": `\u007f\u009b\x9b\xff` + "\ufffd",
		"\u202eabc\u2066\u2028":    `\u202eabc\u2066\u2028`,
	} {
		if got := Line(text); got != want || Line(got) != got {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
	if got := Indented("a\nb\r"); got != "a\n  b\\r" {
		t.Errorf("got %q", got)
	}
}

func TestJSONKeepsItsMeaning(t *testing.T) {
	want, got := "\\\x1b\n\\\x7f\u009b\u202e", ""
	encoded, err := json.Marshal(want)
	if err == nil {
		err = json.Unmarshal([]byte(Line(string(encoded))), &got)
	}
	if err != nil || got != want {
		t.Errorf("got %q, %v", got, err)
	}
}
