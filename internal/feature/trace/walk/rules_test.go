package walk

import (
	"errors"
	"fmt"
	"os/exec"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// TestRulesAreReadOnce: of many packets that are traced together, the first one reads the rules.
func TestRulesAreReadOnce(t *testing.T) {
	needtest.Root(t)
	run := func(line ...string) error {
		out, err := exec.Command(line[0], line[1:]...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%v: %w %s", line, err, out)
		}
		return nil
	}
	end := func(n trace.Node) string {
		r, err := Walker{}.Walk(t.Context(), &shoalv1.TraceRequest{Outside: true, Protocol: "tcp", Src: "10.9.9.2", SrcPort: 40000, Dst: "10.9.9.1", DstPort: 80}, n)
		if err != nil {
			return err.Error()
		}
		return r.End
	}
	err := nl.DoNew(func() error {
		if err := errors.Join(run("ip", "link", "add", "d0", "type", "veth", "peer", "name", "d1"), run("ip", "address", "add", "10.9.9.1/24", "dev", "d0"), run("ip", "link", "set", "d0", "up"), run("ip", "link", "set", "d1", "up"),
			run("nft", "add table ip x; add chain ip x y { type filter hook input priority 0; }; add rule ip x y tcp dport 80 drop")); err != nil {
			return err
		}
		once := trace.Node{Places: []trace.Place{{Label: "host"}}, Rules: map[string]any{}}
		anew := trace.Node{Places: once.Places}
		if a, b := end(once), end(anew); a != trace.Dropped || b != trace.Dropped {
			t.Errorf("with a rule that drops it: %s, %s", a, b)
		}
		if err := run("nft", "delete table ip x"); err != nil {
			return err
		}
		if a, b := end(once), end(anew); a != trace.Dropped || b != trace.Refused { // nobody listens
			t.Errorf("without it: %s with the rules of before, %s with those of now", a, b)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
