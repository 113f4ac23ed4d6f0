package nft

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/policy"
)

// TestReadsByNotices: a Dataplane that reads only what notices name finds what a new one finds.
func TestReadsByNotices(t *testing.T) {
	needKernel(t)
	w, r := newWorld(t, services[0], services[1], services[2]), rand.New(rand.NewPCG(1, 0))
	notices, err := nl.Listen("")
	if err != nil {
		t.Fatal(err)
	}
	defer notices.Close()
	w.data[0] = New(Config{Notices: notices})
	agree := func(after string, want policy.State) {
		t.Helper()
		var found [2]policy.Network
		for i, d := range []*Dataplane{w.data[0], New(Config{})} {
			have, err := d.Observe(t.Context(), want)
			if err != nil {
				t.Fatal(err)
			}
			if found[i] = have.Networks[0]; found[i].Fault != "" {
				found[i].Fault = "one of them"
			}
		}
		if !found[0].Equal(found[1]) {
			t.Fatalf("after %s:\n%+v\nwant:\n%+v", after, found[0], found[1])
		}
	}
	a, own := w.ends[0].addrs[0], services[0]
	damages := []string{
		"flush map T to", "flush set T tasks", "flush set T svc-" + own, "flush chain T to-" + own,
		"insert rule T from-gone accept", "add chain T to-nobody", "flush chain T policy",
		"add set T svc-nobody { type ipv4_addr; elements = { 10.0.0.1 }; }", fmt.Sprintf("delete element T from { %s }", a),
		"add element T to { 10.9.9.9 : jump to-gone }", "add element T from { 10.9.9.9 : accept }",
	}
	for step := range 4 * len(damages) {
		m := random(r)
		if m.net.Policy = network.Policy; step%8 > 3 {
			m.net.Policy = "deny"
		}
		v := w.view(0, m.net, m.services[:2+r.IntN(2)])
		agree("a change of what is wanted", policy.Desired(v))
		w.apply(0, v)
		agree("a pass", policy.Desired(v))
		damage := strings.Replace(damages[step%len(damages)], " T ", " inet "+policy.Table+" ", 1)
		_ = exec.Command("ip", "netns", "exec", w.netns(0), "nft", damage).Run() // these rules may lack the object
		agree(damage, policy.Desired(v))
		w.apply(0, v)
	}
}

// TestReadingSharesWhatIsWanted: a table that is as wanted needs no comparison. Damage is still found, and doesn't
// change what is wanted.
func TestReadingSharesWhatIsWanted(t *testing.T) {
	needKernel(t)
	w, m := newWorld(t, services[0], services[1], services[2]), random(rand.New(rand.NewPCG(1, 0)))
	notices, err := nl.Listen("")
	if err != nil {
		t.Fatal(err)
	}
	defer notices.Close()
	w.data[0], m.net.Policy = New(Config{Notices: notices}), "deny"
	v := w.view(0, m.net, m.services)
	want := policy.Desired(v).Networks[0]
	for _, damage := range []string{"flush set inet %s tasks", "insert rule inet %s from-gone accept"} {
		w.apply(0, v)
		have, err := w.data[0].observe(want, time.Now())
		if err != nil || reflect.ValueOf(have.Entries).Pointer() != reflect.ValueOf(want.Entries).Pointer() {
			t.Fatalf("the entries aren't shared (error: %v)", err)
		}
		damage = fmt.Sprintf(damage, policy.Table)
		if err := exec.CommandContext(t.Context(), "ip", "netns", "exec", w.netns(0), "nft", damage).Run(); err != nil {
			t.Fatalf("nft %s: %v", damage, err)
		}
		have, err = w.data[0].observe(want, time.Now())
		if err != nil || have.Equal(want) || !want.Equal(policy.Desired(v).Networks[0]) {
			t.Fatalf("after %s (error: %v) it finds:\n%+v\nand wants:\n%+v", damage, err, have, want)
		}
	}
}
