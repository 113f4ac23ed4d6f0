package cli

import (
	"slices"
	"testing"

	"github.com/spf13/pflag"
)

func TestListOfSeveralLines(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	got := flags.StringSlice("cap-drop", []string{"default"}, "")
	flags.VisitAll(takeLines)
	if err := flags.Parse([]string{"--cap-drop", "A\r\nB,C\n\nD\n", "--cap-drop", "E"}); err != nil || !slices.Equal(*got, []string{"A", "B", "C", "D", "E"}) {
		t.Errorf("%q: %v", *got, err)
	}
}
