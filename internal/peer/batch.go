package peer

import (
	"bytes"
	"net"
	"slices"
	"sync"
)

const (
	tlsRecord = 16 << 10
	batchSize = 16 * tlsRecord
)

var batches = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// batcher is the connection below TLS, which makes a system call for each record. A batcher passes the records of a
// large write on together. That takes about half of the processor time.
type batcher struct {
	net.Conn
	writing sync.Mutex // held by writeThrough

	mu      sync.Mutex
	holding bool
	held    *bytes.Buffer // nil: no records wait
}

// writeThrough writes to the TLS connection above the batcher.
func (b *batcher) writeThrough(above net.Conn, data []byte) (written int, err error) {
	b.writing.Lock()
	defer b.writing.Unlock()
	if len(data) <= 2*tlsRecord {
		return above.Write(data)
	}
	for batch := range slices.Chunk(data, batchSize) {
		// The last record sends the others. So only TLS waits for the network, and its Close ends that wait.
		last := (len(batch) - 1) / tlsRecord * tlsRecord
		b.hold(true)
		_, err := above.Write(batch[:last])
		if b.hold(false); err == nil {
			_, err = above.Write(batch[last:])
		}
		if err != nil {
			return written, err
		}
		written += len(batch)
	}
	return written, nil
}

func (b *batcher) hold(holding bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.holding = holding
}

// Write is called by TLS, for one record at a time.
func (b *batcher) Write(record []byte) (int, error) {
	b.mu.Lock()
	if b.holding {
		defer b.mu.Unlock()
		if b.held == nil {
			b.held = batches.Get().(*bytes.Buffer)
		}
		return b.held.Write(record)
	}
	held := b.held
	b.held = nil
	b.mu.Unlock()
	if held == nil {
		return b.Conn.Write(record)
	}
	defer batches.Put(held)
	defer held.Reset()
	held.Write(record)
	if _, err := b.Conn.Write(held.Bytes()); err != nil {
		return 0, err
	}
	return len(record), nil
}

// batched is a TLS connection whose large writes use the batcher below it. Accepted connections are such, because
// their answers may be large.
type batched struct {
	net.Conn
	below *batcher
}

func (c batched) Write(data []byte) (int, error) { return c.below.writeThrough(c.Conn, data) }
