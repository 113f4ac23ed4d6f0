package objects

import "testing"

type thing struct {
	netns, name string
	size        int
}

func (t thing) Key() any       { return t.netns + "/" + t.name }
func (t thing) String() string { return t.name }

var order Order[thing] = func(t thing) (rank int, place, text string) { return t.size, t.netns, t.name }

func TestSet(t *testing.T) {
	var s Set[thing]
	if s.Len() != 0 || s.Get("b/x") != (thing{}) {
		t.Error("the zero Set has something")
	}
	for _, o := range []thing{{"b", "x", 2}, {"a", "z", 2}, {"a", "y", 2}, {"b", "w", 1}, {"b", "x", 1}} {
		s.Add(o)
	}
	if got, want := order.Text(s.Sorted(order), func(place string) string { return "in " + place }), "in a\n  y\n  z\nin b\n  w\n  x\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if first := s.Sorted(order)[0]; first.name != "w" {
		t.Errorf("%v comes first: it is not the lowest in rank and place", first)
	}
	c := s.Copy()
	if !c.Alike(s) || c.Same(s) || !s.Same(s) {
		t.Error("a copy is not alike, or is the same")
	}
	c.Remove("b/x")
	if c.Alike(s) || s.Get("b/x").size != 1 || c.Len() != 3 {
		t.Errorf("after a removal from the copy: %v, %v", c, s)
	}
	c.Add(thing{"b", "x", 7})
	if c.Alike(s) {
		t.Error("another size is alike")
	}
}

func TestOwner(t *testing.T) {
	for o, want := range map[Owner]string{{Kind: Node}: "node", {Kind: Network, ID: "n1", Name: "app"}: "network app", {}: ""} {
		if got := o.String(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
