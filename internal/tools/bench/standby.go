package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// standbyFigures are those of one database.
type standbyFigures struct {
	firstCopy, pause, oldest, sent, memory, speed, failover float64
}

// standbys measures PostgreSQL with a standby of 10 s, at pgbench's scales. 100 is 1.5 GB. Only the first one also
// runs at full speed.
func (b *bench) standbys(scales []int) error {
	var all []standbyFigures
	head := "| PostgreSQL with a standby of 10 s |"
	for i, scale := range scales {
		f, err := b.standby(scale, i == 0)
		if err != nil {
			return err
		}
		all, head = append(all, f), head+fmt.Sprintf(" %g GB |", float64(scale)*15/1000)
	}
	fmt.Printf("%s\n|---|%s\n", head, strings.Repeat("---|", len(all)))
	for _, row := range []struct {
		name, format string
		of           func(standbyFigures) float64
	}{
		{"the first copy, s", "%.0f", func(f standbyFigures) float64 { return f.firstCopy }},
		{"the longest pause, s", "%.3f", func(f standbyFigures) float64 { return f.pause }},
		{"the copy's greatest age, s", "%.1f", func(f standbyFigures) float64 { return f.oldest }},
		{"bytes sent, to the pages that changed", "%.2f", func(f standbyFigures) float64 { return f.sent }},
		{"further memory of an agent, MB", "%.0f", func(f standbyFigures) float64 { return f.memory }},
		{"transactions at full speed, to those without a standby", "%.2f", func(f standbyFigures) float64 { return f.speed }},
		{"from `volume failover` to the first answer, s", "%.2f", func(f standbyFigures) float64 { return f.failover }},
	} {
		fmt.Printf("| %s |", row.name)
		for _, f := range all {
			if row.of(f) == 0 {
				fmt.Print(" |")
				continue
			}
			fmt.Printf(" "+row.format+" |", row.of(f))
		}
		fmt.Println()
	}
	return nil
}

// script runs commands on node1 until one fails.
func (b *bench) script(lines ...string) (out string, err error) {
	return b.on("node1", "sh", "-ec", strings.Join(lines, "\n"))
}

const (
	inDatabase = "shoal exec -e PGUSER=app -e PGDATABASE=postgres db.1 "
	pgbench    = inDatabase + "pgbench -n -c 4 "
)

func (b *bench) standby(scale int, fullSpeed bool) (f standbyFigures, err error) {
	defer func() {
		_, failed := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, failed)
	}()
	if err := b.databaseLab(scale); err != nil {
		return f, err
	}
	before, began := b.agentsMemory(), time.Now()
	if _, err := b.script("shoal volume update --standby 10s pg"); err != nil {
		return f, err
	}
	f.firstCopy = time.Since(began).Seconds()
	unix.Sync()
	if err := b.steadyStandby(&f, before); err != nil {
		return f, err
	}
	say("scale %d: %+v", scale, f)
	if fullSpeed {
		f.speed, err = b.standbySpeed()
	}
	if err != nil {
		return f, err
	}
	f.failover, err = b.timeFailover()
	return f, err
}

func (b *bench) databaseLab(scale int) error {
	if out, err := exec.Command(filepath.Join(b.bin, "../examples/images")).CombinedOutput(); err != nil {
		return fmt.Errorf("examples/images: %w: %s", err, out)
	}
	for _, args := range [][]string{
		{"lab", "up", "--encrypt=false", "--name", b.lab, "--nodes", "3", "--managers", "1"},
		{"lab", "load", "--name", b.lab, filepath.Join(b.bin, "examples.tar")},
	} {
		if _, err := b.shoal(args...); err != nil {
			return err
		}
	}
	_, err := b.script("shoal net create app", "shoal node update --availability pause node1", "shoal volume create --node node2 pg",
		"shoal run -d --name client --node node1 --network app --entrypoint sleep postgres:debian infinity",
		"shoal svc create -q --name db --network app --update-monitor 100ms -e POSTGRES_USER=app -e POSTGRES_PASSWORD=secret "+
			"--mount source=pg,target=/var/lib/postgresql/data postgres:debian",
		"until "+inDatabase+"pg_isready -h localhost; do sleep 0.2; done",
		inDatabase+"pgbench -i -q -s "+strconv.Itoa(scale), inDatabase+"psql -c checkpoint")
	return err
}

