package engine

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// call sends a request as the Engine does, and returns the answer.
func call(t *testing.T, e *Engine, method, body string) map[string]any {
	t.Helper()
	w := httptest.NewRecorder()
	e.handler().ServeHTTP(w, httptest.NewRequest("POST", "/"+method, strings.NewReader(body)))
	var out map[string]any
	if err := json.Unmarshal(w.Body.Bytes(), &out); err != nil || w.Code != 200 {
		t.Fatalf("%s: %d %s", method, w.Code, w.Body)
	}
	return out
}

// replay sends recorded requests, one a line: the method, and its body. The Engine's answers decide
// the next request, so what it got is compared with what it sent then: see testdata.
func replay(t *testing.T, e *Engine, file string) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", file))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(b)) {
		method, body, _ := strings.Cut(strings.TrimSpace(line), " ")
		if out := call(t, e, method, body); out["Err"] != nil || out["Error"] != nil {
			t.Fatalf("%s %s: %v", method, body, out)
		}
	}
}

// TestRecorded replays what Engine 20.10 sends for two networks, "docker run -d -p 8080:80 --network
// app", "docker run -d --ip 10.2.0.77 --network other" and "docker network connect app" of the second.
func TestRecorded(t *testing.T) {
	c, dir := newCluster(), t.TempDir()
	e := newEngine(t, c, dir)
	replay(t, e, "run-20.10.txt")
	const all = "docker-588b84a8b982 net1=10.1.0.14,eth100 8080:80/tcp\ndocker-818dea4ab09f net2=10.2.0.77,eth100 net1=10.1.0.12,eth101"
	if got := c.text(); got != all {
		t.Errorf("attached:\n%s\nwant:\n%s", got, all)
	}
	// The next agent knows them: it has what the earlier one has written.
	e = newEngine(t, c, dir)
	c.away = 1
	replay(t, e, "end-20.10.txt")
	if got := c.text(); got != "" {
		t.Errorf("after their end there are:\n%s", got)
	}
	if len(e.store.Networks)+len(e.store.Endpoints) != 0 {
		t.Errorf("left: %+v", e.store.records)
	}
}

func TestErrors(t *testing.T) {
	e := newEngine(t, newCluster(), t.TempDir())
	for _, c := range []struct{ method, body, want string }{
		{"NetworkDriver.CreateNetwork", `{"NetworkID":"x","Options":{}}`, "shoal net create"},
		{"NetworkDriver.CreateNetwork", `{"NetworkID":7}`, "can't decode"},
		{"NetworkDriver.CreateEndpoint", `{"NetworkID":"x","EndpointID":"y"}`, "docker network rm"},
		{"NetworkDriver.Join", `{"NetworkID":"x","EndpointID":"y","SandboxKey":"/run/docker/netns/z"}`, "unknown"},
		{"IpamDriver.RequestPool", `{"AddressSpace":"shoal","Pool":"","Options":null}`, "shoal net create"},
		{"IpamDriver.RequestAddress", `{"PoolID":"gone"}`, "unknown"},
	} {
		out := call(t, e, c.method, c.body)
		if text, _ := out["Err"].(string); !strings.Contains(text, c.want) || out["Error"] != out["Err"] {
			t.Errorf("%s %s: %v, want %q", c.method, c.body, out, c.want)
		}
	}
	for _, m := range []string{"NetworkDriver.Leave", "NetworkDriver.DeleteEndpoint", "NetworkDriver.DeleteNetwork"} {
		if out := call(t, e, m, `{"NetworkID":"x","EndpointID":"y"}`); out["Err"] != nil {
			t.Errorf("%s of what is not there: %v", m, out)
		}
	}
}

// TestAddressTaken: another node was quicker. Docker's user learns who has the address.
func TestAddressTaken(t *testing.T) {
	c := newCluster()
	e := newEngine(t, c, t.TempDir())
	replay(t, e, "run-20.10.txt")
	call(t, e, "NetworkDriver.CreateEndpoint", `{"NetworkID":"a1","EndpointID":"new","Interface":{"Address":"10.1.0.14/28"}}`)
	out := call(t, e, "NetworkDriver.Join", `{"NetworkID":"a1","EndpointID":"new","SandboxKey":"/run/docker/netns/new"}`)
	if text, _ := out["Err"].(string); !strings.Contains(text, "10.1.0.14 is taken by task docker-588b84a8b982") {
		t.Errorf("join: %v", out)
	}
}

