package dns

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"time"

	mdns "github.com/miekg/dns"
)

// memory is what a Server has learned from resolvers. Servers of other versions read it, so fields are only added.
type memory struct {
	Answers   []keptAnswer   `json:"answers"` // the least recently used first
	Resolvers []keptResolver `json:"resolvers"`
}

type keptAnswer struct {
	Key     []byte    `json:"key"`
	Message []byte    `json:"message"`
	Stored  time.Time `json:"stored"`
	Expires time.Time `json:"expires"`
	Failed  time.Time `json:"failed,omitzero"`
}

type keptResolver struct {
	Netns  string         `json:"netns,omitempty"`
	Addr   netip.AddrPort `json:"addr"`
	RTT    time.Duration  `json:"rtt"`
	Silent int            `json:"silent,omitempty"`
	Plain  time.Time      `json:"plain,omitzero"`
	Typed  time.Time      `json:"typed,omitzero"`
}

// Memory returns the cached answers and what is known of the resolvers, for the Server that replaces this one.
func (s *Server) Memory() ([]byte, error) {
	f := s.forward
	var m memory
	for _, key := range f.cache.Keys() {
		c, ok := f.cache.Peek(key)
		if !ok {
			continue
		}
		if packed, err := c.msg.Copy().Pack(); err == nil { // Pack writes to the message
			f.mu.Lock()
			m.Answers = append(m.Answers, keptAnswer{[]byte(key), packed, c.stored, c.expires, c.failed})
			f.mu.Unlock()
		}
	}
	f.mu.Lock()
	for k, h := range f.health {
		m.Resolvers = append(m.Resolvers, keptResolver{k.netns, k.addr, h.srtt, h.silent, h.plain, h.typed})
	}
	f.mu.Unlock()
	return json.Marshal(m)
}

// Recall takes over the [Server.Memory] of another Server.
func (s *Server) Recall(data []byte) error {
	var m memory
	if err := json.Unmarshal(data, &m); err != nil {
		return fmt.Errorf("memory of a name server: %w", err)
	}
	f, now := s.forward, time.Now()
	steady := func(t time.Time) time.Time { return now.Add(t.Sub(now)) } // a later step of the clock doesn't move it
	for _, a := range m.Answers {
		if msg := new(mdns.Msg); msg.Unpack(a.Message) == nil && len(msg.Question) == 1 {
			f.cache.ContainsOrAdd(string(a.Key), &cached{msg, steady(a.Stored), steady(a.Expires), a.Failed})
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range m.Resolvers {
		h := f.healthOf(serverKey{r.Netns, r.Addr})
		h.srtt, h.silent, h.plain, h.typed = r.RTT, max(r.Silent, 0), r.Plain, r.Typed
	}
	return nil
}
