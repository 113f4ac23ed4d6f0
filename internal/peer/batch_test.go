package peer

import (
	"bytes"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
)

// records passes data on in pieces, as TLS does.
type records struct{ net.Conn }

func (r records) Write(b []byte) (int, error) {
	for record := range slices.Chunk(b, tlsRecord) {
		if _, err := r.Conn.Write(record); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

type countedWrites struct {
	net.Conn
	got   []byte
	calls int
}

func (c *countedWrites) Write(b []byte) (int, error) {
	c.got, c.calls = append(c.got, b...), c.calls+1
	return len(b), nil
}

func TestBatcher(t *testing.T) {
	for size, calls := range map[int]int{1: 1, 2*tlsRecord + 1: 1, batchSize: 1, batchSize + 1: 2, 3*batchSize - 1: 3} {
		data, network := make([]byte, size), &countedWrites{}
		_, _ = rand.NewChaCha8([32]byte{}).Read(data)
		b := &batcher{Conn: network}
		if n, err := b.writeThrough(records{b}, data); n != size || err != nil || !bytes.Equal(network.got, data) || network.calls != calls {
			t.Errorf("of %d bytes, %d have arrived in %d calls: %d, %v", size, len(network.got), network.calls, n, err)
		}
	}
}
