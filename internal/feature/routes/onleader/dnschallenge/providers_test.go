package dnschallenge

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
)

// recorder answers as Cloudflare's API does, and notes the requests.
type recorder struct {
	calls  []string
	refuse map[string]int // the next call that ends with a method and a name gets that code
}

func (r *recorder) Do(req *http.Request) (*http.Response, error) {
	var body []byte
	if req.Body != nil {
		body, _ = io.ReadAll(req.Body)
	}
	r.calls = append(r.calls, strings.Join([]string{req.Header.Get("Authorization"), req.Method, req.URL.Path, string(body)}, " "))
	result := `{"id": "r1", "type": "TXT", "name": "_acme-challenge.shop.org", "content": "\"value\""}`
	if req.Method == http.MethodGet {
		if strings.HasSuffix(req.URL.Path, "/zones") {
			result = `{"id": "z1", "name": "shop.org"}`
		}
		result = "[" + result + "]"
	}
	w, call := httptest.NewRecorder(), req.Method+" "+path.Base(req.URL.Path)
	if code := r.refuse[call]; code != 0 {
		delete(r.refuse, call)
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprintf(w, `{"errors": [{"code": %d, "message": "no"}]}`, code)
		return w.Result(), nil
	}
	_, _ = w.WriteString(`{"success": true, "result": ` + result + "}")
	return w.Result(), nil
}

// TestCloudflare meets a record that exists, and a lookup that fails.
func TestCloudflare(t *testing.T) {
	p, err := newCloudflare([]byte("\ufefftoken\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	api, r := &recorder{refuse: map[string]int{"POST dns_records": 81058, "GET dns_records": 971}}, record{"shop.org.", "_acme-challenge.shop.org.", "value"}
	p.(cloudflareAPI).HTTPClient = api
	if err := p.add(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if err := p.remove(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	calls := strings.Join(api.calls, "\n")
	for _, want := range []string{"Bearer token POST /client/v4/zones/z1/dns_records", `"_acme-challenge"`, "DELETE /client/v4/zones/z1/dns_records/r1"} {
		if !strings.Contains(calls, want) {
			t.Errorf("no %s in\n%s", want, calls)
		}
	}
}
