// Package webhook keeps the messages of 'shoal notify', and counts heartbeats.
package webhook

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Message is what a webhook gets, as the manual describes it.
type Message struct {
	ID      string `json:"id"`
	State   string `json:"state"`
	Title   string `json:"title"`
	Message string `json:"message"`

	Arrived time.Time `json:"-"`
}

// Inbox is the handler. It refuses the path /broken.
type Inbox struct {
	Broken atomic.Bool // it refuses all paths
	Beats  atomic.Int64

	mu  sync.Mutex
	got []Message
}

// ServeHTTP implements http.Handler.
func (in *Inbox) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if in.Broken.Load() || r.URL.Path == "/broken" {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if r.Method == http.MethodGet {
		in.Beats.Add(1)
		return
	}
	m := Message{Arrived: time.Now()}
	if err := json.NewDecoder(r.Body).Decode(&m); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	in.got = append(in.got, m)
}

// Messages returns all messages in the order of their arrival.
func (in *Inbox) Messages() []Message {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.Clone(in.got)
}

// String has a line for each message, and one for the heartbeats.
func (in *Inbox) String() string {
	var b strings.Builder
	for _, m := range in.Messages() {
		fmt.Fprintf(&b, "%s: %s | %s\n", m.State, m.Title, strings.Join(strings.Fields(m.Message), " "))
	}
	fmt.Fprintf(&b, "%d heartbeats\n", in.Beats.Load())
	return b.String()
}
