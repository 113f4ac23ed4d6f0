package spec

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func fewOf(t *rapid.T, name string) string {
	return fmt.Sprint(name, rapid.IntRange(0, 2).Draw(t, name))
}

func fewAddrs(t *rapid.T) (out []netip.Addr) {
	for _, n := range rapid.SliceOfN(rapid.ByteRange(0, 2), 0, 2).Draw(t, "addresses") {
		out = append(out, netip.AddrFrom4([4]byte{10, 0, 0, n}))
	}
	return out
}

func those[T any](all []*T, are func(*T) bool) []*T {
	return slices.DeleteFunc(slices.Clone(all), func(x *T) bool { return !are(x) })
}

// TestCatalog compares the lists of a series of Catalogs with searches in a map.
func TestCatalog(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var c *Catalog
		model := map[string]*Service{}
		for range 20 {
			was, before, removed := c, maps.Clone(model), fewOf(t, "s")
			s := &Service{ID: fewOf(t, "s"), VIPs: []VIPs{{Network: fewOf(t, "net"), Addrs: fewAddrs(t)}}}
			if rapid.Bool().Draw(t, "exposed") {
				s.Spec.Egress = "out"
			}
			delete(model, removed)
			model[s.ID], c = s, c.Edit([]*Service{s}, []string{removed})

			all := slices.SortedFunc(maps.Values(model), byID)
			if !slices.Equal(c.All(), all) || !slices.Equal(c.With(Exposed), those(all, func(s *Service) bool { return s.Spec.Egress != "" })) {
				t.Fatalf("has %v, exposed %v, want %v", c.All(), c.With(Exposed), all)
			}
			for _, a := range fewAddrs(t) {
				if want := those(all, func(s *Service) bool { return slices.Contains(s.VIPsOn("net0"), a) }); !slices.Equal(c.At("net0", a), want) {
					t.Fatalf("at %s: %v, want %v", a, c.At("net0", a), want)
				}
			}
			for old, is := range c.Since(was) {
				if old != nil {
					delete(before, old.ID)
				}
				if is != nil {
					before[is.ID] = is
				}
			}
			if !maps.Equal(before, model) {
				t.Fatalf("the differences lead to %v, want %v", before, model)
			}
		}
	})
}

// TestRoster does the same for Rosters, whose indices are first used at some point of the series.
func TestRoster(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var r *Roster
		var all []*Endpoint
		draw := func() *Endpoint {
			return &Endpoint{Task: fewOf(t, "t"), Network: fewOf(t, "net"), Node: fewOf(t, "n"), Service: fewOf(t, "s"), Addrs: fewAddrs(t)}
		}
		for range 40 {
			put, removed := draw(), draw()
			all = append(those(all, func(e *Endpoint) bool { return byKey(e, put) != 0 && byKey(e, removed) != 0 }), put)
			slices.SortFunc(all, byKey)
			if r = r.Edit([]*Endpoint{put}, []*Endpoint{removed}); rapid.Bool().Draw(t, "unused") {
				continue
			}
			a := netip.MustParseAddr("10.0.0.1")
			for name, lists := range map[string][2][]*Endpoint{
				"all":     {r.All(), all},
				"service": {r.Of("s1"), those(all, func(e *Endpoint) bool { return e.Service == "s1" })},
				"node":    {r.On("n1"), those(all, func(e *Endpoint) bool { return e.Node == "n1" })},
				"address": {r.At("net1", a), those(all, func(e *Endpoint) bool { return e.Network == "net1" && slices.Contains(e.Addrs, a) })},
			} {
				if !slices.Equal(lists[0], lists[1]) {
					t.Fatalf("%s: %v, want %v", name, lists[0], lists[1])
				}
			}
		}
	})
}
