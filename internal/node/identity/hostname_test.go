package identity

import (
	"log/slog"
	"testing"
)

func TestANewHostNameCountsAtTheNextJoin(t *testing.T) {
	called := func(name string) func() (string, error) { return func() (string, error) { return name, nil } }
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	if _, err := Load(dir, "", called("raspberrypi"), Spare{}, log); err != nil {
		t.Fatal(err)
	}
	booted, err := Load(dir, "", called("kitchen"), Spare{}, log)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		id         *Identity
		flag, want string
	}{
		"a new host name, and a boot": {booted, "", "kitchen"},
		"--node-name":                 {&Identity{Name: "given", Host: "raspberrypi"}, "given", "given"},
		"renamed in its last cluster": {&Identity{Name: "db1", Host: "kitchen"}, "", "db1"},
		"named by an older version":   {&Identity{Name: "given"}, "", "given"},
	} {
		if got := c.id.Renamed(c.flag, called("kitchen")); got.Name != c.want || got.Host != "kitchen" {
			t.Errorf("%s: the node is called %s on host %s, want %s", name, got.Name, got.Host, c.want)
		}
	}
}
