package viptest

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// runMany changes a few of many servers, which a data plane may then read alone. It must find what a new one finds.
func runMany(t *testing.T, h Harness) {
	const servers = 60 // of both families
	w, r := newWorld(t, h).dual(), rand.New(rand.NewPCG(1, 0))
	w.up()
	for v := range servers {
		w.service(2 + v)
	}
	w.service(2, 100, -101, 102)
	w.converge()
	agrees := func() bool {
		other := *w
		other.dp = h.New(t)
		return slices.EqualFunc(w.ops(), other.ops(), func(a, b reconcile.Op) bool { return a.String() == b.String() })
	}
	for step := range 12 {
		v := 3 + r.IntN(3)
		if backends := [][]int{nil, {}, {100 + 4*v}, {100 + 4*v, -101 - 4*v}, {101 + 4*v, 102 + 4*v}}[r.IntN(5)]; backends != nil {
			w.service(v, backends...)
		} else {
			w.remove(v)
		}
		if !agrees() {
			t.Fatalf("step %d: a new data plane has something else to do than %v", step, w.ops())
		}
		w.converge()
	}
	s, _ := w.want().Networks[0].Server(addr(2))
	for _, b := range h.Breakages {
		if !slices.Contains([]string{"address", "element", "hairpin", "service"}, b.Name) {
			continue
		}
		// IPVS sends no notice, and is read less often when that takes long.
		b.Do(t, w.ns(), s)
		for end := time.Now().Add(2 * time.Minute); len(w.ops()) == 0; time.Sleep(100 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("%s: the damage isn't noticed", b.Name)
			}
		}
		w.converge()
	}
}
