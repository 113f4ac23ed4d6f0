package logsend

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// toPipe returns a running Sender, and the lines that its syslog server reads. The server reads only when asked.
func toPipe(t *testing.T, log spec.LogConfig, tell func(error)) (*Sender, *bufio.Scanner) {
	t.Helper()
	server, client := net.Pipe()
	_ = server.SetDeadline(time.Now().Add(time.Minute))
	log.Driver = spec.LogSyslog
	s, err := New(Config{
		ID: "abc", Name: "web 1", Spec: spec.TaskSpec{Log: log}, Tell: tell,
		Dial: func(context.Context, string, string) (net.Conn, error) { return client, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	wg.Go(func() { s.Run(t.Context()) })
	t.Cleanup(func() { _ = server.Close(); wg.Wait() })
	return s, bufio.NewScanner(server)
}

func TestFormats(t *testing.T) {
	for want, log := range map[string]spec.LogConfig{
		`^<27>\w+ +\d+ [\d:]{8} abc\[\d+\]: 100%s$`:           {},
		`^<155>\w+ +\d+ [\d:]{8} \S+ web_1\[\d+\]: 100%s$`:    {Format: "rfc3164", Facility: "local3", Tag: "{{.Name}}"},
		`^<27>1 \d{4}-\S+\.\d{6}\S+ \S+ abc \d+ abc - 100%s$`: {Format: "rfc5424micro"},
	} {
		s, lines := toPipe(t, log, func(error) {})
		s.Add(true, []byte("100%s"))
		if !lines.Scan() || !regexp.MustCompile(want).Match(lines.Bytes()) {
			t.Errorf("%+v: got %q, want %s", log, lines.Text(), want)
		}
	}
}

// TestSlowReceiver: every line arrives in its order, or is counted.
func TestSlowReceiver(t *testing.T) {
	told := make(chan error, 10)
	s, lines := toPipe(t, spec.LogConfig{}, func(err error) { told <- err })
	const all = 5000
	for i := range all { // nobody reads yet
		s.Add(false, fmt.Appendf(nil, "%d %s", i, strings.Repeat("x", 1000)))
	}
	got := 0
	for lines.Scan() && strings.Contains(lines.Text(), fmt.Sprintf(": %d x", got)) {
		got++
	}
	if want := fmt.Sprintf("%d lines were not sent", all-got); got < 900 || !strings.Contains(lines.Text(), want) {
		t.Errorf("after %d lines came %.80q, want %q", got, lines.Text(), want)
	}
	if first, second := <-told, <-told; first == nil || second != nil {
		t.Errorf("told %v, then %v", first, second)
	}
}
