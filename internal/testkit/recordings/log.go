package recordings

import (
	"bytes"
	"fmt"
	"strconv"
)

// Log is a Raft log, with what a release made of each entry.
type Log struct {
	Name    string
	Entries []Entry
}

// Entry is one command of a Log.
type Entry struct {
	Index   uint64
	Command []byte
	Refused string // the release's error; empty if it has accepted the command
	State   []byte // the release's snapshot after the command
}

// Format returns logs as text, in which each line is a keyword and its value.
func Format(logs []Log) []byte {
	var out []byte
	for _, l := range logs {
		out = fmt.Appendf(out, "log %s\n", l.Name)
		for _, e := range l.Entries {
			out = fmt.Appendf(out, "entry %d\ncommand %s\n", e.Index, e.Command)
			if e.Refused != "" {
				out = fmt.Appendf(out, "refused %q\n", e.Refused)
			}
			out = fmt.Appendf(out, "state %s\n", e.State)
		}
	}
	return out
}

// parse is the inverse of Format.
func parse(text []byte) (logs []Log, err error) {
	var log Log
	var entry Entry
	for line := range bytes.Lines(text) {
		keyword, value, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte(" "))
		switch string(keyword) {
		case "log":
			logs = append(logs, log)
			log = Log{Name: string(value)}
		case "entry":
			entry = Entry{}
			entry.Index, err = strconv.ParseUint(string(value), 10, 64)
		case "command":
			entry.Command = value
		case "refused":
			entry.Refused, err = strconv.Unquote(string(value))
		case "state":
			entry.State = value
			log.Entries = append(log.Entries, entry)
		default:
			err = fmt.Errorf("the keyword %.20q is unknown", keyword)
		}
		if err != nil {
			return nil, fmt.Errorf("log %s: %w", log.Name, err)
		}
	}
	return append(logs, log)[1:], nil // the first one is what came before the first name
}
