package servicecmd

import (
	"cmp"
	"testing"

	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// TestUpdateFlags: what svc create sets, svc update changes.
func TestUpdateFlags(t *testing.T) {
	c := &cli.Env{}
	create, update := svcCreate(c), svcUpdate(c)
	renamed := map[string]string{"add-host": "host"}
	create.Flags().VisitAll(func(f *pflag.Flag) {
		name := cmp.Or(renamed[f.Name], f.Name)
		has := func(n string) bool { return update.Flags().Lookup(n) != nil }
		// What a service is called and of which mode it is stays, as in Docker.
		if f.Name != "name" && f.Name != "mode" && !has(name) && (!has(name+"-add") || !has(name+"-rm")) {
			t.Errorf("svc update can't change --%s", f.Name)
		}
	})
}
