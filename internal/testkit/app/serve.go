package app

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// Files of the server.
const (
	DataFile   = "/data/records" // has one record on each line
	HealthFile = "/healthy"      // exists while the server is healthy
)

// health fails as careless checks do: with a password in its output.
func (p Process) health() error {
	if _, err := os.Stat(p.Path(HealthFile)); err != nil {
		return errors.New(strings.TrimSpace("can't log in " + p.Env["PASSWORD"]))
	}
	return nil
}

func (p Process) serve(ctx context.Context) error {
	start, err := time.ParseDuration(cmp.Or(p.Env["START"], "0"))
	stop, stopErr := time.ParseDuration(cmp.Or(p.Env["STOP"], "0"))
	if err := errors.Join(err, stopErr); err != nil {
		return err
	}
	ctx, crash := context.WithCancel(ctx)
	defer crash()
	sicken := func() { _ = os.Remove(p.Path(HealthFile)) }
	defer sicken()
	w, err := dialWitness(p.Path(WitnessSocket), map[Order]func(){Crash: crash, Sicken: sicken})
	if err != nil {
		return err
	}
	defer w.close()

	hello := Report{Event: Started, Env: p.Env}
	write := func() error { return nil }
	file := p.Path(cmp.Or(p.Env["FILE"], DataFile))
	if p.Env["DATA"] == "rw" {
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			return err
		}
		f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
		if err != nil {
			return err
		}
		defer f.Close()
		hello.Locked = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil
		// Closing isn't enough in a process that starts others: they share the lock until their exec.
		defer func() { _ = syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }()
		write = func() error {
			record := rand.Text()[:8]
			if _, err := fmt.Fprintln(f, record); err != nil {
				return err
			}
			w.tell(ctx, Report{Event: Wrote, Records: []string{record}})
			return nil
		}
	}
	hello.Records = Records(file)
	w.tell(ctx, hello)
	if err := p.print("serving build " + p.Env["BUILD"]); err != nil {
		return err
	}
	if p.wait(ctx, time.After(start)) == nil && p.Env["SICK"] != "1" {
		if err := write(); err != nil || p.Env["ONCE"] == "1" {
			return err
		}
		w.tell(ctx, Report{Event: Healthy}) // before any health check can know
		if err := os.WriteFile(p.Path(HealthFile), nil, 0o644); err != nil {
			return err
		}
	}
	var beats <-chan time.Time
	if every, err := time.ParseDuration(p.Env["BEAT"]); err == nil {
		beats = time.Tick(every)
	}
	for err = p.wait(ctx, beats); err == nil; err = p.wait(ctx, beats) {
		w.tell(ctx, Report{Event: Beat})
	}
	if err == killed {
		return err
	}
	w.tell(ctx, Report{Event: Stopping})
	if !sleep.For(ctx, stop) {
		return killed
	}
	return write()
}

// Records returns the records of a data file. A file that can't be read has none.
func Records(file string) []string {
	b, _ := os.ReadFile(file)
	return strings.Fields(string(b))
}
