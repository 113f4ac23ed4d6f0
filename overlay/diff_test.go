package overlay_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

const appNetns = "i-net-app-app222"

// Some objects of small, by their keys.
var (
	vxlan     = overlay.VXLAN{Netns: appNetns}
	egress    = overlay.Egress{Dev: "shoapp222222222"}
	veth      = overlay.Port{Netns: appNetns, Dev: overlay.PortPrefix + "web222222222"}
	wireGuard = overlay.WireGuard{Dev: "shw1"}
	taskRoute = overlay.Route{Netns: "web", Dst: netip.MustParsePrefix("0.0.0.0/0")}
)

// edit changes the object of a State that has the key of another.
func edit[O overlay.Object](s *overlay.State, like O, change func(*O)) {
	o := s.Get(like.Key()).(O)
	change(&o)
	s.Add(o)
}

// verbs returns operations in short. Those that put settings, or have no fixed place, are only counted.
func verbs(ops []reconcile.Op) string {
	var lines []string
	settings := 0
	for _, op := range ops {
		o := op.(overlay.Op)
		if _, ok := o.Target.(overlay.Sysctl); ok && o.Verb == overlay.Put || unordered(o.Target) {
			settings++
			continue
		}
		line := fmt.Sprint(o.Verb, " ", o.Object())
		if o.Replace {
			line += ", replacing it"
		} else if o.Have != nil {
			line += ", which is there"
		}
		lines = append(lines, line)
	}
	if settings > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", settings))
	}
	return shortNames.Replace(strings.Join(lines, "\n"))
}

func TestDiffRules(t *testing.T) {
	golden := goldentest.Open(t)
	diff := func(v *spec.View, change func(have *overlay.State)) []reconcile.Op {
		have := kernel(with(keyed))
		change(&have)
		ops, _ := overlay.Diff(overlay.Desired(v), have, time.Time{})
		return ops
	}
	rule := func(name string, change func(have *overlay.State)) {
		golden.Check(name, verbs(diff(with(keyed), change)))
	}
	rule("nothing is done to what is as wanted", func(*overlay.State) {})
	rule("each object is made after those that it needs", func(have *overlay.State) {
		*have = overlay.State{}
		have.Add(overlay.Sandbox{Netns: "web", Task: "web222222222"})
	})
	rule("a faulty device is mended in place", func(have *overlay.State) {
		edit(have, vxlan, func(o *overlay.VXLAN) { o.Fault = "down" })
		edit(have, egress, func(o *overlay.Egress) { o.MTU = 1000 })
		edit(have, veth, func(o *overlay.Port) { o.MAC = "other" })
		edit(have, wireGuard, func(o *overlay.WireGuard) { o.Port = 1 })
	})
	rule("a broken device is made anew with all that it carries", func(have *overlay.State) {
		edit(have, vxlan, func(o *overlay.VXLAN) { o.Broken = true })
		edit(have, egress, func(o *overlay.Egress) { o.Broken = true })
		edit(have, veth, func(o *overlay.Port) { o.Broken = true })
		edit(have, wireGuard, func(o *overlay.WireGuard) { o.Broken = true })
	})
	rule("so is a missing one whose other end was still seen", func(have *overlay.State) { have.Remove(egress.Key()) })
	rule("a pair that leads to another device takes that device's objects along", func(have *overlay.State) {
		edit(have, veth, func(o *overlay.Port) { o.TaskNetns, o.Eth = appNetns, "lo" })
	})
	rule("of a task without a namespace only that is asked for", func(have *overlay.State) {
		for _, o := range have.Objects() {
			if ns, dev := overlay.Place(o); ns == "web" || dev == veth.Dev || o.Key() == veth.Key() {
				have.Remove(o.Key())
			}
		}
		edit(have, egress, func(o *overlay.Egress) { o.MTU = 1000 })
	})
	var stray overlay.State
	stray.Add(overlay.Stray{Dev: "half"})
	ops, _ := overlay.Diff(overlay.State{Complete: true}, stray, time.Time{})
	golden.Check("what is in the host's namespace belongs to the node", goldentest.Fields(ops[0].(overlay.Op).Owner()))
	golden.Check("other tasks are still wired", verbs(diff(with(keyed, func(v *spec.View) {
		v.Sandboxes = append(v.Sandboxes, spec.Sandbox{Task: "new", Name: "new", Netns: "new"})
	}), func(have *overlay.State) { edit(have, veth, func(o *overlay.Port) { o.MTU = 1000 }) })))
	strays := func(have *overlay.State) {
		have.Add(overlay.Stray{Netns: appNetns, Dev: "half"})
		have.Add(overlay.Oddity{Netns: "web", Kind: "rule", What: "7"})
		have.Add(overlay.Sandbox{Netns: "old"})
		for _, what := range []string{"c", "a", "b"} {
			have.Add(overlay.Remark{What: what})
		}
	}
	rule("strays are deleted, remarks are reported, and a task's namespace is the runtime's", strays)
	golden.Check("an incomplete View deletes nothing", verbs(diff(with(keyed, func(v *spec.View) { v.Complete = false }), strays)))
	nothing := with(func(v *spec.View) { v.Networks, v.Sandboxes = nil, nil })
	golden.Check("objects go in the reverse order, but not those that go with their device", verbs(diff(nothing, func(have *overlay.State) {
		for _, o := range have.Objects() {
			if _, ok := o.(overlay.Sysctl); ok || strings.Contains(goldentest.Fields(o), "path") {
				have.Remove(o.Key())
			}
		}
	})))
	var owners []string
	for _, op := range diff(nothing, func(*overlay.State) {}) {
		switch o := op.(overlay.Op); o.Target.(type) {
		case overlay.Namespace, overlay.Egress, overlay.Filter, overlay.Members:
			owners = append(owners, fmt.Sprintf("%T %s", o.Target, goldentest.Fields(o.Owner())))
		}
	}
	golden.Check("what isn't wanted belongs to the network that its name or ID tells", strings.Join(owners, "\n"))
	var texts []string
	for _, op := range diff(with(keyed), func(have *overlay.State) {
		edit(have, wireGuard, func(o *overlay.WireGuard) { o.Generation = 3 })
		have.Add(overlay.Remark{What: "a route is in the way"})
		have.Add(overlay.Remark{Netns: "web", What: "a device is in the way"})
	}) {
		texts = append(texts, fmt.Sprintf("%s; remark %q", op, op.(overlay.Op).Remark()))
	}
	golden.Check("an operation says what it replaces, and a remark where it is", strings.Join(texts, "\n"))
}

