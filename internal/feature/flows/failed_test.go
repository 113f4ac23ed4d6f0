package flows

import (
	"slices"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

func TestFailedCountOnce(t *testing.T) {
	way := func(port uint32, from, peer, verdict string) *shoalv1.SeenWay {
		return &shoalv1.SeenWay{Failed: 3, Failing: true, Broken: from != "", Last: &shoalv1.SeenConnection{Peer: peer, Verdict: verdict,
			Ends: &shoalv1.SeenEnds{Source: "web", Destination: "db", Port: port, Protocol: "tcp", Network: "n", From: from}}}
	}
	tracked := Row{Source: "web", Destination: "db", Port: 80, Protocol: "tcp", Network: "app", Connections: 2}
	got := WithFailed(Cluster{Networks: []*shoalv1.Network{{Id: "n", Name: "app"}}}, []Row{tracked}, map[string][]*shoalv1.SeenWay{
		"a": {way(80, "", "b", "left"), way(81, "", "", "lost")},
		"b": {way(80, "a", "", "dropped")},
	})
	tracked.Failed, tracked.Failure, tracked.Failing = 3, "dropped", true
	want := []Row{tracked, {Source: "web", Destination: "db", Port: 81, Protocol: "tcp", Network: "app", Failed: 3, Failure: "lost"}}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
