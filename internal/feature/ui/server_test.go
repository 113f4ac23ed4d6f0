package ui

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// browser is somebody who looks at the page.
type browser struct {
	*testing.T
	http.Client
	url, key string
}

// serve starts a server of a fake cluster.
func serve(t *testing.T, hosts ...string) (*fake, *Server, *browser) {
	f, c := newFake(t)
	s := New(Config{Client: c, Hosts: hosts})
	srv := httptest.NewServer(s)
	t.Cleanup(srv.Close)
	t.Cleanup(s.Close)
	jar, _ := cookiejar.New(nil)
	return f, s, &browser{T: t, Client: http.Client{Jar: jar, Timeout: 20 * time.Second}, url: srv.URL}
}

// call makes a request, with further headers as KEY: value, and returns the status and the answer.
func (b *browser) call(method, path, body string, headers ...string) (int, string) {
	b.Helper()
	req, err := http.NewRequest(method, b.url+path, strings.NewReader(body))
	if err != nil {
		b.Fatal(err)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	if b.key != "" {
		req.Header.Set(KeyHeader, b.key)
	}
	for _, h := range headers {
		k, v, _ := strings.Cut(h, ": ")
		if k == "Host" {
			req.Host = v
		}
		req.Header.Set(k, v)
	}
	resp, err := b.Do(req)
	if err != nil {
		b.Fatal(err)
	}
	defer resp.Body.Close()
	out, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(out)
}

func (b *browser) want(code int, text, method, path, body string, headers ...string) string {
	b.Helper()
	got, out := b.call(method, path, body, headers...)
	if got != code || !strings.Contains(out, text) {
		b.Errorf("%s %s %v: %d %s, want %d and %q", method, path, headers, got, out, code, text)
	}
	return out
}

func (b *browser) signIn(body string) {
	b.Helper()
	var in struct{ Key string }
	if err := json.Unmarshal([]byte(b.want(200, "scope", "POST", "/api/session", body)), &in); err != nil || in.Key == "" {
		b.Fatalf("no key: %v", err)
	}
	b.key = in.Key
}

// TestSignIn checks tokens, one-time codes, and what a cookie or key is worth by itself.
func TestSignIn(t *testing.T) {
	f, s, b := serve(t)
	b.want(401, "sign in", "GET", "/api/live", "")
	b.want(401, "wrong or was replaced", "POST", "/api/session", `{"token":"x"}`)
	b.want(401, "to join the cluster", "POST", "/api/session", `{"token":"SHOAL-1-abc-def"}`)
	b.want(401, "wrong or was replaced", "POST", "/api/session", `{"token":"`+derive(peer.NewSecret(), Full)+`"}`)
	full, read := derive(f.secret, Full), derive(f.secret, ReadOnly)
	if full == read || strings.Contains(full, f.secret) {
		t.Fatalf("tokens %s and %s", full, read)
	}
	for _, token := range []string{full, strings.ToUpper(full), ` ` + full + `\r\n`} {
		b.want(200, `"scope":"full"`, "POST", "/api/session", `{"token":"`+token+`"}`)
	}
	b.want(200, `"scope":"read-only"`, "POST", "/api/session", `{"token":"`+read+`"}`)

	code := s.Code()
	b.signIn(`{"code":"` + code + `"}`)
	b.want(200, "full", "GET", "/api/session", "")
	b.want(401, "used before", "POST", "/api/session", `{"code":"`+code+`"}`)
	b.want(401, "", "GET", "/api/session", "", KeyHeader+": x") // another port of this host has the cookie, not the key
	key := b.key
	jar := b.Jar
	b.Jar = nil
	b.want(401, "", "GET", "/api/session", "")
	b.Jar, b.key = jar, key
	b.want(200, "", "DELETE", "/api/session", "")
	b.want(401, "", "GET", "/api/session", "")

	// Replaced tokens end sessions; without a leader nobody can replace them.
	b.signIn(`{"token":"` + read + `"}`)
	old := func() {
		s.sessions.mu.Lock()
		defer s.sessions.mu.Unlock()
		for _, ses := range s.sessions.by {
			ses.checked = time.Time{}
		}
	}
	f.do(func() { f.away, f.secret = true, peer.NewSecret() })
	old()
	b.want(200, "read-only", "GET", "/api/session", "")
	b.want(503, "'shoal ui' on a manager needs no token", "POST", "/api/session", `{"token":"`+full+`"}`)
	f.do(func() { f.away = false })
	old()
	b.want(401, "", "GET", "/api/session", "")

	for range wrongBurst + 5 {
		b.call("POST", "/api/session", `{"token":"SHOAL-UI-FULL-x"}`)
	}
	b.want(429, "too many", "POST", "/api/session", `{"token":"SHOAL-UI-FULL-x"}`)
	b.want(200, "full", "POST", "/api/session", `{"token":"`+derive(f.secret, Full)+`"}`)
}

// TestOtherSites checks that pages elsewhere can't use this one, under whatever name.
func TestOtherSites(t *testing.T) {
	_, s, b := serve(t, "shoal.example.com")
	b.signIn(`{"code":"` + s.Code() + `"}`)
	own := strings.TrimPrefix(b.url, "http://")
	b.want(200, "", "GET", "/api/session", "", "Origin: "+b.url, "Sec-Fetch-Site: same-origin")
	for _, h := range []string{"Origin: http://evil.example", "Origin: null", "Origin: http://127.0.0.1:1", "Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site"} {
		b.want(403, "other sites", "GET", "/api/session", "", h)
		b.want(403, "other sites", "POST", "/api/session", `{"code":"x"}`, h)
	}
	b.want(200, "<!doctype html>", "GET", "/", "", "Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: navigate") // a link in a mail
	for host, code := range map[string]int{"evil.example": 421, "127.0.0.1.evil.example": 421, "localhost.evil.example": 421, "": 200, "localhost:1": 200, "[::1]:1": 200, "192.0.2.1": 200, "Shoal.Example.com.": 200} {
		if host == "" {
			host = own
		}
		b.want(code, "", "GET", "/", "", "Host: "+host)
	}
	b.want(415, "application/json", "POST", "/api/session", `{}`, "Content-Type: text/plain") // a form can send that
	b.want(413, "64 KiB", "POST", "/api/session", `{"token":"`+strings.Repeat("x", maxBody)+`"}`)
	b.want(400, "JSON", "POST", "/api/session", `{`)
	b.want(404, "no such", "GET", "/source.sum", "")
	b.want(404, "no such", "GET", "/..%2fserver.go", "")
	b.want(405, "", "POST", "/", "x")

	resp, err := b.Get(b.url + "/")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	page, _ := io.ReadAll(resp.Body)
	for _, bad := range []string{"<style", "style=", "onload", "<script>"} {
		if strings.Contains(string(page), bad) {
			t.Errorf("the page has %s", bad)
		}
	}
	policy := resp.Header.Get("Content-Security-Policy")
	for _, want := range []string{"default-src 'none'", "script-src 'self';", "frame-ancestors 'none'"} {
		if !strings.Contains(policy, want) || strings.Contains(policy, "unsafe") {
			t.Errorf("policy %q", policy)
		}
	}
	resp, err = b.Post(b.url+"/api/session", "application/json", strings.NewReader(`{"code":"`+s.Code()+`"}`))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if c := resp.Header.Get("Set-Cookie"); !strings.Contains(c, "HttpOnly") || !strings.Contains(c, "SameSite=Strict") {
		t.Errorf("cookie %q", c)
	}
}

// follower reads what the page is told.
type follower struct {
	lines *bufio.Scanner
	*testing.T
}

func (b *browser) follow() *follower {
	b.Helper()
	req, _ := http.NewRequest("GET", b.url+"/api/live", nil)
	req.Header.Set(KeyHeader, b.key)
	resp, err := b.Do(req)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { resp.Body.Close() })
	s := bufio.NewScanner(resp.Body)
	s.Buffer(nil, 16<<20)
	return &follower{s, b.T}
}

