package attached

import (
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

func TestRemoteChangeIsBoundedAndHasTheLeadersTime(t *testing.T) {
	inCluster(t, func(c *cluster) {
		long := strings.Repeat("x", 1000)
		for _, change := range []*shoalv1.RemoteChange{
			{Task: "t" + long, Name: "c" + long, Action: "a" + long, Node: "n" + long, From: "f" + long, AtMs: 1},
			{Task: "replica", Replica: true}, // only an event
		} {
			ask(c, allowed, c.NoteRemoteChange, &shoalv1.NoteRemoteChangeRequest{Change: change})
		}
		word := func(first string) string { return leader.Clip(first+long, leader.MaxWord) }
		want := spec.RemoteChange{Task: word("t"), Name: word("c"), Action: word("a"), Node: word("n"), From: word("f"), At: time.Now().UnixMilli()}
		if got := c.st.Settings().RemoteChange; got != want {
			c.t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