func TestAnotherIdentityReplacesADevice(t *testing.T) {
	for name, change := range map[string]func(*overlay.State){
		"VXLAN's VNI":        func(s *overlay.State) { edit(s, vxlan, func(o *overlay.VXLAN) { o.VNI++ }) },
		"VXLAN's network":    func(s *overlay.State) { edit(s, vxlan, func(o *overlay.VXLAN) { o.Network = "x" }) },
		"link's namespace":   func(s *overlay.State) { edit(s, egress, func(o *overlay.Egress) { o.Netns = "x" }) },
		"link's network":     func(s *overlay.State) { edit(s, egress, func(o *overlay.Egress) { o.Network = "x" }) },
		"pair's namespace":   func(s *overlay.State) { edit(s, veth, func(o *overlay.Port) { o.TaskNetns = "x" }) },
		"pair's other end":   func(s *overlay.State) { edit(s, veth, func(o *overlay.Port) { o.Eth = "x" }) },
		"pair's task":        func(s *overlay.State) { edit(s, veth, func(o *overlay.Port) { o.Task = "x" }) },
		"pair's network":     func(s *overlay.State) { edit(s, veth, func(o *overlay.Port) { o.Network = "x" }) },
		"generation of keys": func(s *overlay.State) { edit(s, wireGuard, func(o *overlay.WireGuard) { o.Generation = 3 }) },
	} {
		have := kernel(with(keyed))
		change(&have)
		if ops, _ := overlay.Diff(overlay.Desired(with(keyed)), have, time.Time{}); len(ops) == 0 || !ops[0].(overlay.Op).Replace {
			t.Errorf("with another %s, the device isn't replaced: %v", name, ops)
		}
	}
}

