package stack

import (
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

func TestBalance(t *testing.T) {
	load := func(deploy string) (spec.Balance, error) {
		dir := written(t, map[string]string{"shop.yml": "services:\n  web:\n    image: nginx\n    deploy:\n      x-shoal: " + deploy + "\n"})
		f, err := Load(t.Context(), Options{Files: []string{filepath.Join(dir, "shop.yml")}})
		if err != nil {
			t.Fatal(err)
		}
		v, err := f.service("shop", f.Project.Services["web"])
		if err != nil {
			return spec.Balance{}, err
		}
		var out spec.ServiceSpec
		v.Own(&out)
		return out.Balance, nil
	}
	got, err := load("{lb: hash, affinity: client-ip=30m, weight-label: node.labels.power, prefer: [node, zone]}")
	want := spec.Balance{Mode: spec.BalanceHash, Affinity: 30 * time.Minute, Weight: "node.labels.power", Prefer: []string{"node", "node.labels.zone"}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read as %+v, %v", got, err)
	}
	if got, err := load("{lb: rr, prefer: none}"); err != nil || !got.IsZero() {
		t.Errorf("the defaults are read as %+v, %v", got, err)
	}
	for deploy, want := range map[string]string{"hash": "use a mapping", "{lb: [rr, hash]}": "use one value", "{lb: best}": "use rr, random", "{sticky: true}": "unknown key", "{affinity: cookie}": "client-ip"} {
		if _, err := load(deploy); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "shop.yml:5: ") {
			t.Errorf("%s: %v, want %q with its place", deploy, err, want)
		}
	}
}
