package api

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/node/apierr"
)

// ask sends a request to a server whose agent does not answer.
func ask(t *testing.T, method, path, body string) *httptest.ResponseRecorder {
	t.Helper()
	s := New(client.New(filepath.Join(t.TempDir(), "none.sock")), "1.2.3", slog.New(slog.DiscardHandler))
	w := httptest.NewRecorder()
	s.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader(body)))
	return w
}

func TestVersions(t *testing.T) {
	for _, c := range []struct {
		path string
		code int
		says string
	}{
		{"/_ping", 200, "OK"}, {"/v1.24/_ping", 200, "OK"}, {"/v1.47/version", 200, `"ApiVersion":"1.47"`}, {"/version", 200, `"MinAPIVersion":"1.24"`},
		{"/v1.23/version", 400, "client version 1.23 is too old. Minimum supported API version is 1.24"},
		{"/v1.48/version", 400, "client version 1.48 is too new. Maximum supported API version is 1.47"},
		{"/v2.0/version", 400, "too new"}, {"/v0.9/version", 400, "too old"}, {"/v1.99999999999999999999/version", 400, "too new"},
		{"/v1.47/nosuch", 404, "page not found"}, {"/v1.47//version", 404, "page not found"},
	} {
		w := ask(t, http.MethodGet, c.path, "")
		if w.Code != c.code || !strings.Contains(w.Body.String(), c.says) {
			t.Errorf("%s: %d %s, want %d with %q", c.path, w.Code, w.Body, c.code, c.says)
		}
		if v := w.Header().Get("Api-Version"); v != "1.47" {
			t.Errorf("%s: Api-Version is %q", c.path, v)
		}
	}
	if w := ask(t, http.MethodHead, "/_ping", ""); w.Code != 200 || w.Body.Len() != 0 {
		t.Errorf("HEAD /_ping: %d %s", w.Code, w.Body)
	}
}

// Clients show the raw JSON if an error's type is any other.
func TestErrorsAreExactlyJSON(t *testing.T) {
	for _, c := range []struct {
		method, path, body string
		code               int
		says               string
	}{
		{"GET", "/v1.99/info", "", 400, "too new"},
		{"GET", "/nosuch", "", 404, "page not found"},
		{"POST", "/v1.47/build", "{}", 501, "docker buildx create --name shoal --driver docker-container"},
		{"GET", "/containers/x/archive", "", 400, "missing path"},
		{"POST", "/images/example.com/a/b:1/nosuch", "", 404, "page not found"},
		{"GET", "/images/get", "", 400, "no image name given"},
		{"POST", "/swarm/join", "{", 400, "JSON can't be read"},
		{"POST", "/swarm/join", "", 400, "has no body"},
		{"POST", "/swarm/join", "{}", 400, "RemoteAddr"},
		{"POST", "/containers/x/stop?t=soon", "", 400, "want seconds"},
		{"POST", "/exec/nosuch/start", "{}", 404, "No such exec instance: nosuch"},
		{"GET", "/services", "", 500, "connect to the agent"},
	} {
		w := ask(t, c.method, c.path, c.body)
		var e struct{ Message string }
		if err := json.Unmarshal(w.Body.Bytes(), &e); err != nil || w.Code != c.code || !strings.Contains(e.Message, c.says) {
			t.Errorf("%s %s: %d %s, want %d with %q", c.method, c.path, w.Code, w.Body, c.code, c.says)
		}
		if kind := w.Header().Get("Content-Type"); kind != "application/json" {
			t.Errorf("%s %s: Content-Type is %q", c.method, c.path, kind)
		}
	}
}

func TestStatusOfErrors(t *testing.T) {
	if err := absent(nil, "x"); err != nil {
		t.Errorf("no error is %v", err)
	}
	for code, err := range map[int]error{
		404: connect.NewError(connect.CodeNotFound, errors.New("x")), 409: connect.NewError(connect.CodeAlreadyExists, errors.New("x")),
		400: connect.NewError(connect.CodeFailedPrecondition, errors.New("x")), 503: connect.NewError(connect.CodeUnavailable, errors.New("x")),
		501: docker.ErrUnsupported, 418: status(418, "x"), 500: errors.New("x"),
	} {
		if got, _ := statusOf(err); got != code {
			t.Errorf("%v: status %d, want %d", err, got, code)
		}
	}
	for _, c := range []struct {
		err  error
		code int
		says string
	}{
		{taken(connect.NewError(connect.CodeAlreadyExists, errors.New("x")), "service", "web"), 409, "name conflicts with an existing object: service web already exists"},
		{taken(errors.New("x"), "service", "web"), 500, "x"},
		{already(apierr.InCluster("c")), 503, "This node is already part of a swarm"},
	} {
		if code, text := statusOf(c.err); code != c.code || !strings.Contains(text, c.says) {
			t.Errorf("%d %s, want %d %s", code, text, c.code, c.says)
		}
	}
	if got := familiar("docker.io/library/box:1"); got != "box:1" {
		t.Error(got)
	}
	if code, text := statusOf(connect.NewError(connect.CodeAborted, errors.New("x"))); code != 500 || !strings.Contains(text, "update out of sequence") {
		t.Errorf("an update of another version: %d %s", code, text)
	}
}