func TestMTUFollowsTheUnderlay(t *testing.T) {
	converted6 := func(v *spec.View) { underlay6(v); v.Encryption.Converts = true }
	for _, c := range []struct {
		name                     string
		change                   func(*spec.View)
		configured, seen, before int
		want                     string // of VXLAN, the egress link, a task's pair, and WireGuard
	}{
		{"the configured MTU comes first", func(*spec.View) {}, 9000, 1400, 1000, "8950 8950 8950 8940"},
		{"then the observed one", func(*spec.View) {}, 0, 1400, 1000, "1350 1350 1350 1340"},
		{"then that of each device", func(*spec.View) {}, 0, 0, 1000, "1000 1000 1000 1000"},
		{"then Ethernet's", func(*spec.View) {}, 0, 0, 0, "1450 1450 1450 1440"},
		{"a network's own stays", func(v *spec.View) { v.Networks[0].MTU = 1200 }, 1500, 0, 0, "1200 1200 1200 1440"},
		{"encryption takes more", func(v *spec.View) { v.Networks[0].Encrypted = true }, 1500, 0, 0, "1390 1390 1390 1440"},
		{"IPv6 needs 1280", dual, 1300, 0, 0, "1280 1280 1280 1240"},
		{"also inside of WireGuard", converted6, 1300, 0, 0, "1230 1230 1230 1280"},
	} {
		have := overlay.State{UnderlayMTU: c.seen}
		v, e, p, w := vxlan, egress, veth, wireGuard
		v.MTU, e.MTU, p.MTU, w.MTU = c.before, c.before, c.before, c.before
		for _, o := range []overlay.Object{v, e, p, w} {
			have.Add(o)
		}
		s := overlay.Desired(with(keyed, c.change, func(v *spec.View) { v.Underlay.MTU = c.configured })).Resolve(have)
		v, e, p, w = s.Get(v.Key()).(overlay.VXLAN), s.Get(e.Key()).(overlay.Egress), s.Get(p.Key()).(overlay.Port), s.Get(w.Key()).(overlay.WireGuard)
		if got := fmt.Sprint(v.MTU, e.MTU, p.MTU, w.MTU); got != c.want || v.Less+e.Less+p.Less+w.Less != 0 {
			t.Errorf("%s: the MTUs are %s, want %s", c.name, got, c.want)
		}
	}
}

// memory is a Dataplane that keeps what it gets, unless that is to fail.
type memory struct {
	overlay.State
	fails string // a part of an operation's text
}

func (m *memory) Observe(context.Context, overlay.State) (overlay.State, error) {
	return m.Clone(), nil
}

func (m *memory) Apply(_ context.Context, op reconcile.Op) error {
	o := op.(overlay.Op)
	switch {
	case m.fails != "" && strings.Contains(o.String(), m.fails):
		return errors.New("in the way")
	case o.Verb == overlay.Put:
		m.Add(o.Target)
	case o.Verb == overlay.Delete:
		m.Remove(o.Target.Key())
	}
	return nil
}

