package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// openTime is how long a resize waits for its command to be started, as in Docker.
const openTime = 10 * time.Second

func terminalSize(r *http.Request) (*shoalv1.ExecRequest_Resize, error) {
	rows, rowsErr := strconv.ParseUint(r.FormValue("h"), 10, 15)
	cols, colsErr := strconv.ParseUint(r.FormValue("w"), 10, 15)
	if rowsErr != nil || colsErr != nil {
		return nil, status(http.StatusBadRequest, "size of the terminal: want numbers h and w")
	}
	return &shoalv1.ExecRequest_Resize{Rows: int32(rows), Cols: int32(cols)}, nil
}

// resize reports whether the session is open, and has passed the size on.
func (x *session) resize(size *shoalv1.ExecRequest_Resize) bool {
	return x.tell(&shoalv1.ExecRequest{Msg: &shoalv1.ExecRequest_Resize_{Resize: size}}) == nil
}

// execResize may come before the start: clients send both at the same time.
func (s *Server) execResize(w http.ResponseWriter, r *http.Request) error {
	size, err := terminalSize(r)
	if err != nil {
		return err
	}
	x, err := s.execs.get(r.PathValue("id"))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(r.Context(), openTime)
	defer cancel()
	for !x.resize(size) {
		x.mu.Lock()
		ended := x.exit != nil
		x.mu.Unlock()
		if ended || !sleep.For(ctx, firstLook) {
			return status(http.StatusConflict, "exec command %s is not running", x.id)
		}
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

// containerResize uses the session of a client that is attached, or else attaches for a moment.
func (s *Server) containerResize(w http.ResponseWriter, r *http.Request) error {
	size, err := terminalSize(r)
	if err != nil {
		return err
	}
	c, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if !c.Runs() {
		return notRunning(c)
	}
	if x, err := s.execs.get(c.GetId()); c.GetSpec().GetTty() && (err != nil || !x.resize(size)) {
		ctx, cancel := context.WithTimeout(r.Context(), askTime)
		defer cancel()
		x = &session{task: c, done: make(chan struct{}), start: &shoalv1.ExecRequest_Start{
			Task: c.GetId(), Attach: true, Run: c.GetRun(), Tty: true, Stdin: true, KeepInput: true,
			Rows: size.GetRows(), Cols: size.GetCols(),
		}}
		if err := s.converse(ctx, x, strings.NewReader(""), io.Discard, io.Discard); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	s.record(r.Context(), c, "resize", "height", r.FormValue("h"), "width", r.FormValue("w"))
	w.WriteHeader(http.StatusOK)
	return nil
}

// consoleSize limits the size that a client has posted to one that a terminal can have.
func consoleSize(size [2]uint) (rows, cols int32) {
	const most = 1 << 15
	return int32(min(size[0], most)), int32(min(size[1], most))
}
