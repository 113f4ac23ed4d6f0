package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// withRoutes returns a service with routes, which a text separates by spaces.
func withRoutes(t *testing.T, name, routes string) spec.ServiceSpec {
	t.Helper()
	sp := svcSpec(name, 1, spec.DefaultNetwork)
	for text := range strings.FieldsSeq(routes) {
		r, err := spec.ParseRoute(text)
		if err != nil {
			t.Fatal(err)
		}
		sp.Routes = append(sp.Routes, r)
	}
	return sp
}

func (c *cluster) wantRoutes(name, want string) {
	c.Helper()
	if v, _ := c.s.Service(name); fmt.Sprint(v.Spec.Routes) != want {
		c.Errorf("service %s has the routes %s, want %s", name, v.Spec.Routes, want)
	}
}

func TestUpgradeKeepsOpenRoutesOpen(t *testing.T) {
	c := newClusterAt(t, levels.V1_2-1, 24)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: levels.V1_2 - 1}})
	c.runsLevel(c.joinAll(1)[0], levels.V1_2)
	c.service(withRoutes(t, "web", "a.test:80,allow=::1 *.test:80"))
	c.service(withRoutes(t, "api", "a.test/api:80 http://b.test:80"))
	c.settle()
	tasks := fmt.Sprint(c.s.Tasks(TaskFilter{}))
	c.level = levels.V1_2
	c.must(Command{RaiseLevel: &RaiseLevel{Level: levels.V1_2}})
	c.settle()
	c.wantRoutes("api", "[a.test/api:80,without=allow http://b.test:80,without=https]")
	api, _ := c.s.Service("api")
	if now := fmt.Sprint(c.s.Tasks(TaskFilter{})); now != tasks || c.s.specLevel(api.Spec) >= levels.V1_2 {
		t.Errorf("the tasks have changed, or need a newer node:\n%s\n%s", tasks, now)
	}
	unmarked := withRoutes(t, "api", "a.test/api:80")
	wantErr(t, c.apply(Command{UpdateService: &UpdateService{Ref: "api", Spec: &unmarked}}).Err, ErrInvalid, "add without=allow")
}

func TestClosedPaths(t *testing.T) {
	c := newCluster(t)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	n := c.joinAll(1)[0]
	want := func(names string) {
		t.Helper()
		data, err := c.s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		restored, err := Restore(data)
		if err != nil {
			t.Fatal(err)
		}
		a, _ := restored.AssignmentFor(n.id)
		var got []string
		for _, path := range a.Proxy.Closed {
			got = append(got, path.Name())
		}
		if strings.Join(got, " ") != names {
			t.Errorf("closed are %q, want %q", got, names)
		}
	}
	remove := func(name string) { c.must(Command{RemoveService: &RemoveService{Ref: name}}) }
	c.service(withRoutes(t, "any", "*.test:80"))
	c.service(withRoutes(t, "admin", "a.test/admin:80,allow=::1 b.test:80,rate=1/s c.test:80 other:80,allow=::1"))
	remove("admin")
	want("a.test/admin b.test")
	c.must(Command{UpdateProxy: &UpdateProxy{}})
	c.service(withRoutes(t, "web", "a.test:80"))
	want("a.test/admin b.test")
	c.service(withRoutes(t, "next", "b.test:80,without=rate"))
	want("a.test/admin")
	remove("web")
	want("a.test/admin")
	remove("any")
	want("")
}
