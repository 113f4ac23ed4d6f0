package state

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
)

// routed returns a change that gives a spec these routes.
func routed(texts ...string) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) {
		sp.Routes = nil
		for _, text := range texts {
			r, err := spec.ParseRoute(text)
			if err != nil {
				panic(err)
			}
			sp.Routes = append(sp.Routes, r)
		}
	}
}

// respecify changes the spec of a service, and creates the service if it is missing.
func (c *cluster) respecify(name string, changes ...func(*spec.ServiceSpec)) error {
	all := func(sp *spec.ServiceSpec) {
		for _, change := range changes {
			change(sp)
		}
	}
	v, err := c.s.Service(name)
	if err != nil {
		_, err = c.try(name, 1, all)
		return err
	}
	sp := v.Spec.Clone()
	all(&sp)
	return c.apply(Command{UpdateService: &UpdateService{Ref: name, Spec: &sp}}).Err
}

func (c *cluster) mustRespecify(name string, changes ...func(*spec.ServiceSpec)) {
	c.Helper()
	if err := c.respecify(name, changes...); err != nil {
		c.Fatalf("%v", err)
	}
}

func publishing(ports ...spec.Port) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) { sp.Ports = ports }
}

func TestRoutesReachAllNodesAndReplaceNoTask(t *testing.T) {
	c := newCluster(t)
	nodes := c.joinAll(3)
	c.mustRespecify("shop")
	c.settle()
	routesOn := func() (n int) {
		for _, node := range c.s.Nodes() {
			a, _ := c.s.AssignmentFor(node.ID)
			if len(a.Services) == 1 && len(a.Services[0].Spec.Routes) == 1 && a.Services[0].Ingress != "" {
				n++
			}
		}
		return n
	}
	before := c.s.Tasks(TaskFilter{All: true})
	for _, step := range []struct {
		routes []string
		nodes  int
	}{{[]string{"a.test:80"}, len(nodes)}, {[]string{"b.test:81"}, len(nodes)}, {nil, 0}} {
		c.mustRespecify("shop", routed(step.routes...))
		if !c.s.Effect().All || routesOn() != step.nodes {
			t.Errorf("%v: %d nodes have the route; effect %+v", step.routes, routesOn(), c.s.Effect())
		}
		c.settle()
	}
	if after := c.s.Tasks(TaskFilter{All: true}); !reflect.DeepEqual(before, after) {
		t.Errorf("the tasks have changed:\n%s", c.dump())
	}
}

func TestRouteConflicts(t *testing.T) {
	c := newCluster(t)
	c.joinAll(1)
	c.must(Command{CreateBlob: &CreateBlob{spec.Blob{ID: "s", Kind: spec.KindSecret, Name: "own", Data: []byte("x")}}})
	c.mustRespecify("shop", routed("a.test:80,secret=own"))
	wantErr(t, c.respecify("other", routed("http://A.test./:81")), ErrInUse, "belongs to service shop")
	wantErr(t, c.respecify("other", routed("a.test/b:81,issuer=cluster")), ErrInUse, "one certificate")
	wantErr(t, c.respecify("other", routed("b.test:81,secret=none")), ErrNotFound, "no such secret")
	wantErr(t, c.respecify("other", routed("b.test:81", "b.test:82")), ErrInvalid, "twice")
	inner := c.net("inner", func(n *spec.Network) { n.Internal = true })
	wantErr(t, c.respecify("other", routed("b.test:81"), func(sp *spec.ServiceSpec) {
		sp.Networks = []spec.NetworkAttachment{{Network: inner.ID}}
	}), ErrInvalid, "isn't internal")
	c.mustRespecify("other", routed("a.test/b:81", "*.a.test:81"))

	remove := Command{RemoveBlob: &RemoveBlob{Kind: spec.KindSecret, Ref: "own"}}
	wantErr(t, c.apply(remove).Err, ErrInUse, "certificate of host a.test")
	c.mustRespecify("shop", routed())
	c.must(remove)
	c.mustRespecify("other", routed("a.test:81"))
	wantErr(t, c.apply(Command{UpdateService: &UpdateService{Ref: "shop", Rollback: true}}).Err, ErrNotFound, "secret")
}

func TestRoutesAndPublishedPorts(t *testing.T) {
	for _, p := range []spec.Port{tcp(80, 1, spec.PortIngress), tcp(443, 1, spec.PortHost), tcp(443, 1, spec.PortLocal)} {
		c := newCluster(t)
		c.joinAll(1)
		c.mustRespecify("old", publishing(p))
		wantErr(t, c.respecify("shop", routed("a.test:80")), ErrInUse, "published by service old")
		wantErr(t, c.respecify("old", routed("a.test:80")), ErrInvalid, "beside routes")
		c.mustRespecify("old", publishing(), routed("a.test:80"))
		wantErr(t, c.respecify("new", publishing(p)), ErrInUse, "routes of service old")
		p.Protocol = spec.UDP
		c.mustRespecify("quic", publishing(p))
		p.Protocol = spec.TCP
		c.mustRespecify("old", publishing(p), routed())
	}
	c := newCluster(t)
	c.joinAll(1)
	run := func() error {
		return c.apply(Command{CreateTask: &CreateTask{ID: c.id("task"), Name: "single",
			Spec: spec.TaskSpec{Command: []string{"x"}}, Ports: []spec.Port{tcp(443, 1, spec.PortHost)}}}).Err
	}
	c.mustRespecify("shop", routed("a.test:80"))
	wantErr(t, run(), ErrInUse, "routes of service shop")
	c.must(Command{RemoveService: &RemoveService{Ref: "shop"}})
	if err := run(); err != nil {
		t.Fatal(err)
	}
	wantErr(t, c.respecify("second", routed("a.test:80")), ErrInUse, "published by task single")
}

