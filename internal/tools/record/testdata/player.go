// Command player is built in the tree of a release, so it uses only what all releases have. It applies commands with that
// release's package state. Each JSON request on its input gets one answer.
package main

import (
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/shoalnet/shoal/internal/state"
)

type request struct {
	Begin   bool            // with an empty state
	Store   string          // the path of a log.db to read
	Plan    int64           // the time of a plan
	Index   uint64          // of Command
	Command json.RawMessage // to apply
	Propose bool            // check and stamp Command first, as a leader does
}

type answer struct {
	Level   int             // of the build
	Unfit   string          // why no leader of this release would log the command
	Command json.RawMessage `json:",omitempty"`
	Refused string
	State   json.RawMessage `json:",omitempty"`
	Next    int64           // the time of the next plan
	Entries []entry
}

type entry struct {
	Index   uint64
	Command []byte
}

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	s := state.New()
	for {
		var r request
		err := in.Decode(&r)
		if errors.Is(err, io.EOF) {
			return
		}
		check(err)
		var a answer
		switch {
		case r.Store != "":
			a.Entries = read(r.Store)
		case r.Begin:
			s = state.New()
		case r.Plan != 0:
			a = plan(s, r.Plan)
		default:
			a = apply(s, r)
		}
		a.Level = state.Level
		check(out.Encode(a))
	}
}

func read(path string) (out []entry) {
	store, err := raftboltdb.NewBoltStore(path)
	check(err)
	defer store.Close()
	last, err := store.LastIndex()
	check(err)
	for i := uint64(1); i <= last; i++ {
		var l raft.Log
		check(store.GetLog(i, &l))
		if l.Type == raft.LogCommand {
			out = append(out, entry{i, l.Data})
		}
	}
	return out
}

func plan(s *state.State, now int64) (a answer) {
	ops, next := state.Plan(s, now)
	a.Next = next
	if len(ops) > 0 {
		b, err := state.Encode(state.Command{Schedule: &state.Schedule{Now: now, Ops: ops}})
		check(err)
		a.Command = b
	}
	return a
}

func apply(s *state.State, r request) (a answer) {
	c, err := state.Decode(r.Command)
	if err != nil {
		return answer{Unfit: err.Error()}
	}
	a.Command = r.Command
	if r.Propose {
		level := s.Level()
		if c.InitCluster != nil {
			level = c.InitCluster.Level
		}
		if needs, what := c.Need(); needs > level {
			return answer{Unfit: what + " needs a higher level"}
		}
		a.Command, err = state.Encode(c.Stamped(level))
		check(err)
		c, err = state.Decode(a.Command)
		check(err)
	}
	if err := s.Apply(r.Index, c).Err; err != nil {
		a.Refused = err.Error()
	}
	a.State, err = s.Snapshot()
	check(err)
	return a
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
