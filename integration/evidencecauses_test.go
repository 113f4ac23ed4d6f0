package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// plantedCause is an entry of a file in testdata/causes. After "cause NAME" it has these lines:
//
//	about   one sentence
//	report  the public report that it is modelled on
//	at      node1, node2, out (also the network before it), or between (the nodes)
//	break   a namespace of fourWays, and a shell command; $WEB_PID and $OUT_PID are the servers
//	mend    the same
type plantedCause struct {
	name, at      string
	breaks, mends []string
}

func readCauses(t *testing.T, file string) (out []*plantedCause) {
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var c *plantedCause
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		value = strings.TrimSpace(value)
		switch key {
		case "cause":
			c = &plantedCause{name: value}
			out = append(out, c)
		case "at":
			c.at = value
		case "break":
			c.breaks = append(c.breaks, value)
		case "mend":
			c.mends = append(c.mends, value)
		case "", "#", "about", "report":
		default:
			t.Fatalf("%s: unknown line %q", file, line)
		}
	}
	return out
}

// isNamedBy reports whether a verdict points at the cause's machine. A packet that a node spoils is lost after that node.
func (c *plantedCause) isNamedBy(verdict string) bool {
	pattern := `(at|after|before) ` + c.at + `:|(arrives at|proxy of|sent by) ` + c.at
	switch c.at {
	case "node2":
		pattern += `|web\.1\S*( on node2)?: ` // its replica
	case "out":
		pattern = `(after|before) node1:.*172\.30\.0\.100`
	case "between":
		pattern = `(lost|refused|unanswered|spoiled)(:| after| before).*(node1.*node2|node2.*node1)`
	}
	return regexp.MustCompile(pattern).MatchString(verdict)
}

// causeScore counts broken ways and causes, and those that trace and doctor have named.
type causeScore struct{ ways, traced, causes, diagnosed int }

// try plants a cause, asks trace after one request of each way, and doctor after they have failed for 40 s.
func (f *fourWays) try(c *plantedCause) causeScore {
	for _, line := range c.breaks {
		f.sh(line)
	}
	start, broken := time.Now(), f.failing()
	if broken == nil {
		f.Fatal("the cause breaks no way")
	}
	score := causeScore{ways: len(broken), causes: 1}
	stop := f.repeat(time.Second, func() { f.failing() })
	for _, w := range broken {
		line, code := f.trace(w)
		right := code == 1 && c.isNamedBy(line)
		if right {
			score.traced++
		}
		f.Logf("trace, %s, right=%t: %s", w.name, right, line)
	}
	var said []string
	for at := 32 * time.Second; at <= 40*time.Second && score.diagnosed == 0; at += 4 * time.Second {
		time.Sleep(time.Until(start.Add(at)))
		said = f.findings("")
		if slices.ContainsFunc(said, c.isNamedBy) {
			score.diagnosed = 1
		}
	}
	f.Logf("doctor, right=%t: %s", score.diagnosed == 1, strings.Join(said, "\n"))
	stop()
	for _, line := range c.mends {
		f.sh(line)
	}
	return score
}

// TestPlantedCauses breaks connections around Shoal. Trace must fail and name the right machine for 95 % of the broken
// ways, and doctor for 85 % of the causes. Both must be content again after the repair. With SHOAL_BUSY=1, it only
// reports the score of busy nodes.
func TestPlantedCauses(t *testing.T) {
	long(t)
	needtest.Programs(t, "ipset", "iptables", "tc")
	files, err := filepath.Glob(repo + "/integration/testdata/causes/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	busy := os.Getenv("SHOAL_BUSY") != ""
	var mu sync.Mutex
	var sum causeScore
	var all sync.WaitGroup
	labs := make(chan struct{}, 6) // the labs mostly wait
	for i, file := range files {
		for j, c := range readCauses(t, file) {
			labs <- struct{}{}
			all.Go(func() {
				defer func() { <-labs }()
				t.Run(strings.TrimSuffix(filepath.Base(file), ".txt")+"-"+c.name, func(t *testing.T) {
					o := lab.Options{Unencrypted: true, Nodes: 2, Cards: lab.CardsVeth}
					f := newFourWays(own(t, fmt.Sprintf("itp%d%02d", i, j), o))
					if busy {
						f.keepBusy()
						time.Sleep(12 * time.Second) // the taps have tried twice, and rest for longer
					}
					s := f.try(c)
					mu.Lock()
					sum = causeScore{sum.ways + s.ways, sum.traced + s.traced, sum.causes + s.causes, sum.diagnosed + s.diagnosed}
					mu.Unlock()
					f.awaitHealthy()
				})
			})
		}
	}
	all.Wait()
	t.Logf("trace has named %d of %d broken ways, and doctor %d of %d causes", sum.traced, sum.ways, sum.diagnosed, sum.causes)
	if sum.causes == 0 || !busy && (sum.traced*100 < sum.ways*95 || sum.diagnosed*100 < sum.causes*85) {
		t.Error("want 95 % and 85 %")
	}
}