// TestRulesOfHandover: each object is put once into a namespace that its task owns. The cases of a story build on each
// other.
func TestRulesOfHandover(t *testing.T) {
	golden := goldentest.Open(t)
	var (
		v      *spec.View
		m      *memory
		target overlay.Target
	)
	pass := func() []reconcile.Op {
		have := m.Clone()
		ops, _ := target.Diff(overlay.Desired(v), have, time.Time{})
		if !have.Alike(m.State) {
			t.Error("Diff has changed the observed State")
		}
		for _, op := range ops {
			if err := target.Apply(t.Context(), op); (err != nil) != (m.fails != "" && strings.Contains(op.String(), m.fails)) {
				t.Errorf("%s: %v", op, err)
			}
		}
		return ops
	}
	rule := func(name string, change func()) { change(); golden.Check(name, verbs(pass())) }
	without := func(gone func(netns, dev string) bool) {
		for _, o := range m.Objects() {
			if gone(overlay.Place(o)) {
				m.Remove(o.Key())
			}
		}
	}
	unplug := func() {
		m.Remove(veth.Key())
		without(func(_, dev string) bool { return dev == "eth0" || dev == veth.Dev })
	}
	story := func() {
		v = with(func(v *spec.View) { v.Sandboxes[0].Handover.Serial, v.Sandboxes[0].DNSPort = 1, 5300 })
		m = &memory{State: kernel(v)}
		target = overlay.NewTarget(m)
	}
	defaultRoute := func() { m.Remove(taskRoute.Key()) }
	own := overlay.Route{Netns: "web", Dst: netip.MustParsePrefix("10.9.0.0/16"), Dev: "eth0"}

	story()
	rule("a new namespace gets its pair", func() { unplug(); m.fails = "route default" })
	rule("what has failed in the first setup is tried again", func() {})
	rule("as often as it takes", func() { m.fails = "" })
	rule("what the task removes stays removed", defaultRoute)
	rule("what it adds stays, too", func() { m.Add(own); m.Add(overlay.Addr{Netns: "web", Dev: "tun0"}) })
	rule("the network's side is still mended and cleaned", func() {
		m.Remove(overlay.Guard{Netns: appNetns, Dev: veth.Dev, Addr: ip("10.0.1.10")}.Key())
		m.Add(overlay.Stray{Netns: appNetns, Dev: "half"})
	})
	rule("a new object gets one try", func() { v.Networks[0].Options, m.fails = map[string]string{spec.OptMulticast: ""}, "224.0.0.0" })
	rule("and no second", func() { m.fails = "" })
	rule("what was given and isn't wanted is deleted", func() { v.Networks[0].Options, m.fails = nil, "delete route" })
	rule("until that succeeds", func() { m.fails = "" })
	rule("and then forgotten", func() {})
	rule("so it is put when it is wanted again", func() { v.Networks[0].Options = map[string]string{spec.OptMulticast: ""} })
	rule("the task may change its end of the pair", func() {
		edit(&m.State, veth, func(o *overlay.Port) { o.MTU, o.Broken, o.Outer.MTU = 1000, true, 1450 })
	})
	rule("the network's end is mended alone", func() { edit(&m.State, veth, func(o *overlay.Port) { o.Outer.Fault = "down" }) })
	edit(&m.State, veth, func(o *overlay.Port) { o.MTU, o.Outer.Fault = 1000, "down" })
	golden.Check("by what was observed of it", goldentest.Fields(pass()[0].(overlay.Op).Have.(overlay.Port).Outer))
	rule("another MTU changes the pair in place", func() { v.Underlay.MTU = 1400 })
	rule("a pair that the task has deleted isn't made again", unplug)
	rule("unless it went with the network's namespace", func() { m.Remove(overlay.Namespace{Netns: appNetns}.Key()) })
	rule("the task's next run gets all again", func() { defaultRoute(); v.Sandboxes[0].Handover.Serial++ })
	rule("an absent namespace is reported", func() { m.Remove(overlay.Sandbox{Netns: "web"}.Key()); m.fails = "namespace web" })

	story()
	rule("what was observed once counts as given", func() { pass(); defaultRoute() })
	attachments := v.Sandboxes[0].Attachments
	rule("a network that the task leaves is forgotten", func() { v.Sandboxes[0].Attachments = nil })
	rule("so it is wired when the task returns", func() { unplug(); v.Sandboxes[0].Attachments = attachments })
	rule("a pair that changes begins anew", func() {
		pass()
		defaultRoute()
		v.Sandboxes[0].Attachments[0].MAC, m.fails = "02:00:00:00:00:07", "veth"
	})
	rule("and gets more than one try", func() { m.fails = "" })

	story()
	rule("a new agent leaves a started task alone, but for a redirect of another form", func() {
		defaultRoute()
		edit(&m.State, overlay.Redirect{Netns: "web"}, func(o *overlay.Redirect) { o.Fault = "stateless" })
		v.Sandboxes[0].Handover.Started = true
	})
	story()
	rule("one that only has another port is the task's", func() {
		edit(&m.State, overlay.Redirect{Netns: "web"}, func(o *overlay.Redirect) { o.Port = 1 })
		v.Sandboxes[0].Handover.Started = true
	})
	story()
	rule("as is its removal", func() {
		m.Remove(overlay.Redirect{Netns: "web"}.Key())
		v.Sandboxes[0].Handover.Started = true
	})
}
