package integration

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/ui"
)

// pageData has what a browser gets from the page of node1.
type pageData struct {
	site
	web       *http.Client
	base, key string

	mu   sync.Mutex
	rows map[string]map[string]json.RawMessage // by kind and ID
}

// openPage signs in, and follows the cluster until the test ends.
func (s site) openPage() *pageData {
	s.Helper()
	server := ui.New(ui.Config{Client: client.New(s.Nodes()[0].Socket)})
	web := httptest.NewServer(server)
	jar, _ := cookiejar.New(nil) // fails for no options
	p := &pageData{site: s, web: &http.Client{Jar: jar}, base: web.URL, rows: map[string]map[string]json.RawMessage{}}
	var session struct{ Key string }
	p.decode(p.call(s.Context(), http.MethodPost, "/api/session", `{"code":"`+server.Code()+`"}`), &session)
	p.key = session.Key
	live := p.call(s.Context(), http.MethodGet, "/api/live", "")
	var wg sync.WaitGroup
	wg.Go(func() { p.follow(live) })
	s.Cleanup(func() {
		server.Close()
		web.Close()
		wg.Wait()
	})
	return p
}

func (p *pageData) call(ctx context.Context, method, path, body string) io.ReadCloser {
	p.Helper()
	req, err := http.NewRequestWithContext(ctx, method, p.base+path, strings.NewReader(body))
	if err != nil {
		p.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Origin", p.base)
	req.Header.Set(ui.KeyHeader, p.key)
	resp, err := p.web.Do(req)
	if err != nil {
		p.Fatal(err)
	}
	return resp.Body
}

func (p *pageData) decode(body io.ReadCloser, into any) {
	p.Helper()
	defer body.Close()
	if err := json.NewDecoder(body).Decode(into); err != nil {
		p.Fatal(err)
	}
}

func (p *pageData) follow(live io.ReadCloser) {
	defer live.Close()
	lines := bufio.NewScanner(live)
	for lines.Buffer(nil, 16<<20); lines.Scan(); {
		var news struct {
			Set  map[string]map[string]json.RawMessage
			Gone map[string][]string
		}
		if json.Unmarshal([]byte(strings.TrimPrefix(lines.Text(), "data: ")), &news) != nil {
			continue // a sign of life
		}
		p.mu.Lock()
		for kind, rows := range news.Set {
			if p.rows[kind] == nil {
				p.rows[kind] = map[string]json.RawMessage{}
			}
			maps.Copy(p.rows[kind], rows)
		}
		for kind, ids := range news.Gone {
			for _, id := range ids {
				delete(p.rows[kind], id)
			}
		}
		p.mu.Unlock()
	}
}

// problems returns the overview's problems, one on each line.
func (p *pageData) problems() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var all struct {
		List []struct{ Title, Text, Hint string }
	}
	if err := json.Unmarshal(p.rows["meta"]["problems"], &all); err != nil {
		return "not loaded"
	}
	out := ""
	for _, x := range all.List {
		out += x.Title + ": " + x.Text + " " + x.Hint + "\n"
	}
	return out
}

// fault returns what a network's row says is wrong.
func (p *pageData) fault(network string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, raw := range p.rows["networks"] {
		var row struct{ Name, Fault string }
		if json.Unmarshal(raw, &row) == nil && row.Name == network {
			return row.Fault
		}
	}
	return "not loaded"
}

// trace returns the result of the page's trace, as the command's first two lines have it.
func (p *pageData) trace(from, to string) (reaches bool, text string) {
	p.Helper()
	var r struct {
		Reaches       bool
		Verdict, Hint string
	}
	p.decode(p.call(p.Context(), http.MethodGet, "/api/trace?"+url.Values{"from": {from}, "to": {to}}.Encode(), ""), &r)
	return r.Reaches, r.Verdict + "\n  " + r.Hint
}
