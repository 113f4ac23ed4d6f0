package gossip

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/base/quiet"
	"github.com/shoalnet/shoal/spec"
)

// stallDisk blocks each read and write of a node's files, until the returned function is called. It puts pipes in their
// place, which open only when somebody has the other end.
func stallDisk(t *testing.T, n *node) (resume func()) {
	pipes := []string{"epoch", "epoch" + durable.Suffix, "peers.json" + durable.Suffix, "records.json" + durable.Suffix}
	n.saveMu.Lock()
	defer n.saveMu.Unlock()
	for i, name := range pipes {
		pipes[i] = filepath.Join(n.folder, name)
		_ = os.Remove(pipes[i])
		if err := unix.Mkfifo(pipes[i], 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return sync.OnceFunc(func() {
		for _, path := range pipes {
			other, err := os.OpenFile(path, os.O_RDWR, 0)
			_ = os.Remove(path)
			if err == nil {
				other.Close()
			}
		}
	})
}

// TestStalledDisk: a node whose disk doesn't answer stays alive, and sends its endpoints, whatever it has to save.
func TestStalledDisk(t *testing.T) {
	c := newCluster(t, Tuning{})
	c.grow(2)
	n := c.node(2)
	resume := stallDisk(t, n)
	defer resume()
	n.saveMu.Lock() // as a write that has begun
	unlock := sync.OnceFunc(n.saveMu.Unlock)
	defer unlock()
	epoch := n.Snapshot().Members[1].Epoch + 5
	for i, step := range []struct {
		name string
		do   func()
	}{
		{"a new peer", func() { n.Join(addrs(7)) }},
		{"a removed node", func() {
			c.start(3, addrs(1)...).put(1)
			for len(members(n.Snapshot(), spec.PeerAlive)) < 3 && t.Context().Err() == nil {
				time.Sleep(10 * time.Millisecond)
			}
			c.kill(3)
			n.Forget(nodeID(3))
			c.unassign(3)
		}},
		{"a record of a former process", func() {
			n.Gossip.mu.Lock()
			own := n.checkSelf(&delta{node: nodeID(2), epoch: epoch - 1, seq: 1})
			n.Gossip.mu.Unlock()
			n.republish(own)
		}},
	} {
		done := make(chan struct{})
		go func() {
			defer close(done)
			step.do()
		}()
		select {
		case <-done:
		case <-time.After(busy * 5 * time.Second):
			t.Fatalf("%s: gossip waits for the disk", step.name)
		}
		n.put(10 + i)
		c.eventually(5*time.Second, step.name, c.agreed)
	}
	resume()
	unlock()
	c.eventually(5*time.Second, "the epoch is saved late", func() string {
		b, _ := os.ReadFile(filepath.Join(n.folder, "epoch"))
		if strings.TrimSpace(string(b)) != strconv.FormatUint(epoch, 10) {
			return "the file has " + strconv.Quote(string(b))
		}
		return ""
	})
}

// TestStalledLog: gossip logs under its lock, so the agent gives it a log that never waits for long.
func TestStalledLog(t *testing.T) {
	c := newCluster(t, Tuning{})
	unread, log := io.Pipe()
	out := quiet.NewWriter(log, func(int) {})
	defer out.Close()
	defer unread.Close()
	c.log = slog.New(slog.NewTextHandler(out, nil))
	c.grow(3)
	c.kill(3)
	c.eventually(15*time.Second, "the others find the death, and stay alive", c.agreed)
	c.node(2).put(5)
	c.eventually(5*time.Second, "a change is known", c.agreed)
}
