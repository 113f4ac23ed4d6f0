package shed

import (
	"net"
	"net/netip"
	"testing"
	"time"
)

// reader is a socket in simulated time. Handling a packet takes a millisecond, and skipping it 20 µs.
type reader struct {
	*Shedder
	queue   []arrival
	now     time.Time
	skipped int
	longest map[Flow]time.Duration // wait of the packets that were handled
	handled map[Flow]int
}

type arrival struct {
	Flow
	at time.Time
}

func newReader() *reader {
	r := &reader{now: time.Unix(1000, 0), longest: map[Flow]time.Duration{}, handled: map[Flow]int{}}
	r.Shedder = New(func() int { return len(r.queue) * (100 + overhead) })
	return r
}

func (r *reader) arrive(f Flow, count int) {
	for range count {
		r.queue = append(r.queue, arrival{f, r.now})
	}
}

func (r *reader) work(d time.Duration) {
	end := r.now.Add(d)
	for len(r.queue) > 0 && r.now.Before(end) {
		a := r.queue[0]
		r.queue = r.queue[1:]
		r.Look(r.now)
		if !r.Admit(a.Flow) {
			r.now, r.skipped = r.now.Add(20*time.Microsecond), r.skipped+1
			continue
		}
		r.now, r.longest[a.Flow] = r.now.Add(time.Millisecond), max(r.longest[a.Flow], r.now.Sub(a.at))
		r.handled[a.Flow]++
	}
	r.now = end
}

var (
	sender      = netip.MustParseAddrPort("192.0.2.1:2377")
	flood, ping = Flow{From: sender, Size: 100}, Flow{From: sender, Size: 116}
)

func TestPingsPassAFlood(t *testing.T) {
	r := newReader()
	const rounds = 100
	for range rounds {
		r.arrive(ping, 1)
		r.arrive(flood, 600)
		r.work(100 * time.Millisecond)
	}
	if !r.Overloaded(r.now) {
		t.Error("the reader doesn't count as overloaded")
	}
	r.work(time.Minute)
	if r.handled[ping] != rounds || r.longest[ping] > 500*time.Millisecond || r.handled[flood] < 4000 {
		t.Errorf("%d of %d pings passed within %s, and %d packets of the flood", r.handled[ping], rounds, r.longest[ping], r.handled[flood])
	}
	if r.Overloaded(r.now) {
		t.Error("the reader still counts as overloaded a minute later")
	}
}

func TestAStallCostsNoPacket(t *testing.T) {
	r := newReader()
	for range 10 {
		r.now = r.now.Add(time.Second)
		r.arrive(flood, 350)
		r.work(time.Second)
		r.arrive(ping, 1)
		r.work(time.Second)
	}
	if r.skipped > 0 || r.Overloaded(r.now) {
		t.Errorf("%d packets were skipped", r.skipped)
	}
}

func TestWaiting(t *testing.T) {
	conn, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	raw, _ := conn.SyscallConn()
	if _, err := conn.WriteTo(make([]byte, 1000), conn.LocalAddr()); err != nil {
		t.Fatal(err)
	}
	_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
	if err := raw.Read(func(fd uintptr) bool { return Waiting(fd) >= 1000 }); err != nil {
		t.Errorf("no 1,000 bytes wait: %v", err)
	}
}

func TestThin(t *testing.T) {
	var exit Exit
	now := time.Now()
	pass := func(waited time.Duration, sizes ...int) int {
		var batch [][]byte
		for _, size := range sizes {
			batch = append(batch, make([]byte, size, bufferSize))
		}
		Stamp(batch, now)
		now = now.Add(waited)
		return len(exit.Thin(batch, now))
	}
	for i := range grace {
		if pass(lateAfter, 1200) != 1 {
			t.Fatalf("late packet %d was dropped", i+1)
		}
	}
	if got := pass(lateAfter, 1200, 1100, 100, 100, 100, 116, 1200); got != 3 {
		t.Errorf("%d packets of a late batch passed, want the first of each new run", got)
	}
	if got := pass(lateAfter/2, 1200, 1200, 100, 100); got != 4 {
		t.Errorf("%d of 4 packets in time passed", got)
	}
	if got := len(exit.Thin([][]byte{make([]byte, 148), make([]byte, 148)}, now)); got != 2 {
		t.Errorf("%d of 2 handshakes passed", got)
	}
	if got := pass(5*time.Second, 1200, 1200); got != 2 {
		t.Errorf("%d of 2 packets that have waited for a handshake passed", got)
	}
}
