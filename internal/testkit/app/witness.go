package app

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
)

// WitnessSocket is where a server sends Reports and gets Orders, both as JSON. The connection ends with the server.
const WitnessSocket = "/witness/socket"

// Event is a moment in a server's life.
type Event string

// The events.
const (
	Started  Event = "started"
	Wrote    Event = "wrote"
	Read     Event = "read" // it has read its whole file, since its last report
	Done     Event = "done" // a job is about to exit with 0
	Beat     Event = "beat"
	Healthy  Event = "healthy"
	Stopping Event = "stopping" // it got the stop signal
)

// Report is a message to the witness. The server waits for Proceed, so the witness sees causes before their effects.
type Report struct {
	Event   Event
	Run     string            // tells the servers apart, also two runs of one task
	Env     map[string]string // with Started
	Locked  bool              // with Started: another server writes to the same file
	Records []string          // with Started and Read, those that it found; with Wrote, the new one
}

// Order is a message to a server.
type Order string

// The orders.
const (
	Proceed Order = "proceed"
	Crash   Order = "crash"
	Sicken  Order = "sicken"
)

// witness is a server's connection. Without one it takes no reports.
type witness struct {
	run     string
	conn    net.Conn      // nil: nobody listens
	proceed chan struct{} // closed when the connection has ended
}

func dialWitness(socket string, obey map[Order]func()) (*witness, error) {
	run := rand.Text()[:runLength]
	conn, err := net.Dial("unix", socket)
	if errors.Is(err, fs.ErrNotExist) {
		return &witness{run: run}, nil
	}
	if err != nil {
		return nil, err
	}
	w := &witness{run, conn, make(chan struct{})}
	go func() {
		defer close(w.proceed)
		var o Order
		for in := json.NewDecoder(conn); in.Decode(&o) == nil; {
			if do := obey[o]; do != nil {
				do()
			} else {
				w.proceed <- struct{}{}
			}
		}
	}()
	return w, nil
}

func (w *witness) tell(ctx context.Context, r Report) {
	r.Run = w.run
	if w.conn == nil || json.NewEncoder(w.conn).Encode(r) != nil {
		return
	}
	select {
	case <-w.proceed:
	case <-ctx.Done():
	}
}

func (w *witness) close() {
	if w.conn == nil {
		return
	}
	w.conn.Close()
	for range w.proceed { // until the reader has ended
	}
}
