package metrics

import "github.com/shoalnet/shoal/internal/peer"

var (
	descHandshakes = Desc("peer_handshakes_total", "Connections of nodes accepted.")
	descRefused    = Desc("peer_refused_total", "Connections to the control port whose handshake or certificate was no good.")
	descShed       = Desc("peer_shed_total", "Connections to the control port that were one too many.")
	descDenied     = Desc("peer_denied_total", "Calls that their caller may not make.")
	descTokens     = Desc("peer_wrong_tokens_total", "Wrong join tokens.")
	descOpen       = Desc("peer_connections", "Connections with other nodes now, both ways.")
)

// Peer returns the Collector for the connections between this node and others.
func Peer(stats func() peer.Stats) Collector {
	return func(out Sink) {
		st := stats()
		out.Counter(descHandshakes, float64(st.Handshakes))
		out.Counter(descRefused, float64(st.Refused))
		out.Counter(descShed, float64(st.Shed))
		out.Counter(descDenied, float64(st.Denied))
		out.Counter(descTokens, float64(st.Tokens))
		out.Gauge(descOpen, float64(st.Open))
	}
}
