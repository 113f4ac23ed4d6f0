package integration

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// engine is a server of Docker's API, at which the docker command is typed.
type engine struct {
	host string // unix://…
	http http.Client
	env  []string
	ids  []string // of the objects that were there, the longest first
}

func newEngine(t *testing.T, host string) *engine {
	t.Helper()
	e := &engine{host: host, env: append(os.Environ(), "DOCKER_HOST="+host, "DOCKER_CONFIG="+t.TempDir(), "DOCKER_CLI_HINTS=false", "LC_ALL=C")}
	e.http.Transport = &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", strings.TrimPrefix(host, "unix://"))
	}}
	e.http.Timeout = slow(time.Minute)
	return e
}

var idRE = regexp.MustCompile(`"(?:ID|Id|NodeID|ServiceID|ContainerID|EndpointID)":"(?:sha256:)?([a-z0-9]{10,})"`)

// learn finds the IDs of all objects, which are other ones each time.
func (e *engine) learn() {
	for _, path := range []string{"services", "tasks", "networks", "secrets", "configs", "nodes", "containers/json?all=1", "info"} {
		resp, err := e.http.Get("http://docker/v1.41/" + path)
		if err != nil {
			continue
		}
		b, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			continue
		}
		for _, m := range idRE.FindAllSubmatch(b, -1) {
			if id := string(m[1]); !slices.Contains(e.ids, id) {
				e.ids = append(e.ids, id)
				if len(id) > 12 {
					e.ids = append(e.ids, id[:12])
				}
			}
		}
	}
	slices.SortFunc(e.ids, func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) })
}

// changing is what differs from run to run, and what stands for it in a recorded answer.
var changing = []struct {
	re *regexp.Regexp
	to string
}{
	{regexp.MustCompile(`\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z| [+-]\d{4} [Uu][Tt][Cc])?`), "TIME"},
	{regexp.MustCompile(`(?i)\b(\d+ (second|minute|hour)s?|About an? (minute|hour)|less than a second) ago\b`), "AGO"},
	{regexp.MustCompile(`(?m)^[a-z0-9]{25}$`), "ID"}, // of what is gone again
	{regexp.MustCompile(`SWMTKN-\S+|SHOAL-\d-\S+`), "TOKEN"},
	{regexp.MustCompile(`(\S)[ \t][ \t]+`), "$1  "},
	{regexp.MustCompile(`(?m) +$`), ""},
	{regexp.MustCompile(`(\w)@sha256:[0-9a-f]{64}`), "$1"},
	{regexp.MustCompile(`\b10\.(0|56)\.\d+\.\d+`), "10.0.x.y"},
	{regexp.MustCompile(`\b30\d\d\d(->\d+/)`), "PORT$1"},
	{regexp.MustCompile(`(\.PublishedPort =) 30\d\d\d\b`), "$1 PORT"},
	// Fields of other versions, and the address that published ports have on a swarm's own network.
	{regexp.MustCompile(`(?m)^.*(\.vxlanid_list|\.EnableIPv4|\.JobIteration\.Index|\.VirtualIPs\[\d+\]\.\w+) = .*\n`), ""},
	// Shoal shows no order where the service names none.
	{regexp.MustCompile(`(?m)^.*(Config\.Order = "(stop-first)?"|(Update|Rollback) order:( +stop-first)?)\n`), ""},
	{regexp.MustCompile(`: Invalid filter`), ": invalid filter"}, // as later versions write it
	// What dockerd's own parts put before some errors.
	{regexp.MustCompile(`rpc error: code = (InvalidArgument|FailedPrecondition|AlreadyExists|Unknown) desc = `), ""},
}

// exchanges passes requests on to an engine, and writes down for each answer what clients read
// of it: a line for the status and for each header and field.
type exchanges struct {
	mu    sync.Mutex
	lines []string
	empty bool // with fields that are there but empty
}

// read are the headers that clients look at.
var read = []string{"Content-Type", "Api-Version", "Docker-Experimental", "Ostype", "Swarm", "Server", "Cache-Control"}