func TestFullNetwork(t *testing.T) {
	out := call(t, newEngine(t, &cluster{}, t.TempDir()), "IpamDriver.RequestAddress", `{"PoolID":"net1/10.1.0.0/28"}`)
	if text, _ := out["Error"].(string); !strings.Contains(text, "no free address in 10.1.0.0/28") {
		t.Errorf("got %v", out)
	}
}

// FuzzCalls: no request has the agent panic.
func FuzzCalls(f *testing.F) {
	for _, m := range []string{"NetworkDriver.CreateNetwork", "NetworkDriver.CreateEndpoint", "NetworkDriver.Join", "IpamDriver.RequestPool", "IpamDriver.RequestAddress"} {
		f.Add(m, `{"PoolID":"net1/10.1.0.0/28","Pool":"10.1.0.0/28","Address":"::1","Interface":null,"Options":{"com.docker.network.portmap":[{"Port":-1}]}}`)
	}
	f.Add("IpamDriver.RequestAddress", `{"PoolID":"net1/0.0.0.0/0"}`)
	f.Add("IpamDriver.RequestAddress", `{"PoolID":"net1/::/127"}`)
	f.Fuzz(func(t *testing.T, method, body string) {
		e := newEngine(t, newCluster(), t.TempDir())
		w := httptest.NewRecorder()
		e.handler().ServeHTTP(w, httptest.NewRequest("POST", "/x", strings.NewReader(body)))
		if method = strings.Map(func(r rune) rune {
			if r == '.' || r >= 'A' && r <= 'Z' || r >= 'a' && r <= 'z' {
				return r
			}
			return -1
		}, method); method != "" {
			e.handler().ServeHTTP(w, httptest.NewRequest("POST", "/"+method, strings.NewReader(body)))
		}
	})
}

// TestPortRanges: the ports of one container don't take each other's numbers.
func TestPortRanges(t *testing.T) {
	const sctp = 132 // no socket of this machine is asked
	for want, bindings := range map[string][]portBinding{
		"[*:8000->80/sctp (host)]": {{sctp, 80, 8000, 8000, "0.0.0.0"}, {sctp, 80, 8000, 8000, "::"}},
		"[*:8000->82/sctp (host) *:8001->81/sctp (host) *:8002->80/sctp (host)]": {{sctp, 80, 8000, 8009, ""}, {sctp, 81, 8000, 8001, ""}, {sctp, 82, 8000, 0, ""}},
		"all ports from 65534 to 65535/sctp":                                     {{sctp, 80, 65534, 65535, ""}, {sctp, 81, 65534, 65535, ""}, {sctp, 82, 65534, 65535, ""}},
		"both stand for all addresses":                                           {{sctp, 80, 8000, 8000, "127.0.0.1"}, {sctp, 80, 8000, 8000, "::"}},
		"use ports 1 to 65535":                                                   {{sctp, 80, 8000, 70000, ""}},
	} {
		var ports []spec.Port
		all, err := choicesOf(bindings)
		if err == nil {
			ports, err = all.ports()
		}
		if got := fmt.Sprint(ports, err); !strings.Contains(got, want) || (err == nil) != strings.HasPrefix(want, "[") {
			t.Errorf("%v: %s, want %s", bindings, got, want)
		}
	}
}

// TestRemovalWaits: the Engine stops listing a network before it tells the driver, so a comparison
// may find it gone first. The removal still ends only after its containers were connected anew.
func TestRemovalWaits(t *testing.T) {
	for _, foundGone := range []bool{false, true} {
		e := newEngine(t, newCluster(), t.TempDir())
		replay(t, e, "run-20.10.txt")
		e.inStep.Store(true)
		if foundGone {
			e.store.retire("a1")
		}
		ended := make(chan error)
		go func() {
			_, err := e.deleteNetwork(t.Context(), networkRequest{NetworkID: "a1"})
			ended <- err
		}()
		select {
		case compared := <-e.waiting:
			close(compared)
			if err := <-ended; err != nil {
				t.Error(err)
			}
		case err := <-ended:
			t.Errorf("found gone %v: the removal waited for no comparison: %v", foundGone, err)
		}
	}
}
