package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/printable"
)

const (
	maxSaid = 400
	maxLine = 64 << 10
)

var (
	errFailing = errors.New("a request keeps failing")
	retryLine  = regexp.MustCompile(`^(.+?) returned error, retrying after \S+: (.*)`)
	// stopLine is what restic says when it is interrupted.
	stopLine = regexp.MustCompile(`context canceled|received, cleaning up`)
)

// output reads restic's standard error.
type output struct {
	patience time.Duration
	giveUp   context.CancelCauseFunc // is called when one request has failed for that long

	best    string // the line that says most: the one about restic's end, or else the last one about a retry
	rest    []byte
	failing map[string]time.Time // since when, by request
}

func (o *output) Write(b []byte) (int, error) {
	o.rest = append(o.rest, b...)
	for {
		line, rest, whole := bytes.Cut(o.rest, []byte("\n"))
		if !whole && len(line) < maxLine {
			return len(b), nil
		}
		o.take(line)
		o.rest = rest
	}
}

func (o *output) take(raw []byte) {
	message := struct {
		Message string `json:"message"`
	}{string(raw)}
	_ = json.Unmarshal(raw, &message) // only newer versions write that
	line, _, _ := strings.Cut(strings.TrimSpace(message.Message), "\n")
	line, telling := strings.CutPrefix(line, "Fatal: ")
	if retry := retryLine.FindStringSubmatch(line); retry != nil {
		o.noteFailure(retry[1])
		line, telling = retry[2], true
	}
	if (telling || o.best == "") && !stopLine.MatchString(line) {
		o.best = printable.Line(strings.ToValidUTF8(line[:min(len(line), maxSaid)], ""))
	}
}

func (o *output) noteFailure(request string) {
	if o.failing == nil {
		o.failing = map[string]time.Time{}
	}
	if since, known := o.failing[request]; !known {
		o.failing[request] = time.Now()
	} else if time.Since(since) > o.patience {
		o.giveUp(errFailing)
	}
}