// TestRouteIndex compares the index and the list of changes with a state that is restored from a snapshot.
func TestRouteIndex(t *testing.T) {
	hosts := []string{"a.test", "b.test"}
	route := rapid.Custom(func(t *rapid.T) string {
		form := rapid.SampledFrom([]string{"%s:1", "http://%s:1", "%s:1,secret=own", "%s:1,issuer=cluster"}).Draw(t, "form")
		path := rapid.SampledFrom([]string{"", "/a", "/b"}).Draw(t, "path")
		return fmt.Sprintf(form, rapid.SampledFrom(hosts).Draw(t, "host")+path)
	})
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster(t)
		c.must(Command{CreateBlob: &CreateBlob{spec.Blob{ID: "s", Kind: spec.KindSecret, Name: "own", Data: []byte("x")}}})
		for range 8 {
			name, index := rapid.SampledFrom([]string{"x", "y", "z"}).Draw(t, "service"), c.s.Index()
			before := []Host{c.s.Host(hosts[0]), c.s.Host(hosts[1])}
			if rapid.IntRange(0, 4).Draw(t, "remove") == 0 {
				c.apply(Command{RemoveService: &RemoveService{Ref: name}})
			} else {
				_ = c.respecify(name, routed(rapid.SliceOfN(route, 0, 2).Draw(t, "routes")...)) // some are refused
			}
			fresh, err := Restore(c.snapshot())
			if err != nil {
				t.Fatal(err)
			}
			changed, _ := c.s.HostsSince(index)
			for i, host := range hosts {
				is := c.s.Host(host)
				if is != fresh.Host(host) || is != before[i] && !slices.Contains(changed, host) {
					t.Fatalf("%+v was %+v; restored %+v; changed %v", is, before[i], fresh.Host(host), changed)
				}
			}
			if got, want := c.s.HostsOfSecret("own"), fresh.HostsOfSecret("own"); !slices.Equal(got, want) {
				t.Fatalf("hosts of the secret: %v, want %v", got, want)
			}
		}
	})
}

func TestOneMoreRouteCostsTheSame(t *testing.T) {
	allocations := func(others int) float64 {
		c := newCluster(t)
		var texts []string
		for i := range others {
			texts = append(texts, fmt.Sprintf("h%d.test:80", i))
		}
		c.mustRespecify("many", routed(texts...))
		c.mustRespecify("one")
		v, _ := c.s.Service("one")
		n := 0
		return testing.AllocsPerRun(20, func() {
			n++
			sp, index := v.Spec.Clone(), c.s.Index()
			routed(fmt.Sprintf("new%d.test:80", n))(&sp)
			err := c.s.Apply(index+1, Command{UpdateService: &UpdateService{Ref: "one", Spec: &sp}}.Stamped(Level)).Err
			if changed, all := c.s.HostsSince(index); err != nil || all || len(changed) > 2 {
				t.Fatalf("%d hosts changed: %v", len(changed), err)
			}
		})
	}
	if few, many := allocations(1), allocations(5000); many > 2*few {
		t.Errorf("%v allocations beside 5,000 routes, and %v beside one", many, few)
	}
}

func TestCertificateOutlastsItsRoute(t *testing.T) {
	c := newCluster(t)
	change := func(x CertificateChange) {
		x.Host = "a.test"
		c.must(Command{ChangeCertificates: &ChangeCertificates{Changes: []CertificateChange{x}}})
	}
	c.mustRespecify("shop", routed("a.test:80"))
	change(CertificateChange{Issued: &Issued{Chain: []byte("chain"), Key: []byte("key")}})
	c.mustRespecify("shop", routed())
	change(CertificateChange{Unused: 7})
	c.mustRespecify("shop", routed("a.test:80"))
	change(CertificateChange{Remove: true}) // the leader decided that before the route came back
	restored, err := Restore(c.snapshot())
	if err != nil {
		t.Fatal(err)
	}
	if h := restored.Host("a.test"); h.Issued == nil || string(h.Issued.Key) != "key" || h.Unused != 0 {
		t.Errorf("after the route came back: %+v", h)
	}
	for _, limited := range []bool{false, true} {
		change(CertificateChange{Failure: &Failed{Retry: 9, Limited: limited}})
		change(CertificateChange{Renew: true})
		if h := c.s.Host("a.test"); (h.Failure != nil) != limited || !h.Renew {
			t.Errorf("renewal after a failure with limited=%t: %+v", limited, h)
		}
	}
	c.mustRespecify("shop", routed())
	change(CertificateChange{Remove: true})
	if hosts, _ := c.s.HostsSince(0); len(hosts) > 0 {
		t.Errorf("left: %v", hosts)
	}
}
