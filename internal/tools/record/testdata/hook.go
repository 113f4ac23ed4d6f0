package state

// This file goes into the tree of a release, whose own Apply is renamed. It writes down the commands that tests apply.

import (
	"fmt"
	"os"
	"regexp"
	"runtime/debug"
	"sync"
)

var hook = struct {
	sync.Mutex
	logs map[*State]string
	test *regexp.Regexp
}{logs: map[*State]string{}, test: regexp.MustCompile(`state\.(Test\w+)`)}

// Apply appends "TEST/NUMBER INDEX COMMAND" to the file RECORD_TO, for each state that began empty.
func (s *State) Apply(index uint64, c Command) Result {
	hook.Lock()
	if index == 1 {
		if m := hook.test.FindSubmatch(debug.Stack()); m != nil {
			hook.logs[s] = fmt.Sprintf("%s/%d", m[1], len(hook.logs))
		}
	}
	if b, err := Encode(c); err == nil && hook.logs[s] != "" {
		f, err := os.OpenFile(os.Getenv("RECORD_TO"), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err != nil {
			panic(err)
		}
		fmt.Fprintf(f, "%s %d %s\n", hook.logs[s], index, b)
		f.Close()
	}
	hook.Unlock()
	return s.applyUnrecorded(index, c)
}
