package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// talkerProgram prints a file of 10 MB forty times, no faster than the agent collects full files.
const talkerProgram = `trap exit TERM; busybox nc -ll -p 80 -e true &
for i in $(busybox seq 40); do busybox cat /data/lines; busybox sleep 0.7; done
busybox touch /data/done; wait`

// logs measures 'svc logs --grep' beside grep on the same files of the node.
func (b *bench) logs() (err error) {
	defer func() {
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr)
	}()
	if err := b.talkerLab(); err != nil {
		return err
	}
	data := fmt.Sprintf("/run/shoal-lab-%s/node1/data", b.lab)
	fmt.Println("| a search of 400 MB | lines | Shoal, s | grep, s | Shoal's speed to grep's |\n|---|---|---|---|---|")
	for _, search := range []struct{ name, pattern string }{
		{"a rare word", "panicked"}, {"one of two words", "panicked|deadlocked"}, {"words and a number", "order [0-9]+ has failed"},
		{"a word in any case", "(?i)deadlocked"}, {"no fixed word", "[a-z]{10} [0-9]{7}$"}, {"a common word", "status=404"},
	} {
		flags := "-E"
		pattern, anyCase := strings.CutPrefix(search.pattern, "(?i)")
		if anyCase {
			flags = "-Ei"
		}
		var own, greps []float64
		var lines string
		for range b.rounds {
			found, err := b.timeScript(&own, fmt.Sprintf("shoal svc logs --raw --grep '%s' talker | wc -l", search.pattern))
			if err != nil {
				return err
			}
			lines, err = b.timeScript(&greps, fmt.Sprintf("LC_ALL=C grep -h %s '%s' %s/logs/*/*@* %[3]s/tasks/*/output.* | wc -l", flags, pattern, data))
			if err != nil {
				return err
			}
			if found != lines {
				return fmt.Errorf("the search for %s finds %s lines, and grep %s", search.pattern, found, lines)
			}
		}
		fmt.Printf("| %s | %s | %.2f | %.2f | %.2f |\n", search.name, lines, median(own), median(greps), median(greps)/median(own))
	}
	return nil
}

// timeScript adds the seconds of a script on node1 to a list, and returns its output.
func (b *bench) timeScript(seconds *[]float64, script string) (string, error) {
	out, err := b.script("began=$(date +%s%N)", script, "echo $(($(date +%s%N) - began))ns")
	if err != nil {
		return "", err
	}
	out, last, _ := strings.Cut(strings.TrimSpace(out), "\n")
	took, err := time.ParseDuration(last)
	*seconds = append(*seconds, took.Seconds())
	return out, err
}

// talkerLab returns when a replica on node1 has printed all of its lines.
func (b *bench) talkerLab() error {
	if err := b.boxLab(); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(b.volumeDir(1), "lines"), requestLines(10<<20), 0o600); err != nil {
		return err
	}
	_, err := b.on("node1", "shoal", "svc", "create", "-q", "--name", "talker", "--update-monitor", "100ms", "--mount", "source=data,target=/data", "box:1", talkerProgram)
	if err != nil {
		return err
	}
	_, err = b.script(fmt.Sprintf("timeout 300 sh -c 'until [ -e %s/done ]; do sleep 1; done'", b.volumeDir(1)), "sleep 3", "sync")
	return err
}

// requestLines returns the log of a web server. One line in 25 has the status 404, and one in 10,000 an error.
func requestLines(size int) (out []byte) {
	r := rand.New(rand.NewPCG(1, 1))
	failures := []string{"worker has panicked at %07d", "order %d has failed", "transaction Deadlocked %07d", "deadlocked %07d"}
	for line := 1; len(out) < size; line++ {
		status := 200
		if r.IntN(25) == 0 {
			status = 404
		}
		out = fmt.Appendf(out, "level=info method=GET path=/orders/%d status=%d took=%dms trace=%016x agent=Mozilla/5.0\n",
			r.IntN(1e6), status, r.IntN(900), r.Uint64())
		if line%10000 == 0 {
			out = fmt.Appendf(out, "level=error "+failures[line/10000%len(failures)]+"\n", r.IntN(1e6))
		}
	}
	return out
}
