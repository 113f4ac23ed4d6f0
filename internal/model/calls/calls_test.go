package calls_test

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/peer"
)

func TestEveryCallIsDeclared(t *testing.T) {
	left := maps.Collect(calls.All())
	services := shoalv1.File_shoal_v1_shoal_proto.Services()
	for i := range services.Len() {
		s := services.Get(i)
		for j := range s.Methods().Len() {
			m := s.Methods().Get(j)
			path := fmt.Sprintf("/%s/%s", s.FullName(), m.Name())
			if c := left[path]; c.From == 0 || c.Action == "" {
				t.Errorf("%s is not declared, so nobody may call it: add it to internal/model/calls/table.go", path)
			} else if c.From == calls.Self && m.Input().Fields().ByName("node") == nil {
				t.Errorf("%s is for the node that its request names, but the request has no field node", path)
			}
			delete(left, path)
		}
	}
	for path := range left {
		t.Errorf("%s is declared, but the API has no such call", path)
	}
}

func TestUnknownCall(t *testing.T) {
	if c := calls.Of("/shoal.v1.Control/ListNothing"); c.From != 0 || c.Role != "" || c.Traits != 0 {
		t.Errorf("an unknown call has rights or traits: %+v", c)
	}
}

// TestReleasedCalls keeps the rights of released calls from changing by accident. A new call needs no line in the file.
func TestReleasedCalls(t *testing.T) {
	b, err := os.ReadFile("testdata/released.txt")
	if err != nil {
		t.Fatal(err)
	}
	for want := range strings.Lines(string(b)) {
		path, _, _ := strings.Cut(want, " ")
		r, c := peer.Table[path], calls.Of(path)
		var traits []string
		for i, name := range strings.Fields("Audited ClientRetries NodeRetries Creates Tolerant Attaches Solo") {
			if c.Has(1 << i) {
				traits = append(traits, name)
			}
		}
		got := fmt.Sprintf("%s who=%04b own=%t body=%d role=%q %q %v\n", path, r.Who, r.Own, r.Body, c.Role, c.Action, traits)
		if got != want {
			t.Errorf("a released call has changed:\nnow %swas %s", got, want)
		}
	}
}
