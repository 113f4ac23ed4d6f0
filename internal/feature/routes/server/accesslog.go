package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

const (
	logName     = "access.log"
	maxLogSize  = 32 << 20 // bytes, of the file and of the one before it
	maxLogQueue = 4 << 20  // bytes that wait for the disk
	maxLogText  = 1024     // bytes of each text that a client has sent
	logDelay    = 200 * time.Millisecond
)

// logEntry is a line of the access log.
type logEntry struct {
	Time      time.Time `json:"time"`
	Client    string    `json:"client"`
	Protocol  string    `json:"protocol"`
	Method    string    `json:"method"`
	Host      string    `json:"host"`
	Path      string    `json:"path"`
	Status    int       `json:"status"`
	Bytes     int64     `json:"bytes"`
	Duration  float64   `json:"duration_ms"`
	Route     string    `json:"route,omitempty"`
	Service   string    `json:"service,omitempty"`
	Task      string    `json:"task,omitempty"`
	UserAgent string    `json:"user_agent,omitempty"`
	Error     string    `json:"error,omitempty"`
}

// logEntry describes the exchange. It leaves out the query, which often has secrets.
func (x *exchange) logEntry() logEntry {
	short := func(s string) string { return s[:min(len(s), maxLogText)] }
	path, _, _ := strings.Cut(x.target, "?")
	e := logEntry{
		Time: x.begun.UTC(), Client: x.client.String(), Protocol: x.r.Proto, Method: short(x.r.Method),
		Host: short(x.r.Host), Path: short(path), Status: x.status, Bytes: x.sent, Task: x.task,
		Duration: float64(time.Since(x.begun).Microseconds()) / 1000, UserAgent: short(x.r.UserAgent()),
	}
	if x.route != nil {
		e.Route, e.Service = x.route.name, x.route.svc.now.Load().Name
	}
	if x.err != nil {
		e.Error = short(x.err.Error())
	}
	return e
}

// accessLog writes a line of JSON for each request. Requests never wait for the disk.
type accessLog struct {
	dir     string
	maxSize int64
	warn    func(string)

	writing sync.Mutex
	mu      sync.Mutex
	queue   []byte
	dropped int
}

func (l *accessLog) add(e logEntry) {
	line, err := json.Marshal(e)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil || len(l.queue) > maxLogQueue {
		l.dropped++
		return
	}
	if len(l.queue) == 0 {
		time.AfterFunc(logDelay, l.flush)
	}
	l.queue = append(append(l.queue, line...), '\n')
}

func (l *accessLog) flush() {
	l.writing.Lock()
	defer l.writing.Unlock()
	l.mu.Lock()
	lines, dropped := l.queue, l.dropped
	l.queue, l.dropped = nil, 0
	l.mu.Unlock()
	if dropped > 0 {
		l.warn(fmt.Sprintf("the access log lacks %d requests, because the disk is too slow", dropped))
	}
	if len(lines) == 0 {
		return
	}
	if err := l.write(lines); err != nil {
		l.warn("can't write the access log: " + err.Error())
	}
}

// write appends lines to the file, after it has replaced a full one. It opens the file each time, because an older
// proxy may write to it, too.
func (l *accessLog) write(lines []byte) error {
	path := filepath.Join(l.dir, logName)
	if info, err := os.Stat(path); err == nil && info.Size()+int64(len(lines)) > l.maxSize {
		if err := os.Rename(path, path+".1"); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(lines)
	return errors.Join(err, f.Close())
}