// agentsMemory returns the megabytes that the agents of the source and of the standby have to themselves.
func (b *bench) agentsMemory() (out [2]float64) {
	all, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range all {
		line, _ := os.ReadFile(dir + "/cmdline") // it may have ended
		args := strings.Split(string(line), "\x00")
		for i := range out {
			if len(args) > 1 && args[1] == "agent" && slices.Contains(args, fmt.Sprintf("/run/shoal-lab-%s/node%d/data", b.lab, i+2)) {
				status, _ := os.ReadFile(dir + "/status")
				out[i] = numberIn(regexp.MustCompile(`RssAnon:\s*(\d+)`), string(status)) * 1024 / 1e6
			}
		}
	}
	return out
}

func numberIn(pattern *regexp.Regexp, text string) (n float64) {
	if found := pattern.FindStringSubmatch(text); found != nil {
		n, _ = strconv.ParseFloat(found[1], 64) // the pattern has only digits
	}
	return n
}

type standbyState struct{ AgeSeconds, LongestPauseSeconds, SentBytes float64 }

func (b *bench) standbyState() (standbyState, error) {
	var rows []struct{ Standbys []standbyState }
	out, err := b.script("shoal volume ls --node node2 -o json")
	if err = errors.Join(err, json.Unmarshal([]byte(out), &rows)); err != nil || len(rows) != 1 || len(rows[0].Standbys) != 1 {
		return standbyState{}, fmt.Errorf("pg has no standby: %s: %w", out, err)
	}
	return rows[0].Standbys[0], nil
}

// writtenPages returns the bytes of the log and of the buffers that PostgreSQL says it has written.
func (b *bench) writtenPages() (float64, error) {
	out, err := b.script(inDatabase + `psql -Atc "select pg_current_wal_lsn() - '0/0' + ` +
		`8192 * (buffers_checkpoint + buffers_clean + buffers_backend) from pg_stat_bgwriter"`)
	return numberIn(regexp.MustCompile(`(\d+)`), out), err
}

// steadyStandby measures two minutes with 200 transactions a second, and a checkpoint.
func (b *bench) steadyStandby(f *standbyFigures, memory [2]float64) error {
	first, err := b.standbyState()
	written, failed := b.writtenPages()
	if err := errors.Join(err, failed); err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { // ends with pgbench
		_, err := b.script(pgbench+"-R 200 -T 120 &", "sleep 60", inDatabase+"psql -c checkpoint", "wait $!", "sleep 11")
		done <- err
	}()
	for last := first; ; {
		select {
		case err := <-done:
			after, failed := b.writtenPages()
			f.pause, f.sent = last.LongestPauseSeconds, (last.SentBytes-first.SentBytes)/(after-written)
			return errors.Join(err, failed)
		case <-time.After(500 * time.Millisecond):
		}
		if last, err = b.standbyState(); err != nil {
			return errors.Join(err, <-done)
		}
		now := b.agentsMemory()
		f.oldest, f.memory = max(f.oldest, last.AgeSeconds), max(f.memory, now[0]-memory[0], now[1]-memory[1])
	}
}

// standbySpeed runs pgbench in turns with a round every 10 s and with none, and returns the ratio of their transactions.
func (b *bench) standbySpeed() (float64, error) {
	rates := map[string]float64{}
	for round := range b.rounds {
		ages := []string{"24h", "10s"}
		if round%2 == 1 {
			slices.Reverse(ages)
		}
		for _, age := range ages {
			out, err := b.script(inDatabase+"psql -c checkpoint", "shoal volume update --standby 10s pg", "sleep 4", "sync",
				"shoal volume update --standby "+age+" pg", pgbench+"-T 30")
			if err != nil {
				return 0, err
			}
			rates[age] += numberIn(pgbenchRate, out)
			say("standby %s: %.0f transactions/s", age, numberIn(pgbenchRate, out))
		}
	}
	return rates["10s"] / rates["24h"], nil
}

// timeFailover kills the database's node, and returns the seconds from the command to the first answer by its name. That
// is the one that says that PostgreSQL is recovering.
func (b *bench) timeFailover() (float64, error) {
	_, err := b.script("shoal volume update --standby 10s pg", "sleep 15")
	if err == nil {
		_, err = b.shoal("lab", "kill", "--name", b.lab, "node2")
	}
	if err == nil {
		_, err = b.script("for i in $(seq 300); do shoal svc ps --no-trunc db | grep -q 'its standby' && exit; sleep 0.2; done; false")
	}
	began := time.Now()
	if err == nil {
		_, err = b.script("shoal volume failover --force --detach pg",
			"shoal exec client timeout 60 sh -c 'until pg_isready -q -t 1 -U app -h db; [ $? -lt 2 ]; do sleep 0.02; done'")
	}
	return time.Since(began).Seconds(), err
}