var pathRE = regexp.MustCompile(`^/v1\.\d+`)

func (x *exchanges) note(r *http.Response) error {
	route := r.Request.Method + " " + pathRE.ReplaceAllString(r.Request.URL.Path, "")
	lines := []string{fmt.Sprintf("%s: %d", route, r.StatusCode)}
	for _, h := range read {
		switch v := r.Header.Get(h); {
		case v != "" && h == "Content-Type":
			lines = append(lines, fmt.Sprintf("%s: %s: %s", route, h, v))
		case v != "":
			lines = append(lines, fmt.Sprintf("%s: %s", route, h))
		}
	}
	if r.Header.Get("Content-Type") == "application/json" && !strings.HasSuffix(r.Request.URL.Path, "/events") {
		b, err := io.ReadAll(r.Body)
		if err != nil {
			return err
		}
		r.Body.Close()
		r.Body = io.NopCloser(bytes.NewReader(b))
		var v any
		if json.Unmarshal(b, &v) == nil {
			for _, f := range fields("", v, x.empty) {
				lines = append(lines, route+": "+f)
			}
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.lines = append(x.lines, lines...)
	return nil
}

// fields lists the fields of a JSON value.
func fields(way string, v any, empty bool) (out []string) {
	switch v := v.(type) {
	case map[string]any:
		for k, x := range v {
			out = append(out, fields(way+"."+k, x, empty)...)
		}
	case []any:
		for _, x := range v {
			out = append(out, fields(way+"[]", x, empty)...)
		}
	default:
		if empty || v != nil && v != "" && v != false && v != 0.0 {
			return []string{way}
		}
	}
	if empty {
		out = append(out, way)
	}
	return out
}

// internals are fields about how dockerd works inside.
var internals = regexp.MustCompile(`vxlanid_list|\.lb-|\.Peers|DriverState|IPAMOptions|/info: \.(Kernel|Bridge|Registry|Runtimes|Runc|Containerd|DriverStatus)|LogEntriesForSlowFollowers|BuildTime|GitCommit|Engine\.Plugins`)

// watched runs a line at a socket between the client and the engine, and returns what was
// exchanged.
func (e *engine) watched(t *testing.T, line string, empty bool) []string {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	x := &exchanges{empty: empty}
	srv := &http.Server{ReadHeaderTimeout: time.Minute, Handler: &httputil.ReverseProxy{Transport: e.http.Transport, FlushInterval: -1, ModifyResponse: x.note,
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "docker" }}}
	go func() { _ = srv.Serve(l) }()
	defer srv.Close()
	there := *e
	there.env = append(slices.Clone(e.env), "DOCKER_HOST=unix://"+socket, "DOCKER_API_VERSION=1.41", "S="+socket)
	there.typed(t, line)
	e.ids = there.ids
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, l := range x.lines {
		x.lines[i] = e.plain(l)
	}
	slices.Sort(x.lines)
	return slices.DeleteFunc(slices.Compact(x.lines), internals.MatchString)
}

// flat writes JSON as a line for each value, with the way to it.
func flat(b *strings.Builder, way string, v any) {
	switch v := v.(type) {
	case map[string]any:
		for _, k := range slices.Sorted(maps.Keys(v)) {
			flat(b, way+"."+k, v[k])
		}
		if len(v) > 0 {
			return
		}
	case []any:
		for i, x := range v {
			flat(b, fmt.Sprintf("%s[%d]", way, i), x)
		}
		if len(v) > 0 {
			return
		}
	}
	text, _ := json.Marshal(v)
	switch string(text) {
	case "null", "{}", "[]", `""`, "false": // versions of the API differ in which of these they leave out
		return
	}
	if strings.HasSuffix(way, ".Version.Index") || strings.Contains(way, ".TLSInfo.") {
		text = []byte("…")
	}
	fmt.Fprintf(b, "%s = %s\n", way, text)
}

func (e *engine) plain(out string) string {
	var v any
	if d := json.NewDecoder(strings.NewReader(out)); (strings.HasPrefix(out, "{") || strings.HasPrefix(out, "[")) && d.Decode(&v) == nil && !d.More() {
		var b strings.Builder
		flat(&b, "", v)
		out = b.String()
	}
	out = strings.ReplaceAll(out, repo, "REPO")
	for _, id := range e.ids {
		out = strings.ReplaceAll(out, id, "ID")
	}
	for _, c := range changing {
		out = c.re.ReplaceAllString(out, c.to)
	}
	return strings.TrimRight(out, "\n")
}

// typed runs a line in a shell. Its answer ends with the exit status, if that is not 0.
func (e *engine) typed(t *testing.T, line string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), slow(time.Minute))
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", line)
	cmd.Env, cmd.Dir, cmd.WaitDelay = e.env, filepath.Join(repo, "integration/testdata/swarm"), time.Second
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	err := cmd.Run()
	e.learn()
	text := e.plain(out.String())
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit):
		text = strings.TrimLeft(fmt.Sprintf("%s\n[exit %d]", text, exit.ExitCode()), "\n")
	case err != nil:
		t.Fatalf("%s: %v: %s", line, err, text)
	}
	return text
}

