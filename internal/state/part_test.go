package state

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/versionstest"
	"github.com/shoalnet/shoal/spec"
)

// TestPartsStoreWhatTheReleaseStores applies logs with volumes, users and certificates here and in the last release.
// After each entry, both have the same snapshot, byte for byte, and the same error.
func TestPartsStoreWhatTheReleaseStores(t *testing.T) {
	versionstest.Need(t)
	const level = versionstest.Level
	missing := map[string]bool{}
	for _, text := range []string{`"phase":"removing"`, `"phase":"failed"`, `"drain":true`, `"left_by"`, `"lacks"`,
		`"removed":"n`, `"fails_over"`, `"keys"`, `"issued"`, `"failure"`, `"files"`} {
		missing[text] = true
	}
	for seed := range uint64(3) {
		d := oldDisksOf(newClusterAt(t, level, 24), 4)
		d.strict = false
		d.database("old", 1, func(sp *spec.ServiceSpec) { sp.Task.Mounts[0].Source = "old" })
		d.must(Command{RaiseLevel: &RaiseLevel{Level: level}})
		playVolumes(d, rand.New(rand.NewPCG(seed, 0)))
		playUsersAndCertificates(d.cluster)

		old, s := replayInRelease(t, d.log, nil), New()
		for i, entry := range d.log {
			refused := ""
			if err := applyLog(t, s, i, entry).Err; err != nil {
				refused = err.Error()
			}
			got, err := s.Snapshot()
			if err != nil || !bytes.Equal(got, old.States[i]) || refused != old.Refused[i] {
				t.Fatalf("seed %d, entry %d, %s (%v):\n%q\n%s\nwant\n%q\n%s", seed, i+1, entry, err, refused, got,
					old.Refused[i], old.States[i])
			}
			for text := range missing {
				if bytes.Contains(got, []byte(text)) {
					delete(missing, text)
				}
			}
		}
	}
	for text := range missing {
		t.Errorf("no snapshot has %s: play other seeds or more steps", text)
	}
}

// playVolumes moves volumes at random, while nodes fail and are drained. At the end it removes a node.
func playVolumes(d *disks, r *rand.Rand) {
	services := []string{d.database("db", 1), d.database("ring", 2, perSlot)}
	nodes, volumes := d.sorted(), []string{"data", "data-1", "data-2", "old"}
	turns := func() {
		for range 1 + r.IntN(8) {
			d.turn()
		}
	}
	for range 24 {
		n, volume := nodes[r.IntN(len(nodes))], volumes[r.IntN(len(volumes))]
		switch r.IntN(7) {
		case 0:
			d.down(n)
			turns()
			d.back(n)
		case 1:
			d.avail(n, spec.AvailabilityDrain)
			turns()
			d.avail(n, spec.AvailabilityActive)
		case 2:
			d.change(services[r.IntN(2)], func(sp *spec.ServiceSpec) { sp.ForceUpdate++ })
		case 3:
			d.move(volume, n.id)
			d.turn()
			d.apply(Command{MoveVolume: &MoveVolume{Name: volume, Cancel: true}})
		default:
			d.full[n.id] = r.IntN(4) == 0
			d.move(volume, n.id)
		}
		turns()
	}
	d.down(nodes[1])
	d.must(Command{RemoveNode: &RemoveNode{Ref: nodes[1].id, Force: true}})
	turns()
	d.must(Command{RemoveService: &RemoveService{Ref: services[1]}})
	turns()
}

// playUsersAndCertificates makes each change twice, so that some are also refused.
func playUsersAndCertificates(c *cluster) {
	for _, change := range []ChangeUser{
		{Create: &spec.User{ID: c.id("user"), Name: "ann", Role: spec.RoleView, Invitation: []byte("1")}},
		{Ref: "ann", AddKey: &spec.UserKey{ID: "key", Invitation: []byte("1")}},
		{Ref: "ANN", RenewKey: &spec.UserKey{ID: "key", End: c.now}},
		{Ref: "ann", Rights: &spec.User{Role: spec.RoleAdmin}, Invite: &spec.User{Invitation: []byte("2")}},
		{Ref: "ann", RemoveKeys: []string{"k"}},
		{Ref: "ann", Remove: true},
	} {
		c.must(Command{ChangeUser: &change})
		c.apply(Command{ChangeUser: &change})
	}
	for i, change := range []CertificateChange{
		{Failure: &Failed{Count: 1}}, {Issued: &Issued{Expires: c.now}}, {Renew: true}, {Unused: c.now}, {Remove: true},
	} {
		change.Host = "a.test"
		c.must(Command{ChangeCertificates: &ChangeCertificates{
			Changes: []CertificateChange{change, change}, File: &ACMEFile{Key: fmt.Sprint(i), Value: []byte("account")},
		}})
	}
}
