package spec

import (
	"strings"
	"testing"
)

func TestParseRoute(t *testing.T) {
	for text, want := range map[string]string{
		"shop.example.com:8000":                    "shop.example.com:8000",
		" HTTPS://Shop.Example.COM.:80\r\n":        "shop.example.com:80",
		"HTTP://localhost/:1":                      "http://localhost:1",
		"a.test/API/v1/:65535":                     "a.test/API/v1:65535",
		"a.test/v1/job:run:80":                     "a.test/v1/job:run:80",
		"a.test/caf%C3%A9:80":                      "a.test/café:80",
		"*.Bücher.example:80":                      "*.xn--bcher-kva.example:80",
		"XN--BCHER-KVA.example:80":                 "xn--bcher-kva.example:80",
		"faß.de:80":                                "xn--fa-hia.de:80",
		"*:443,Proxy-Protocol,passthrough":         "*:443,passthrough,proxy-protocol",
		"www.a.test:80,redirect=https://a.test":    "www.a.test,redirect=https://a.test",
		"a.test/api:80,strip-prefix,challenge=DNS": "a.test/api:80,challenge=dns,strip-prefix=/api",
		`a.test:80,response-header="vary: a, b"`:   `a.test:80,response-header="Vary:a, b"`,
		"r3--cache.test:80":                        "r3--cache.test:80",
		"a.test:80, Secret=Own":                    "a.test:80,secret=Own",
		"a.test:80,issuer=Cluster":                 "a.test:80,issuer=cluster",
	} {
		if r, err := ParseRoute(text); err != nil || r.String() != want {
			t.Errorf("%q: got %s, %v; want %s", text, r, err, want)
		}
	}
	for text, want := range map[string]string{
		"":                                    "not a valid name",
		"a.test":                              "port is missing",
		"a.test:":                             "out of range",
		"a.test:0":                            "out of range",
		"a.test:65536":                        "out of range",
		"a.test:443:80":                       "one port",
		"a.test:80/api":                       "at the end",
		"[::1]:80":                            "one port",
		"192.0.2.1:80":                        "is an address",
		"tcp://a.test:80":                     "scheme",
		"**:80":                               "not a valid name",
		"*:80,challenge=dns":                  "leave it out",
		"a.test:80,challenge=tls":             "unknown",
		"a.test:80,allow":                     "an address",
		"a.test:80,":                          "empty",
		"a.test:80,internal":                  "needs http://",
		"a.test/a:80,passthrough":             "can't have a path",
		"http://a.test:80,passthrough":        "has the certificate",
		"a.test:80,strip-prefix":              "a path like",
		"a.*.test:80":                         "not a valid name",
		"a..test:80":                          "not a valid name",
		"a.test..:80":                         "not a valid name",
		"-a.test:80":                          "not a valid name",
		"a!b.test:80":                         "not a valid name",
		"a\r\nb.test:80":                      "not a valid name",
		strings.Repeat("a", 64) + ".test:80":  "not a valid name",
		"a.test/api/*:80":                     "plain prefix",
		"a.test/a%0Ab:80":                     "plain prefix",
		"a.test/a%zz:80":                      "escape",
		"a.test/a/../b:80":                    "segment",
		"a.test//a:80":                        "segment",
		"a.test:80,b.test:80":                 "on its own",
		"a.test:80,issuer=other":              "unknown",
		"a.test:80,issuer=cluster,secret=own": "one of them",
		"http://a.test:80,secret=own":         "no certificate",
	} {
		if r, err := ParseRoute(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %s, %v; want an error with %q", text, r, err, want)
		}
	}
}

func FuzzParseRoute(f *testing.F) {
	for _, seed := range []string{"a.test:80", "http://*.Bücher.example./a%2Fb/:1", "a/b:1:2,secret=x",
		`a/b:1,sticky,request-header="a: \"b,c"`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		r, err := ParseRoute(text)
		if err != nil {
			return
		}
		if again, err := ParseRoute(r.String()); err != nil || again != r || r.Validate() != nil {
			t.Errorf("%q gives %+v, and that gives %+v, %v", text, r, again, err)
		}
	})
}

func TestIssuerFor(t *testing.T) {
	public, own := Issuer{Directory: LetsEncrypt}, Issuer{Directory: "https://ca.corp.internal/acme"}
	for _, host := range []string{"localhost", "web", "a.localhost", "a.internal", "a.local", "a.test", "a.example",
		"a.home.arpa", "shop.example.com", "example.org", "*.a.test", "*.lan"} {
		if public.For(host) != IssuerCluster || own.For(host) != own.Directory {
			t.Errorf("%s goes to %s and %s", host, public.For(host), own.For(host))
		}
	}
	for _, host := range []string{"shop.com", "myexample.com", "test.org", "*.shop.de"} {
		if public.For(host) != LetsEncrypt || (Issuer{}).For(host) != IssuerCluster {
			t.Errorf("%s goes to %s and %s", host, public.For(host), Issuer{}.For(host))
		}
	}
}

func TestIssuerValidate(t *testing.T) {
	for want, i := range map[string]Issuer{
		"https://":       {Directory: "http://ca.test/dir"},
		"write it as":    {Directory: "letsencrypt"},
		"e-mail":         {Email: "Admin <a@b.test>"},
		"give its URL":   {Directory: IssuerCluster, Roots: "x"},
		"no certificate": {Directory: "https://ca.test/dir", Roots: "x"},
	} {
		if err := i.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want an error with %q", i, err, want)
		}
	}
}
