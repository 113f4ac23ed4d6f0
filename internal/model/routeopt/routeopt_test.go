package routeopt

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

var spellings = map[string]string{
	"Compress, ALLOW=192.0.2.9/24,allow=2001:db8::1,allow=192.0.2.0/24": "allow=192.0.2.0/24,allow=2001:db8::1/128,compress",
	"rate=5/10S,burst=9":           "rate=5/10s,burst=9",
	"rate=60/1m":                   "rate=60/m",
	"max-body=10MiB":               "max-body=10485760",
	"strip-prefix,add-prefix=/v1/": "strip-prefix=/api,add-prefix=/v1",
	"sticky":                       "sticky=shoal-replica",
	"request-header=x-gone:,request-header=Host:b":    "request-header=X-Gone:,request-header=Host:b",
	`response-header="a: \"x, y\" \\"`:                `response-header="A:\"x, y\" \\"`,
	"auth-header=x-auth-*,forward-auth=http://auth/v": "forward-auth=http://auth/v,auth-header=X-Auth-*",
}

func TestSpelling(t *testing.T) {
	for text, want := range spellings {
		if o, err := Parse(text, "/api"); err != nil || o.String() != want {
			t.Errorf("%s: got %s, %v; want %s", text, o, err, want)
		}
	}
}

func TestRefusals(t *testing.T) {
	for text, want := range map[string]string{
		"alow=192.0.2.1":                  "unknown",
		"allow=":                          "empty",
		"allow=::ffff:192.0.2.1":          "subnet",
		"compress=false":                  "no value",
		"compress,compress":               "repeated",
		"rate=0/s":                        "like 100/s",
		"burst=3":                         "needs the option rate",
		"max-body=9999999999t":            "size",
		"redirect=//evil.test":            "URL",
		"redirect=https://a.test/?q":      "redirect-to",
		"redirect=/a,basic-auth=users":    "no effect",
		"forward-auth=http://auth:9091/":  "without a port",
		"forward-auth=http://u:p@auth/":   "without a port",
		"add-prefix=/a/../b":              "a path",
		"request-header=Content-Length:0": "needs this header",
		"request-header=Host:":            "needs a host",
		"request-header=\"a: b\r\nc: d\"": "one line",
		`response-header="a: b`:           "closing double quote",
		"internal,allow=192.0.2.1":        "no effect",
		"sticky=a;b":                      "cookie",
		strings.Repeat("a", MaxBytes+1):   "at most",
	} {
		if o, err := Parse(text, "/api"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: got %s, %v; want an error with %q", text, o, err, want)
		}
	}
}

func TestFields(t *testing.T) {
	want := []string{"a:80", `b:80,response-header="x: y z",compress`, "c:80"}
	if got := Fields(" " + strings.Join(want, "\r\n\t ") + "\n"); !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}

func FuzzParse(f *testing.F) {
	for text := range spellings {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		o, err := Parse(text, "/api")
		if err != nil || len(o.String()) > MaxBytes {
			return
		}
		if again, err := Parse(o.String(), "/api"); err != nil || !reflect.DeepEqual(again, o) {
			t.Errorf("%q is stored as %q, and that gives %q, %v", text, o, again, err)
		}
		if len(Fields("a:1,"+o.String())) != 1 {
			t.Errorf("%q falls apart in a label", o)
		}
	})
}
