package differential

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

// restTime bounds the wait for a container to come to rest.
const restTime = time.Minute

// run is a sequence at one server.
type run struct {
	ctx    context.Context
	server *Server
	began  time.Time
	ids    map[string]string // what stands for each ID that was seen: "container 2"
	counts map[string]int    // of IDs, by kind
	loose  map[string]bool   // IDs of containers whose events of networks and volumes aren't compared: see [Accepted]

	reference bool // the server is Docker, whose surplus events aren't compared

	service string // the name of a Life's service
	alone   bool   // see Life.Alone

	seen facts // of the present step
	err  error // the first of the present step
}

func newRun(ctx context.Context, s *Server) *run {
	return &run{
		ctx: ctx, server: s, began: time.Now(), ids: map[string]string{}, counts: map[string]int{}, loose: map[string]bool{},
	}
}

func (r *run) send(q request) answer {
	a, err := r.server.send(r.ctx, q)
	r.err = cmp.Or(r.err, err)
	return a
}

func (r *run) ask(format string, args ...any) answer {
	return r.send(requestOf(fmt.Sprintf(format, args...)))
}

// call sends a request, and notes its status under the verb's name.
func (r *run) call(c Call, q request) answer {
	a := r.send(q)
	r.seen[c.Verb+".status"] = strconv.Itoa(a.status)
	return a
}

// do makes a call, and notes its answer and all containers, networks and volumes afterwards.
func (r *run) do(c Call) {
	v, _ := verbNamed(c.Verb)
	line := v.request
	for i, name := range c.Objects {
		line = strings.ReplaceAll(line, "$"+strconv.Itoa(i+1), name)
	}
	var options []string
	for _, o := range c.Options {
		options = append(options, v.options[o])
	}
	if q := requestOf(line, options...); v.special != nil {
		v.special(r, c, q)
	} else {
		r.call(c, q)
	}
	r.noteState()
}

func (r *run) inspect(c Call) answer { return r.ask("GET /containers/%s/json", c.Objects[0]) }

// create leaves out a container whose network doesn't exist: see [Accepted].
func (r *run) create(c Call, q request) {
	if mode := text(q.body, "HostConfig", "NetworkMode"); !slices.Contains(networks, mode) || r.exists(mode) {
		r.call(c, q)
	}
}

func (r *run) exists(network string) bool { return r.ask("GET /networks/%s", network).ok() }

// start leaves out the restart of a container that removes itself: see [Accepted].
func (r *run) start(c Call, q request) {
	was := r.inspect(c).json
	if c.Verb == "restart" && at(was, "HostConfig", "AutoRemove") == true {
		return
	}
	if a := r.call(c, q); !a.ok() {
		r.loose[text(was, "Id")] = true
		if strings.Contains(text(a.json, "message"), "port is already allocated") { // its exit status differs now
			r.ask("DELETE /containers/%s", c.Objects[0])
		}
	}
}

func (r *run) logs(c Call, q request) {
	if a := r.call(c, q); a.ok() {
		r.seen["logs.output"] = string(a.bytes)
	}
}

// atRest inspects a container once nothing more happens to it by itself.
func (r *run) atRest(name string) answer {
	for end := time.Now().Add(restTime); ; sleep.For(r.ctx, 20*time.Millisecond) {
		a := r.ask("GET /containers/%s/json", name)
		status, lasts := text(a.json, "State", "Status"), strings.Contains(fmt.Sprint(at(a.json, "Args")), "trap")
		switch {
		case r.err != nil:
			return a
		case time.Now().After(end):
			r.err = fmt.Errorf("container %s doesn't come to rest: it is %s", name, status)
		case status == "removing", status == "running" && (!lasts || !r.listens(a.json)):
		case status != "running" && status != "paused" && at(a.json, "HostConfig", "AutoRemove") == true &&
			(status == "exited" || text(a.json, "State", "Error") != ""):
		default:
			return a
		}
	}
}

// listens reports whether a lasting program has set its trap. Until then, process 1 ignores SIGTERM.
func (r *run) listens(inspected any) bool {
	return catchesTerm(fmt.Sprint(at(inspected, "State", "Pid")))
}

func (r *run) recreate(c Call, q request) {
	if old := r.inspect(c); old.ok() {
		q.body = merge(at(old.json, "Config"), map[string]any{"HostConfig": at(old.json, "HostConfig")})
		r.create(c, q)
	}
}

// wait leaves out a container that runs, for which it would never end.
func (r *run) wait(c Call, q request) {
	if at(r.inspect(c).json, "State", "Running") != true {
		if a := r.call(c, q); a.ok() {
			r.note("wait.StatusCode", at(a.json, "StatusCode"))
		}
	}
}