// until returns the first message with a text, and the number of bytes until then.
func (f *follower) until(text string) (string, int) {
	f.Helper()
	n := 0
	for f.lines.Scan() {
		n += len(f.lines.Text())
		if strings.Contains(f.lines.Text(), text) {
			return f.lines.Text(), n
		}
	}
	f.Fatalf("the stream ended without %q: %v", text, f.lines.Err())
	return "", 0
}

func task(id, service string, slot int32, node string, state spec.TaskState) *shoalv1.Task {
	return &shoalv1.Task{Id: id, Name: fmt.Sprintf("%s.%d.%s", service, slot, id), Service: service, Slot: slot, Node: node, Desired: spec.DesiredRunning, CreatedMs: 1,
		Spec: &shoalv1.TaskSpec{}, Status: &shoalv1.TaskStatus{State: state.String(), AtMs: time.Now().UnixMilli()}}
}

func service(id string, replicas, running int32) *shoalv1.Service {
	return &shoalv1.Service{Id: id, Version: 7, Running: running, Spec: &shoalv1.ServiceSpec{Name: id, Replicas: replicas, Task: &shoalv1.TaskSpec{Command: []string{"prog"}}}}
}

// TestLive checks that a change is told in a moment, and alone, in a cluster of thousands.
func TestLive(t *testing.T) {
	f, s, b := serve(t)
	for i := range 1000 {
		f.nodes = append(f.nodes, &shoalv1.NodeInfo{Id: fmt.Sprint("n", i), Name: fmt.Sprint("node", i), Status: spec.NodeReady})
	}
	for i := range 3000 {
		id := fmt.Sprint("s", i)
		f.services = append(f.services, service(id, 1, 1))
		f.tasks = append(f.tasks, task("t"+id, id, 1, "n1", spec.TaskRunning))
	}
	const evil = `</script><img src=x onerror=alert(1)>`
	f.services[1].Spec.Task.Command = []string{evil}
	b.signIn(`{"code":"` + s.Code() + `"}`)
	live := b.follow()
	live.until(`"managers":{}`)
	f.do(func() {
		f.services[5].Running = 0
		f.tasks[5].Status = &shoalv1.TaskStatus{State: "failed", ExitCode: 3, Message: "exit status 3 " + evil, AtMs: time.Now().UnixMilli()}
	})
	f.events <- &shoalv1.Event{Type: "task", Action: "failed", Id: "ts5", Attributes: map[string]string{"service": "s5"}}
	m, n := live.until(`Service s5 crashed`)
	if strings.Contains(m, "<") || !strings.Contains(m, `\u003cimg src=x`) {
		t.Errorf("text isn't escaped: %s", m)
	}
	if n > 10_000 {
		t.Errorf("one task failed: %d bytes were sent", n)
	}
	f.do(func() {
		for i, at := range f.lists[1:] {
			if after := at.Sub(f.lists[i]); after < time.Duration(len(f.services)+len(f.tasks))*perObject {
				t.Errorf("one task failed, and all were read again after %s", after)
			}
		}
		f.away = true
	})
}

// TestNoLeader checks that the page says that it is old.
func TestNoLeader(t *testing.T) {
	f, s, b := serve(t)
	f.nodes = []*shoalv1.NodeInfo{{Id: "n1", Name: "node1", Status: spec.NodeReady}}
	b.signIn(`{"code":"` + s.Code() + `"}`)
	live := b.follow()
	live.until(`"managers":{}`)
	f.do(func() {
		f.away = true
		f.checks = []*shoalv1.DoctorResponse_Check{{Name: "managers", Status: "error", Message: "no quorum, so nothing can be changed", Hint: "start them"}}
	})
	live.until(`the managers have no leader`)
	f.do(func() { f.away = false })
	live.until(`"managers":{}`)
}
