package pairs

import (
	"encoding/binary"
	"time"
)

const (
	probeEvery = time.Second
	// askEvery is the time between probes that ask for an answer, while ESP isn't known to pass.
	askEvery = 200 * time.Millisecond
	// silence ends a session. A probe's stamp returns with the other node's next one, and one of these may be lost.
	silence = 3*probeEvery + probeEvery/2
	// Only some probes have the full length, which a narrow hop would drop. WireGuard passes it in fragments.
	fullEvery   = 4 * probeEvery
	fullSilence = 2*fullEvery + silence
)

// stamp is when a probe was sent, by its sender's clock. 0 is none.
type stamp time.Duration

// probe is what two nodes send each other by ESP. Zeros follow in one of full length.
type probe struct {
	Sent           stamp
	Echo, EchoFull stamp // of the newest probe from the other node, and the newest of full length
	Full           bool
	Asks           bool // for a probe at once
}

func (b probe) encode(length int) []byte {
	out, _ := binary.Append(nil, binary.BigEndian, b) // its size is fixed
	if b.Full {
		out = append(out, make([]byte, max(length-len(out), 0))...)
	}
	return out
}

func decodeProbe(payload []byte) (b probe, ok bool) {
	_, err := binary.Decode(payload, binary.BigEndian, &b)
	return b, err == nil
}

// proof is what the probes of a pair show. It is pure. A returned stamp proves both directions.
type proof struct {
	since              time.Time // the pair has had keys
	sent, sentFull     time.Time // the last probes
	passed, passedFull time.Time // when the newest probes were sent whose stamps have returned
	doubted            time.Time
	theirs, theirsFull stamp
}

// holds reports whether ESP passes.
func (f *proof) holds(now time.Time) bool {
	return !f.passed.Before(f.doubted) && !f.passedFull.IsZero() && !f.failed(now)
}

// failed reports whether the other node has had its time to answer.
func (f *proof) failed(now time.Time) bool {
	if f.passedFull.IsZero() {
		return now.Sub(f.since) > silence
	}
	return now.Sub(f.passed) > silence || now.Sub(f.passedFull) > fullSilence
}

// doubt asks for a new proof.
func (f *proof) doubt(now time.Time) {
	if f.holds(now) {
		f.doubted, f.sent = now, time.Time{}
	}
}

// due reports whether a probe should be sent. A step may come a little early.
func (f *proof) due(now time.Time) bool {
	every := askEvery
	if f.holds(now) {
		every = probeEvery
	}
	return now.Sub(f.sent) >= every*3/4
}

// next returns the probe to send. Stamps count from epoch.
func (f *proof) next(epoch, now time.Time) probe {
	b := probe{Sent: stamp(now.Sub(epoch)), Echo: f.theirs, EchoFull: f.theirsFull, Asks: !f.holds(now)}
	b.Full = f.passedFull.IsZero() || now.Sub(f.sentFull) >= fullEvery-probeEvery/2
	f.sent = now
	if b.Full {
		f.sentFull = now
	}
	return b
}

// hear takes a probe of the other node.
func (f *proof) hear(b probe, epoch, now time.Time) {
	f.theirs = max(f.theirs, b.Sent)
	if b.Full {
		f.theirsFull = max(f.theirsFull, b.Sent)
	}
	returned := func(had time.Time, echo stamp) time.Time {
		at := epoch.Add(time.Duration(echo))
		if at.Before(f.since) || at.After(now) || at.Before(had) {
			return had
		}
		return at
	}
	f.passed, f.passedFull = returned(f.passed, b.Echo), returned(f.passedFull, b.EchoFull)
	// The other node is in doubt, and lacks a probe that has had its time: this direction may be the broken one.
	if b.Asks && f.passed.Before(f.sent) && now.Sub(f.sent) > askEvery/2 {
		f.doubt(now)
	}
}