// await runs a line until it succeeds.
func (e *engine) await(t *testing.T, line string) {
	t.Helper()
	for end := time.Now().Add(slow(40 * time.Second)); ; time.Sleep(200 * time.Millisecond) {
		out := e.typed(t, line)
		if !strings.Contains(out, "\n[exit ") && !strings.HasPrefix(out, "[exit ") {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("never: %s: %s", line, out)
		}
	}
}

// A step is a line that is typed, with what a swarm answers and, where Shoal answers
// otherwise on purpose, what Shoal does.
type step struct {
	before      []string // comments and empty lines
	line        string
	wait        bool // until it succeeds; its output doesn't matter
	wire        bool // what is exchanged is compared, not what is printed
	swarm, ours []string
	differs     string // why
}

const (
	typedMark   = "$ "
	awaitedMark = "until "
	wireMark    = "% "
	oursMark    = "--- Shoal: "
)

// steps reads a file of them: see testdata/swarm/README.md.
func steps(t *testing.T, path string) (out []step, end []string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var before []string
	for l := range strings.Lines(string(b)) {
		l = strings.TrimSuffix(l, "\n")
		last := len(out) - 1
		switch {
		case strings.HasPrefix(l, typedMark):
			out, before = append(out, step{before: before, line: l[len(typedMark):]}), nil
		case strings.HasPrefix(l, wireMark):
			out, before = append(out, step{before: before, line: l[len(wireMark):], wire: true}), nil
		case strings.HasPrefix(l, awaitedMark):
			out, before = append(out, step{before: before, line: l[len(awaitedMark):], wait: true}), nil
		case strings.HasPrefix(l, "#") || l == "":
			before = append(before, l)
		case last < 0:
			t.Fatalf("%s: %q stands before the first command", path, l)
		case strings.HasPrefix(l, oursMark):
			out[last].differs = l[len(oursMark):]
		case out[last].differs != "":
			out[last].ours = append(out[last].ours, answer(l))
		default:
			out[last].swarm = append(out[last].swarm, answer(l))
		}
	}
	return out, before
}

// answer is a line of an answer, without the mark before it.
func answer(l string) string { return strings.TrimPrefix(strings.TrimPrefix(l, "|"), " ") }

func write(t *testing.T, path string, all []step, end []string) {
	t.Helper()
	var b strings.Builder
	lines := func(mark string, ls []string) {
		for _, l := range ls {
			b.WriteString(strings.TrimRight(mark+l, " ") + "\n")
		}
	}
	for _, s := range all {
		lines("", s.before)
		if s.wait {
			lines(awaitedMark, []string{s.line})
			continue
		}
		mark := typedMark
		if s.wire {
			mark = wireMark
		}
		lines(mark, []string{s.line})
		lines("| ", s.swarm)
		if s.differs != "" {
			lines(oursMark, []string{s.differs})
			lines("| ", s.ours)
		}
	}
	lines("", end)
	if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}

