package differential

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// version is the newest version of the API that Debian's dockerd has.
const version = "/v1.41"

// Server is a server of Docker's API.
type Server struct{ client http.Client }

// At returns the server at a unix socket.
func At(socket string) *Server {
	return &Server{http.Client{Timeout: 2 * time.Minute, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", socket)
		},
	}}}
}

// request is a call of the API. Its body is bytes, or a value for JSON.
type request struct {
	method, path string
	query        url.Values
	body         any
}

// requestOf reads "METHOD PATH [BODY]", and adds the options of a verb.
func requestOf(text string, options ...string) request {
	method, rest, _ := strings.Cut(text, " ")
	target, body, _ := strings.Cut(rest, " ")
	path, query, _ := strings.Cut(target, "?")
	q := request{method: method, path: path, body: decode([]byte(body))}
	filters := map[string][]string{}
	for _, o := range options {
		if f, is := strings.CutPrefix(o, "filter:"); is {
			key, value, _ := strings.Cut(f, "=")
			filters[key] = append(filters[key], value)
		} else if strings.HasPrefix(o, "{") {
			q.body = merge(q.body, decode([]byte(o)))
		} else {
			query += "&" + o
		}
	}
	if q.query, _ = url.ParseQuery(query); len(filters) > 0 {
		b, _ := json.Marshal(filters)
		q.query.Set("filters", string(b))
	}
	return q
}

// decode returns nil for what isn't JSON.
func decode(b []byte) (v any) {
	d := json.NewDecoder(bytes.NewReader(b))
	if d.UseNumber(); d.Decode(&v) != nil {
		return nil
	}
	return v
}

// merge adds the fields of one object to another.
func merge(to, from any) any {
	a, isObject := to.(map[string]any)
	if b, ok := from.(map[string]any); ok && isObject {
		for key, v := range b {
			a[key] = merge(a[key], v)
		}
		return a
	}
	return from
}

// answer is what a server has answered.
type answer struct {
	status int
	bytes  []byte
	json   any
}

func (a answer) ok() bool { return a.status/100 == 2 }

// at returns the value at a path of fields, or nil.
func at(v any, path ...string) any {
	for _, key := range path {
		object, _ := v.(map[string]any)
		v = object[key]
	}
	return v
}

func text(v any, path ...string) string { s, _ := at(v, path...).(string); return s }
func items(v any, path ...string) []any { l, _ := at(v, path...).([]any); return l }

func (s *Server) send(ctx context.Context, q request) (answer, error) {
	body, isBytes := q.body.([]byte)
	if !isBytes && q.body != nil {
		body, _ = json.Marshal(q.body) // it was decoded from JSON
	}
	target := "http://docker" + version + q.path + "?" + q.query.Encode()
	req, err := http.NewRequestWithContext(ctx, q.method, target, bytes.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := s.client.Do(req)
	if err != nil {
		return answer{}, err
	}
	defer func() { _ = resp.Body.Close() }()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return answer{}, fmt.Errorf("%s %s: %w", q.method, q.path, err)
	}
	return answer{resp.StatusCode, b, decode(b)}, nil
}
