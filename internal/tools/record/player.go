package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"

	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

// player is a running testdata/player.go, which explains request and answer. It holds one state.
type player struct {
	requests *json.Encoder
	answers  *json.Decoder
}

type request struct {
	Begin   bool
	Store   string
	Plan    int64
	Index   uint64
	Command json.RawMessage `json:",omitempty"`
	Propose bool
}

type answer struct {
	Level          int
	Unfit, Refused string
	Command, State json.RawMessage
	Next           int64
	Entries        []recordings.Entry
}

func (a answer) entry(index uint64) recordings.Entry {
	return recordings.Entry{Index: index, Command: a.Command, Refused: a.Refused, State: a.State}
}

func (r *release) startPlayer() error {
	path, err := r.build("player", ownDir+"/testdata/player.go")
	if err != nil {
		return err
	}
	cmd := exec.Command(path)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r.player = &player{json.NewEncoder(in), json.NewDecoder(out)}
	a, err := r.player.ask(request{Begin: true})
	r.level = a.Level
	return err
}

func (p *player) ask(r request) (a answer, err error) {
	if err := p.requests.Encode(r); err != nil {
		return a, err
	}
	err = p.answers.Decode(&a)
	return a, err
}

// replay applies the commands of a log as a manager does at its start, and returns the log with the player's results.
func (p *player) replay(l recordings.Log) (recordings.Log, error) {
	out := recordings.Log{Name: l.Name}
	if _, err := p.ask(request{Begin: true}); err != nil {
		return out, err
	}
	for _, e := range l.Entries {
		a, err := p.ask(request{Index: e.Index, Command: e.Command})
		if err != nil {
			return out, err
		}
		if a.Unfit != "" {
			return out, fmt.Errorf("entry %d of %s: %s", e.Index, l.Name, a.Unfit)
		}
		out.Entries = append(out.Entries, a.entry(e.Index))
	}
	return out, nil
}

// replayStore is replay for the log in a manager's log.db.
func (p *player) replayStore(name, path string) (recordings.Log, error) {
	a, err := p.ask(request{Store: path})
	if err != nil {
		return recordings.Log{}, err
	}
	return p.replay(recordings.Log{Name: name, Entries: a.Entries})
}
