package app

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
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

	data, err := p.openData(w)
	if err != nil {
		return err
	}
	defer data.close()
	w.tell(ctx, Report{Event: Started, Env: p.Env, Locked: data.locked, Records: Records(data.name)})
	data.read(ctx)
	if err := p.print("serving build " + p.Env["BUILD"]); err != nil {
		return err
	}
	if p.wait(ctx, time.After(start)) == nil && p.Env["SICK"] != "1" {
		if p.Env["ONCE"] == "1" {
			return p.finish(ctx, data)
		}
		if err := data.write(ctx); err != nil {
			return err
		}
		w.tell(ctx, Report{Event: Healthy}) // before any health check can know
		if err := os.WriteFile(p.Path(HealthFile), nil, 0o644); err != nil {
			return err
		}
	}
	if err := p.work(ctx, data); err != terminated {
		return err
	}
	w.tell(ctx, Report{Event: Stopping})
	if !sleep.For(ctx, stop) {
		return killed
	}
	return p.finish(ctx, data)
}

// work does what the server does at intervals, until a signal or an error.
func (p Process) work(ctx context.Context, data *dataFile) error {
	var ticks <-chan time.Time
	if every, err := time.ParseDuration(cmp.Or(p.Env["BEAT"], p.Env["EVERY"])); err == nil {
		ticks = time.Tick(every)
	}
	for {
		if err := p.wait(ctx, ticks); err != nil {
			return err
		}
		if p.Env["BEAT"] != "" {
			data.witness.tell(ctx, Report{Event: Beat})
		} else if err := data.write(ctx); err != nil {
			return err
		}
	}
}

// finish writes the last record. A job has then done its work.
func (p Process) finish(ctx context.Context, data *dataFile) error {
	if err := data.write(ctx); err != nil {
		return err
	}
	if p.Env["ONCE"] == "1" && ctx.Err() == nil {
		data.witness.tell(ctx, Report{Event: Done})
	}
	return nil
}
