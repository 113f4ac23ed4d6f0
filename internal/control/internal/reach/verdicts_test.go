package reach

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

func TestVerdicts(t *testing.T) {
	dark := func(ids string) Report { return Report{Dark: strings.Fields(ids)} }
	broken := func(network string, why spec.Cause) Report {
		return Report{Broken: map[string]spec.Cause{network: why}}
	}
	lost := cause.New(cause.AddressLost, cause.Address, "192.0.2.3")
	for name, c := range map[string]struct {
		reports map[string]Report
		want    string // "?" marks a doubt
	}{
		"no report":                {nil, ""},
		"one node's firewall":      {map[string]Report{"a": dark("c"), "b": dark("c"), "c": dark("a b")}, "c"},
		"only the others say so":   {map[string]Report{"a": dark("c"), "b": dark("c")}, "c"},
		"one path":                 {map[string]Report{"a": dark("b")}, "a? b?"},
		"two firewalls":            {map[string]Report{"c": dark("a b d e"), "d": dark("a b c e")}, "c d"},
		"a smaller side":           {map[string]Report{"a": dark("c d e"), "b": dark("c d e")}, "a b"},
		"a dead node":              {map[string]Report{"a": dark("dead"), "dead": dark("a b")}, ""},
		"a node that knows why":    {map[string]Report{"a": dark("c"), "c": broken("", lost)}, "c"},
		"one network":              {map[string]Report{"b": broken("net", cause.New(cause.NoNetwork))}, "b:net"},
		"itself, and unknown ones": {map[string]Report{"a": dark("a dead")}, ""},
	} {
		found := verdicts(c.reports, func(id string) (spec.Node, bool) { return spec.Node{ID: id, Name: id}, id != "dead" })
		var got []string
		for _, id := range slices.Sorted(maps.Keys(found)) {
			text := strings.Join(append([]string{id}, found[id].Networks...), ":")
			if found[id].Doubtful {
				text += "?"
			}
			got = append(got, text)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v are cut off, want %s", name, got, c.want)
		}
	}
}
