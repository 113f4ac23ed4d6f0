package state

import (
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestBlobVersions(t *testing.T) {
	c := newCluster(t)
	c.joinAll(2)
	first := c.secret("pw", "1")
	sp := svcSpec("db", 2)
	sp.Task.Secrets = []spec.BlobRef{{Name: "pw"}}
	c.service(sp)
	c.settle()
	replace := func(id, data string) {
		t.Helper()
		c.must(Command{ReplaceBlob: &ReplaceBlob{Blob: spec.Blob{ID: id, Kind: spec.KindSecret, Name: "pw", Data: []byte(data)}}})
	}
	use := func() { c.respec("db", func(sp *spec.ServiceSpec) { sp.Task.Secrets[0].ID = "" }) }
	kept := func(want string) {
		t.Helper()
		var all []string
		for _, b := range c.s.blobs {
			all = append(all, string(b.Data))
		}
		slices.Sort(all)
		if got := strings.Join(all, " "); got != want {
			t.Fatalf("versions %s are kept, want %s", got, want)
		}
	}

	before := c.liveIDs("db")
	replace(c.id("blob"), "2")
	c.settle()
	if list := c.s.Blobs(spec.KindSecret); len(list) != 1 || string(list[0].Data) != "2" || !slices.Equal(before, c.liveIDs("db")) {
		t.Fatalf("secrets are %v, tasks %v were %v", list, c.liveIDs("db"), before)
	}
	wantErr(t, c.apply(Command{RemoveBlob: &RemoveBlob{Kind: spec.KindSecret, Ref: "pw"}}).Err, ErrInUse, "in use by service db")
	use()
	c.settle()
	kept("1 2")

	c.must(Command{UpdateService: &UpdateService{Ref: "db", Rollback: true}})
	c.settle()
	if got, err := c.s.BlobsFor(c.live(c.s.svcNames["db"])[0].Node, []string{first.ID}); err != nil || string(got[0].Data) != "1" {
		t.Fatalf("after a rollback the node gets %v, %v", got, err)
	}
	if id := c.s.BlobVersion(spec.Blob{Kind: spec.KindSecret, Name: "pw", Data: []byte("1")}); id != first.ID {
		t.Fatalf("the first content has version %q", id)
	}
	replace(first.ID, "1")
	if b, _ := c.s.Blob(spec.KindSecret, "pw"); b.ID != first.ID {
		t.Fatalf("the current version is %s", b.ID)
	}

	// Two quick updates: tasks still run with the first version, which no spec names any more.
	for _, data := range []string{"3", "4"} {
		replace(c.id("blob"), data)
		use()
	}
	kept("1 3 4")
	c.settle()
	kept("3 4")
	c.checkReplay(len(c.log) / 2)

	c.must(Command{RemoveService: &RemoveService{Ref: "db"}})
	c.must(Command{RemoveBlob: &RemoveBlob{Kind: spec.KindSecret, Ref: "pw"}})
	kept("")
}
