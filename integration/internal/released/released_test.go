package released

import (
	"strings"
	"testing"
)

func TestAmend(t *testing.T) {
	ds, err := parse("# comment\nHarm.\n  a: stderr 'x: y' => stderr z\n  b\n  a: gone =>\n  c: other => line\n")
	if err != nil {
		t.Fatal(err)
	}
	const text = "cluster 1\ngone\nstderr 'x: y'\n"
	for name, want := range map[string]string{"a": "cluster 1\nstderr z\n", "b": "", "unnamed": text} {
		if got, err := ds.Amend(name, text); err != nil || got != want {
			t.Errorf("%s: %q, %v, want %q", name, got, err, want)
		}
	}
	if _, err := ds.Amend("c", text); err == nil || !strings.Contains(err.Error(), `no line "other"`) {
		t.Errorf("a line that isn't there: %v", err)
	}
}

func TestParse(t *testing.T) {
	for _, text := range []string{"  a: without its harm\n", "Harm.\n  a line without a name\n"} {
		if _, err := parse(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
	if _, err := Accepted(); err != nil {
		t.Error(err)
	}
}