func TestFilters(t *testing.T) {
	parse := func(text string) (filters, error) {
		return parseFilters(httptest.NewRequest("GET", "/x?filters="+url.QueryEscape(text), nil), "name", "label", "dangling")
	}
	labels := map[string]string{"a": "1", "b": ""}
	for text, want := range map[string]bool{
		``: true, `{}`: true, `{"name":{}}`: true, `{"name":{"web":false}}`: true,
		`{"name":{"we":true}}`: true, `{"name":["we"]}`: true, `{"name":["x","web"]}`: true, `{"name":["eb"]}`: false,
		`{"label":["a"]}`: true, `{"label":["a=1","b"]}`: true, `{"label":["a=1","c"]}`: false, `{"label":{"a=2":true}}`: false,
		`{"name":["web"],"label":["c"]}`: false,
	} {
		f, err := parse(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if got := f.prefix("name", "web") && f.labels("label", labels); got != want {
			t.Errorf("%s matches: %v, want %v", text, got, want)
		}
	}
	for text, want := range map[string]string{`{"nosuch":["x"]}`: "invalid filter 'nosuch'", `{"name":3}`: "invalid filter 'name'", `[`: "invalid filters"} {
		if _, err := parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
	for want, matches := range map[string]bool{"web": true, "^web$": true, "^/web$": true, "/web": true, "we.$": true, "eb": true, "^eb": false, "[": false} {
		if got := (filters{"name": {want}}).part("name", "/web"); got != matches {
			t.Errorf("name=%s matches /web: %v, want %v", want, got, matches)
		}
	}
	if err := (filters{"role": {"boss"}}).only("role", "manager", "worker"); err == nil || !strings.Contains(err.Error(), "invalid role filter: 'boss'") {
		t.Error(err)
	}
	if f, err := parse(`{"dangling":["false"]}`); err != nil {
		t.Error(err)
	} else if on, given := f.flag("dangling"); on || !given {
		t.Errorf("dangling=false: %v %v", on, given)
	}
}

// TestSilentRegistry: the services of a stack don't wait for a registry one after the other.
func TestSilentRegistry(t *testing.T) {
	var r registries
	r.failed(registryOf("box:1"), time.Second)
	if r.isSilent("docker.io") {
		t.Error("a registry that refused at once is taken for silent")
	}
	r.failed(registryOf("box:1"), slowAnswer)
	if !r.isSilent(registryOf("docker.io/other/box")) || r.isSilent(registryOf("r.test/box:1")) {
		t.Errorf("silent: %v", r.silent)
	}
	r.silent["docker.io"] = time.Now().Add(-time.Second)
	if r.isSilent("docker.io") {
		t.Error("a registry is never asked again")
	}
}

// fakeImages is a node with images.
type fakeImages struct {
	rpc.UnimplementedNodeHandler
	images []*shoalv1.Image
}

func (f fakeImages) ImageList(context.Context, *shoalv1.ImageListRequest) (*shoalv1.ImageListResponse, error) {
	return &shoalv1.ImageListResponse{Images: f.images}, nil
}

// Images are named by the beginning of their ID, too, unless one has that name.
func TestImageIDs(t *testing.T) {
	id := func(begin string) string { return begin + strings.Repeat("0", 64-len(begin)) }
	images := []*shoalv1.Image{{Name: "a:1", Digest: "sha256:" + id("abcd12")}, {Name: "a:2", Digest: "sha256:" + id("abcd12")}, {Name: "b:1", Digest: "sha256:" + id("abcd34")}, {Name: "beef:latest", Digest: "sha256:" + id("77")}}
	mux := http.NewServeMux()
	mux.Handle(rpc.NewNodeHandler(fakeImages{images: images}))
	socket := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	srv := &httptest.Server{Listener: ln, Config: &http.Server{Handler: mux, Protocols: new(http.Protocols)}}
	srv.Config.Protocols.SetHTTP1(true)
	srv.Config.Protocols.SetUnencryptedHTTP2(true)
	srv.Start()
	defer srv.Close()
	s := New(client.New(socket), "1", slog.New(slog.DiscardHandler))
	for ref, want := range map[string]string{
		"a:1": "a:1", "abcd12": "a:1", "sha256:" + id("abcd34"): "b:1", id("abcd12"): "a:1", "beef": "beef", "dead": "dead", "web": "web",
		"abcd": "ambiguous", id("ff"): "No such image: ff",
	} {
		got, err := s.imageNamed(t.Context(), ref)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", ref, got, want)
		}
	}
}

func TestImageHistory(t *testing.T) {
	got, err := historyOf(&shoalv1.ImageInspectResponse{Image: &shoalv1.Image{Name: "a:1", Digest: "sha256:12"}, Config: []byte(`{"history":[{"created":"1970-01-01T00:00:09Z","created_by":"ADD x"},{"created_by":"CMD y","comment":"c"}]}`)})
	if err != nil || len(got) != 2 || got[0].ID != "sha256:12" || got[0].CreatedBy != "CMD y" || got[0].Created != 0 || got[1].Created != 9 || got[1].ID != "<missing>" {
		t.Errorf("%v %+v", err, got)
	}
}
