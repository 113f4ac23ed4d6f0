package api

import (
	"encoding/binary"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// Streams of a frame.
const (
	stdout = 1
	stderr = 2
	syserr = 3 // Docker's client ends with this text as its error
)

// frame is output as it is sent where there is no terminal: which stream, how much, what.
func frame(stream byte, data []byte) []byte {
	out := make([]byte, 8, 8+len(data))
	out[0] = stream
	binary.BigEndian.PutUint32(out[4:], uint32(len(data)))
	return append(out, data...)
}

const (
	rawStream   = "application/vnd.docker.raw-stream"
	multiplexed = "application/vnd.docker.multiplexed-stream"
)

// unixTime reads SECONDS[.NANOSECONDS].
func unixTime(text string) (time.Time, error) {
	if text == "" || text == "0" {
		return time.Time{}, nil
	}
	whole, part, _ := strings.Cut(text, ".")
	s, err := strconv.ParseInt(whole, 10, 64)
	if err != nil || len(part) > 9 {
		return time.Time{}, status(http.StatusBadRequest, "time %q: want seconds since 1970", text)
	}
	ns, err := strconv.ParseInt((part + "000000000")[:9], 10, 64)
	if err != nil {
		return time.Time{}, status(http.StatusBadRequest, "time %q: want seconds since 1970", text)
	}
	return time.Unix(s, ns), nil
}

// output passes lines of tasks on as a request for logs asks for it.
type output struct {
	mu      sync.Mutex
	w       http.ResponseWriter
	r       *http.Request
	err     error
	opt     client.LogOptions
	service bool // lines tell which task of which service they are of
	tty     bool

	options map[string]string // of the log driver
	details map[string]string // by task ID
}

func (s *Server) output(w http.ResponseWriter, r *http.Request) (*output, error) {
	o := &output{w: w, r: r, opt: client.LogOptions{Follow: flag(r, "follow"), Details: flag(r, "details")}, details: map[string]string{}}
	if !flag(r, "stdout") && !flag(r, "stderr") {
		return nil, status(http.StatusBadRequest, "Bad parameters: you must choose at least one stream")
	}
	if tail := r.FormValue("tail"); tail != "" && tail != "all" {
		n, err := strconv.Atoi(tail)
		switch {
		case err != nil || n < 0: // as Docker does
		case n == 0:
			o.opt.Tail = -1
		default:
			o.opt.Tail = int32(min(n, math.MaxInt32))
		}
	}
	var err error
	if o.opt.Since, err = unixTime(r.FormValue("since")); err != nil {
		return nil, err
	}
	o.opt.Until, err = unixTime(r.FormValue("until"))
	return o, err
}

func (o *output) begin() error {
	kind := multiplexed
	if o.tty {
		kind = rawStream
	}
	o.w.Header().Set("Content-Type", kind)
	o.w.WriteHeader(http.StatusOK)
	return http.NewResponseController(o.w).Flush()
}

// line sends one line, whole: the client can't put a line of a service together again.
func (o *output) line(t *shoalv1.Task, m *shoalv1.LogsResponse) {
	stream, param := byte(stdout), "stdout"
	if m.Stderr {
		stream, param = stderr, "stderr"
	}
	if !flag(o.r, param) {
		return
	}
	var b strings.Builder
	if flag(o.r, "timestamps") {
		b.WriteString(time.Unix(0, m.AtNs).UTC().Format("2006-01-02T15:04:05.000000000Z") + " ")
	}
	if flag(o.r, "details") {
		b.WriteString(o.detailsOf(t))
	}
	b.Write(m.Line)
	b.WriteByte('\n')
	out := []byte(b.String())
	if !o.tty {
		out = frame(stream, out)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		if _, o.err = o.w.Write(out); o.err == nil {
			o.err = http.NewResponseController(o.w).Flush()
		}
	}
}

// detailsOf returns what goes before each line of a task, if the client has asked for details.
func (o *output) detailsOf(wire *shoalv1.Task) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	if text, known := o.details[wire.GetId()]; known {
		return text
	}
	t, _ := api.ToTask(wire) // its labels and variables are there in any case
	all := docker.LogDetails(t, o.options)
	if o.service {
		all = append([]string{"com.docker.swarm.node.id=" + t.Node, "com.docker.swarm.service.id=" + t.Service,
			"com.docker.swarm.task.id=" + t.ID}, all...)
	}
	if o.details[t.ID] = strings.Join(all, ","); len(all) > 0 {
		o.details[t.ID] += " "
	}
	return o.details[t.ID]
}

// optionsOf returns the log options of a service, which may be nil.
func optionsOf(v *shoalv1.Service) map[string]string {
	return spec.ServiceSpec{Docker: v.GetSpec().GetDocker()}.DetailOptions()
}

// end tells the client why its logs end early, if they do. It returns err.
func (o *output) end(err error) error {
	if err == nil || o.r.Context().Err() != nil {
		return err
	}
	text := []byte(client.Message(err) + "\n")
	if !o.tty {
		text = frame(syserr, text)
	}
	_, _ = o.w.Write(text) // the connection is cut next
	_ = http.NewResponseController(o.w).Flush()
	return err
}

func (o *output) sink() client.LogSink {
	return client.LogSink{Line: o.line, Note: func(*shoalv1.Task, string) {}}
}

func (s *Server) serviceLogs(w http.ResponseWriter, r *http.Request) error {
	o, err := s.output(w, r)
	if err != nil {
		return err
	}
	v, err := s.service(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	o.service, o.tty, o.options = true, v.GetSpec().GetTask().GetTty(), optionsOf(v)
	if err := o.begin(); err != nil {
		return err
	}
	return o.end(s.c.Logs(r.Context(), []*shoalv1.Service{v}, o.opt, o.sink()))
}

func (s *Server) taskLogs(w http.ResponseWriter, r *http.Request) error {
	o, err := s.output(w, r)
	if err != nil {
		return err
	}
	t, err := s.task(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	v, _ := s.service(r.Context(), t.GetService()) // a single task has none
	o.service, o.tty, o.options = true, t.GetSpec().GetTty(), optionsOf(v)
	if err := o.begin(); err != nil {
		return err
	}
	return o.end(s.c.TaskLogs(r.Context(), t, o.opt, o.sink()))
}

// followsEachRun reports whether a client asks for the logs again at each start of a container, as Compose does. Such a
// client would get lines twice from a stream that outlasts a restart.
func followsEachRun(r *http.Request) bool {
	return strings.HasPrefix(strings.ToLower(r.UserAgent()), "compose/")
}

func (s *Server) containerLogs(w http.ResponseWriter, r *http.Request) error {
	o, err := s.output(w, r)
	if err != nil {
		return err
	}
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	if t.GetSpec().GetLog().GetDriver() == spec.LogNone {
		return status(http.StatusNotImplemented, "configured logging driver does not support reading")
	}
	if o.options = t.Life.GetLogOptions(); t.Posted().HostConfig != nil {
		o.options = t.Posted().HostConfig.LogConfig.Config
	}
	o.tty, o.opt.Follow = t.GetSpec().GetTty(), o.opt.Follow && t.Active()
	if followsEachRun(r) {
		o.opt.Follow, o.opt.OneRun = o.opt.Follow && t.Status() != container.StateRestarting, true
	}
	if err := o.begin(); err != nil {
		return err
	}
	return o.end(s.c.TaskLogs(r.Context(), t.Task, o.opt, o.sink()))
}