// TestLikeSwarm types what users of Docker Swarm type, and compares Shoal's answers with those
// that dockerd gave (testdata/swarm). make record-swarm records these anew.
func TestLikeSwarm(t *testing.T) {
	if os.Getenv("SHOAL_CLIENTS") == "" && os.Getenv("SWARM_HOST") == "" {
		t.Skip("needs the docker command whose answers are recorded: run make test-clients")
	}
	files, err := filepath.Glob("testdata/swarm/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	busybox := needContainers(t, "docker")
	image := build(t, "amd64", map[string]string{"bin/busybox": busybox, "bin/sh": busybox}, map[string]any{"Cmd": []string{"/bin/busybox", "sleep", "1000"}}).archive(t, "web:1")
	if host := os.Getenv("SWARM_HOST"); host != "" {
		e := newEngine(t, host)
		e.await(t, "docker load -i "+image)
		for _, f := range files {
			t.Run(strings.TrimSuffix(filepath.Base(f), ".txt"), func(t *testing.T) { e.record(t, f) })
		}
		return
	}
	s := own(t, "ls", lab.Options{Nodes: 1, Containers: true})
	e := newEngine(t, "unix://"+filepath.Join(s.Nodes()[0].Dir, "run/docker.sock"))
	e.await(t, "docker load -i "+image)
	for _, f := range files {
		t.Run(strings.TrimSuffix(filepath.Base(f), ".txt"), func(t *testing.T) { e.compare(t, f) })
	}
}

func (e *engine) record(t *testing.T, path string) {
	t.Helper()
	all, end := steps(t, path)
	for i, s := range all {
		if s.wait {
			e.await(t, s.line)
			continue
		}
		if s.wire {
			all[i].swarm = e.watched(t, s.line, false)
			continue
		}
		all[i].swarm = nil
		if out := e.typed(t, s.line); out != "" {
			all[i].swarm = strings.Split(out, "\n")
		}
	}
	write(t, path, all, end)
}

// compare fails for each answer of Shoal that is not as expected. With SHOAL_UPDATE it writes
// Shoal's answers to the file, below those that are others.
func (e *engine) compare(t *testing.T, path string) {
	t.Helper()
	all, end := steps(t, path)
	for i, s := range all {
		if s.wait {
			e.await(t, s.line)
			continue
		}
		swarm, got := strings.Join(s.swarm, "\n"), ""
		if s.wire { // what a swarm answers and Shoal does not: there should be none
			there := e.watched(t, s.line, true)
			swarm, got = "", strings.Join(slices.DeleteFunc(slices.Clone(s.swarm), func(l string) bool { return slices.Contains(there, l) }), "\n")
		} else {
			got = e.typed(t, s.line)
		}
		want := swarm
		if s.differs != "" {
			want = strings.Join(s.ours, "\n")
		}
		switch {
		case os.Getenv("SHOAL_UPDATE") != "":
			all[i].ours, all[i].differs = nil, ""
			if got != swarm {
				all[i].ours, all[i].differs = strings.Split(got, "\n"), cmp.Or(s.differs, "?")
			}
		case s.differs == "?":
			t.Errorf("%s: %s: say why Shoal answers otherwise", path, s.line)
		case got != want:
			t.Errorf("%s\n%s", s.line, difference(t, want, got))
		}
	}
	if os.Getenv("SHOAL_UPDATE") != "" {
		write(t, path, all, end)
	}
}

// difference shows two texts as diff(1) does: a swarm's lines with -, Shoal's with +.
func difference(t *testing.T, want, got string) string {
	t.Helper()
	dir := t.TempDir()
	a, b := filepath.Join(dir, "swarm"), filepath.Join(dir, "Shoal")
	for path, text := range map[string]string{a: want, b: got} {
		if err := os.WriteFile(path, []byte(text+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out, _ := exec.Command("diff", "-U2", "--label=swarm", "--label=Shoal", a, b).Output()
	return string(out)
}
