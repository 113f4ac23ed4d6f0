package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/testkit/recordings"
)

// These bounds keep the recordings small, and their test short.
const (
	maxLogsOfTest = 6
	maxEntries    = 150
	maxState      = 24 << 10 // bytes
)

// recordTests records the commands that the release's own tests of internal/state apply. These reach most of its rules.
func recordTests(r *release, older []*release) ([]recordings.Log, error) {
	logs, err := logsOfTests(r)
	if err != nil {
		return nil, err
	}
	released := releasedLevels{r.level}
	for _, o := range slices.Backward(older) {
		released = append(released, o.level)
	}
	var out []recordings.Log
	seen, count := map[string]bool{}, map[string]int{}
	for _, l := range logs {
		commands := string(recordings.Format([]recordings.Log{{Entries: l.Entries}}))
		if seen[commands] || count[l.Name] == maxLogsOfTest {
			continue
		}
		seen[commands] = true
		count[l.Name]++
		l.Name = fmt.Sprintf("%s.%d", l.Name, count[l.Name])
		played, err := propose(r.player, l, released)
		if err != nil {
			return nil, err
		}
		if len(played.Entries) > 1 {
			out = append(out, played)
		}
	}
	return out, nil
}

// logsOfTests runs the tests with testdata/hook.go. A log has the name of its test, and only commands.
func logsOfTests(r *release) ([]recordings.Log, error) {
	file, err := os.CreateTemp("", "shoal-record")
	if err != nil {
		return nil, err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	err = r.inTree(`
		cd $STATE
		sed -i 's/^func (s \*State) Apply(/func (s *State) applyUnrecorded(/' *.go
		cp "$TOP/`+ownDir+`/testdata/hook.go" .
		go test -trimpath -vet=off -short -parallel 1 -skip 'Newest|Recorded|StaysSmall' . -rapid.checks 6 -rapid.seed 1`,
		"RECORD_TO="+file.Name())
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(file.Name())
	if err != nil {
		return nil, err
	}
	var logs []recordings.Log
	position := map[string]int{}
	for line := range bytes.Lines(text) {
		words := strings.SplitN(string(line), " ", 3)
		index, _ := strconv.ParseUint(words[1], 10, 64) // the hook has printed it
		if index == 1 {
			test, _, _ := strings.Cut(words[0], "/")
			position[words[0]] = len(logs)
			logs = append(logs, recordings.Log{Name: test})
		}
		l := &logs[position[words[0]]]
		if len(l.Entries) < maxEntries && index == uint64(len(l.Entries)+1) {
			l.Entries = append(l.Entries, recordings.Entry{Index: index, Command: []byte(words[2])})
		}
	}
	return logs, nil
}

// propose applies the commands of a test as a leader would. Tests also use levels that no release has, so each level
// becomes that of the release before. Commands that are too new for it are left out.
func propose(p *player, l recordings.Log, released releasedLevels) (recordings.Log, error) {
	out := recordings.Log{Name: l.Name}
	if _, err := p.ask(request{Begin: true}); err != nil {
		return out, err
	}
	for _, e := range l.Entries {
		command := released.lower(e.Command)
		if e.Index == 1 {
			command = initAt(command, released.floor(firstLevel(l)))
		}
		a, err := p.ask(request{Index: e.Index, Command: command, Propose: true})
		if err != nil || len(a.State) > maxState {
			return out, err
		}
		if a.Unfit == "" {
			out.Entries = append(out.Entries, a.entry(e.Index))
		}
	}
	return out, nil
}

// initAt gives the command that creates a cluster its level. It returns any other command as it is.
func initAt(command []byte, level int) []byte {
	var c struct {
		InitCluster map[string]json.RawMessage `json:"init_cluster"`
	}
	if json.Unmarshal(command, &c) != nil || c.InitCluster == nil {
		return command
	}
	c.InitCluster["level"] = []byte(strconv.Itoa(level))
	return encode(c)
}

// firstLevel returns the level that a test's cluster begins with: the lowest that its commands name.
func firstLevel(l recordings.Log) int {
	var named []int
	for _, e := range l.Entries {
		var c struct {
			Rules      int
			RaiseLevel struct{ Level int } `json:"raise_level"`
		}
		_ = json.Unmarshal(e.Command, &c) // the release has encoded it
		named = append(named, c.Rules)
		if c.RaiseLevel.Level > 0 {
			named = append(named, c.RaiseLevel.Level)
		}
	}
	return slices.Min(named)
}

// releasedLevels are the levels of releases, the highest first.
type releasedLevels []int

// floor returns the highest released level that isn't above a level, or else the lowest.
func (r releasedLevels) floor(level int) int {
	for _, released := range r {
		if released <= level {
			return released
		}
	}
	return r[len(r)-1]
}

var levelPattern = regexp.MustCompile(`"level":\d+`)

// lower replaces each level in a command with its floor.
func (r releasedLevels) lower(command []byte) []byte {
	return levelPattern.ReplaceAllFunc(command, func(field []byte) []byte {
		level, _ := strconv.Atoi(string(field[len(`"level":`):])) // the pattern has matched digits
		return fmt.Appendf(nil, `"level":%d`, r.floor(level))
	})
}
