package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

var (
	qps         = regexp.MustCompile(`Queries per second:\s+([0-9.]+)`)
	queriesSent = regexp.MustCompile(`Queries sent:\s+([0-9]+)`)
)

func (b *bench) dns(say func(string, ...any)) error {
	say("dns")
	// The server alone has this name, too.
	if _, err := b.on("node1", strings.Fields("shoal svc create -q --name svc1 --network app -- sleep 1d")...); err != nil {
		return err
	}
	// A file, which a task sees, too: dnsperf reads its input over and over.
	questions, err := os.CreateTemp("", "shoal-bench-questions")
	if err != nil {
		return err
	}
	defer os.Remove(questions.Name())
	_, err = questions.WriteString("svc1 A\ntasks.svc1 A\n")
	if err := errors.Join(err, questions.Close()); err != nil {
		return err
	}
	// This run has a line for each answer.
	dnsperf := []string{"dnsperf", "-d", questions.Name(), "-s", "127.0.0.11", "-c", "4", "-l", strconv.Itoa(b.seconds)}
	if err := b.dnsRates(questions.Name()); err != nil {
		return err
	}
	out, err := b.in("c1", append(dnsperf, "-v", "-q", "10", "-Q", "2000")...)
	if err != nil {
		return err
	}
	var lat []float64
	for l := range strings.Lines(out) {
		f := strings.Fields(l)
		if len(f) >= 5 && f[0] == ">" && f[1] == "NOERROR" {
			if x, err := strconv.ParseFloat(f[len(f)-1], 64); err == nil {
				lat = append(lat, x*1000)
			}
		}
	}
	if sent := queriesSent.FindStringSubmatch(out); len(lat) == 0 || sent == nil || sent[1] != strconv.Itoa(len(lat)) {
		return fmt.Errorf("dnsperf -v shows %d answers, not one for each query: %s", len(lat), out[max(0, len(out)-600):])
	}
	slices.Sort(lat)
	fmt.Printf("In a task at 2,000 queries a second, the median latency is %.2f ms, and p99 %.2f ms (%d answers).\n\n",
		lat[len(lat)/2], lat[len(lat)*99/100], len(lat))
	return nil
}

// named returns the process in a namespace that has this name.
func (p place) named(name string) (int, error) {
	pids, err := p.pids()
	for _, pid := range pids {
		if comm, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); string(comm) == name+"\n" {
			return pid, nil
		}
	}
	return 0, errors.Join(err, fmt.Errorf("namespace %s has no process %s", p, name))
}

// dnsRates asks node1's name server from a task, and with the same program the name server alone.
func (b *bench) dnsRates(questions string) error {
	self, serr := os.Executable()
	task, terr := b.taskNS("node1-task-c1-")
	server, err := b.ns("node1").named("shoal-names")
	if err = errors.Join(serr, terr, err); err != nil {
		return err
	}
	outside := b.ns("underlay")
	alone := outside.plain(self, "-serve", "127.0.0.1:53")
	end, err := serve(alone)
	if err != nil {
		return err
	}
	defer end()
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		if out, _ := outside.plain("ss", "-Hltn", "src", "127.0.0.1:53").Output(); len(out) > 0 {
			break
		} else if time.Since(start) > 5*time.Minute {
			return errors.New("the name server doesn't listen after 5 minutes")
		}
	}
	pids := map[place]int{outside: alone.Process.Pid, task: server}
	ask := probe{[]string{"answers/s", "the server's CPU for one, µs", "dnsperf's, µs"}, func(w way) ([]float64, error) {
		before, berr := cpuTime(pids[w.from])
		cmd := w.from.plain("dnsperf", "-d", questions, "-s", w.to, "-c", "4", "-q", "50", "-l", strconv.Itoa(b.seconds))
		out, err := cmd.Output()
		after, aerr := cpuTime(pids[w.from])
		m := qps.FindSubmatch(out)
		if err = errors.Join(berr, err, aerr); err != nil || m == nil {
			return nil, errors.Join(fmt.Errorf("no rate in the output of dnsperf: %s", out), err)
		}
		rate, err := strconv.ParseFloat(string(m[1]), 64)
		each := 1e6 / (rate * float64(b.seconds))
		return []float64{rate, (after - before) * each, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds() * each}, err
	}}
	ways, got := []way{{name: "the server alone", from: outside, to: "127.0.0.1"}, {name: "in a task", from: task, to: "127.0.0.11"}}, samples{}
	for r := range b.rounds {
		if err := got.round(r, ways, ask); err != nil {
			return err
		}
	}
	fmt.Println(got.table("DNS, `dnsperf -c 4 -q 50`", ways, ask.columns...))
	return nil
}