func (r *run) exec(c Call, q request) {
	if a := r.call(c, q); a.ok() {
		id := text(a.json, "Id")
		r.seen["exec.output"] = unframed(r.ask("POST /exec/%s/start {}", id).bytes)
		for end := time.Now().Add(restTime); time.Now().Before(end) && r.err == nil; sleep.For(r.ctx, 10*time.Millisecond) {
			if a = r.ask("GET /exec/%s/json", id); at(a.json, "Running") != true {
				break
			}
		}
		r.note("exec.ExitCode", at(a.json, "ExitCode"))
	}
}

// unframed returns the output in a stream of frames, whose sizes depend on the timing.
func unframed(b []byte) (out string) {
	const header = 8
	for len(b) >= header {
		end := min(header+int(b[6])<<8+int(b[7]), len(b))
		out, b = out+string(b[header:end]), b[end:]
	}
	return out + string(b)
}

func (r *run) copyIn(c Call, q request) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	_ = w.WriteHeader(&tar.Header{Name: "copy", Mode: 0o644, Size: int64(len(c.Objects[0]))}) // into memory
	_, _ = io.WriteString(w, c.Objects[0])
	_ = w.Close()
	q.body, r.loose[text(r.inspect(c).json, "Id")] = b.Bytes(), true
	r.call(c, q)
}

func (r *run) copyOut(c Call, q request) {
	r.loose[text(r.inspect(c).json, "Id")] = true
	files := tar.NewReader(bytes.NewReader(r.call(c, q).bytes))
	if h, err := files.Next(); err == nil {
		b, _ := io.ReadAll(files)
		r.seen["copy-out.file"] = fmt.Sprintf("%s %o %s", h.Name, h.FileInfo().Mode(), b)
	}
}

// usedBy returns the containers that name a network.
func (r *run) usedBy(network string) (running, stopped int) {
	for _, c := range items(r.ask("GET /containers/json?all=1").json) {
		if state := text(c, "State"); at(c, "NetworkSettings", "Networks", network) == nil {
			continue
		} else if state == "running" || state == "paused" {
			running++
		} else {
			stopped++
		}
	}
	return running, stopped
}

// networkRemove leaves out a network that only stopped containers have: see [Accepted].
func (r *run) networkRemove(c Call, q request) {
	if running, stopped := r.usedBy(c.Objects[0]); running > 0 || stopped == 0 {
		r.call(c, q)
	}
}

// connect leaves out a network that doesn't exist: see [Accepted].
func (r *run) connect(c Call, q request) {
	if r.exists(c.Objects[0]) {
		r.call(c, q)
	}
}

// list notes the names that a list has. Only containers have an order.
func (r *run) list(c Call, q request) {
	a := r.call(c, q)
	var names []string
	for _, item := range slices.Concat(items(a.json), items(a.json, "Volumes")) {
		for _, name := range slices.Concat(items(item, "Names"), items(item, "RepoTags"), []any{at(item, "Name")}) {
			if name, _ := name.(string); name != "" && (c.Verb != "network-list" || slices.Contains(networks, name)) {
				names = append(names, r.plain(name))
			}
		}
	}
	if c.Verb != "list" {
		slices.Sort(names)
	}
	r.seen[c.Verb+".names"] = strings.Join(names, " ")
}

func (r *run) prune(c Call, q request) {
	a := r.call(c, q)
	var names []string
	for _, name := range slices.Concat(items(a.json, "ContainersDeleted"), items(a.json, "VolumesDeleted")) {
		names = append(names, r.plain(fmt.Sprint(name)))
	}
	slices.Sort(names)
	r.seen[c.Verb+".names"] = strings.Join(names, " ")
}

// clear removes what the sequence has left.
func (r *run) clear() {
	r.ctx = context.WithoutCancel(r.ctx)
	// On a busy machine, a container can outlast its first removal at dockerd.
	for try := range 10 {
		left := items(r.ask("GET /containers/json?all=1").json)
		if len(left) == 0 {
			break
		}
		time.Sleep(time.Duration(try) * 200 * time.Millisecond)
		for _, c := range left {
			r.ask("DELETE /containers/%s?force=1&v=1", text(c, "Id"))
		}
	}
	for _, v := range items(r.ask("GET /volumes").json, "Volumes") {
		r.ask("DELETE /volumes/%s", text(v, "Name"))
	}
	for _, name := range networks {
		r.ask("DELETE /networks/%s", name)
	}
	for _, name := range tags {
		r.ask("DELETE /images/%s", name)
	}
}
