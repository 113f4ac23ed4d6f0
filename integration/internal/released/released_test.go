package released

import (
	"slices"
	"testing"
)

func TestParse(t *testing.T) {
	got, err := parse("# comment\nHarm.\n  a file: stderr 'x: y' => stderr z\n  b day: .\n  a file: gone =>\n", "a")
	if want := []Difference{{"Harm.", "file", "stderr 'x: y'", "stderr z"}, {"Harm.", "file", "gone", ""}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	if _, err := parse("  a day: without its harm\n", "a"); err == nil {
		t.Error("an entry without a harm is accepted")
	}
	if _, err := Accepted(WithUsers[0]); err != nil {
		t.Error(err)
	}
}
