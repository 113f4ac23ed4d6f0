package traefik

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// convert reads lines of labels. R, M and S stand for routers, middlewares and services, and a line like "web:" begins
// a service, which has port 80.
func convert(text string) (routes string, r Result) {
	in := Input{Shared: map[string]string{}}
	long := strings.NewReplacer("R.", "traefik.http.routers.", "M.", "traefik.http.middlewares.", "S.", "traefik.http.services.")
	for line := range strings.SplitSeq("web:\n"+text, "\n") {
		key, value, isLabel := strings.Cut(strings.TrimSpace(line), "=")
		if isLabel {
			in.Services[len(in.Services)-1].Labels[long.Replace(key)] = strings.ReplaceAll(value, "'", "`")
		} else if key != "" {
			in.Services = append(in.Services, Service{strings.TrimSuffix(key, ":"), map[string]string{}, []uint16{80}})
		}
	}
	r = Convert(in)
	var all []string
	for _, name := range slices.Sorted(maps.Keys(r.Routes)) {
		for _, route := range r.Routes[name] {
			all = append(all, strings.TrimPrefix(name+" "+route.String(), "web "))
		}
	}
	return strings.Join(all, " | "), r
}

const site = "R.a.rule=Host('a.test')\nR.a.tls=true\n"

var cases = []struct{ labels, routes, problem string }{
	{"R.a.rule=Host('A.test','b.test') && PathPrefix('/api')\nR.a.entryPoints=websecure\nS.a.loadBalancer.server.port=9",
		"a.test/api:9,match=partial | b.test/api:9,match=partial", ""},
	{site + "R.b.rule=Host('a.test')\nR.b.entrypoints=web\nR.b.middlewares=unknown@file", "a.test:80", ""},
	{"R.a.rule=HostRegexp('{host:.+}')\nR.a.entrypoints=web\nR.a.middlewares=m\nM.m.redirectscheme.scheme=https", "", ""},
	{"traefik.enable=false\n" + site, "", ""},
	{site + "R.a.service=api@internal", "", ""},
	{site + "R.a.middlewares=c@swarm\nM.c.chain.middlewares=l,u\nM.l.ipallowlist.sourcerange=10.0.0.0/8, ::1\nM.u.basicauth.users=a:b",
		"a.test:80,allow=10.0.0.0/8,allow=::1/128,basic-auth=u-users", ""},
	{site + "R.a.middlewares=f\nM.f.forwardauth.address=http://sso:9091/v?rd=x\nM.f.forwardauth.authResponseHeaders=Remote-User\nsso:",
		"sso http://sso:9091,internal | a.test:80,forward-auth=http://sso/v?rd=x,auth-header=Remote-User", ""},
	{"R.a.rule=PathPrefix('/g/')\nR.a.middlewares=m\nM.m.replacepathregex.regex=^/g/(.*)$\nM.m.replacepathregex.replacement=/v1/$1",
		"http://*/g:80,match=below,strip-prefix=/g,add-prefix=/v1", ""},
	{"R.a.rule=Host('a.test')||Host('www.a.test')\nR.a.tls=true\nR.a.middlewares=m\n" +
		`M.m.redirectregex.regex=^https?:\/\/www\.(.+)` + "\nM.m.redirectregex.replacement=https://${1}\nM.m.redirectregex.permanent=true",
		"a.test:80 | www.a.test,redirect=https://a.test,redirect-status=301", ""},
	{site + "R.a.middlewares=m\nM.m.redirectregex.regex=https://([^/]+)/(card|cal)dav$\nM.m.redirectregex.replacement=https://$1/dav",
		"a.test/carddav,match=exact,redirect-to=https://a.test/dav,redirect-status=302 | " +
			"a.test/caldav,match=exact,redirect-to=https://a.test/dav,redirect-status=302 | a.test:80", ""},
	{site + "R.a.middlewares=h,r\nM.h.headers.stsSeconds=9\nM.h.headers.customRequestHeaders.X-A=\nM.r.ratelimit.average=5",
		"a.test:80,rate=5/s,burst=1,request-header=X-A:,response-header=Strict-Transport-Security:max-age=9", ""},
	{"traefik.tcp.routers.a.rule=HostSNI('a.test')\ntraefik.tcp.routers.a.tls.passthrough=true", "a.test:80,passthrough", ""},
	{site + "R.a.middlewares=e\nM.e.errors.status=500", "a.test:80", "no such option"},
	{site + "R.a.middlewares=a,b\nM.a.ipallowlist.sourcerange=10.0.0.0/8,::1\nM.b.ipallowlist.sourcerange=10.1.0.0/16,::/0,192.0.2.1",
		"a.test:80,allow=10.1.0.0/16,allow=::1/128", ""},
	{site + "R.a.tls.options=new\ntraefik.tls.options.new.minVersion=VersionTLS13", "a.test:80,min-tls=1.3", ""},

	// No route lacks a protection.
	{site + "R.a.middlewares=auth@file", "", "auth@file may be a protection"},
	{site + "R.a.middlewares=m\nM.m.plugin.waf.on=true", "", "no such option"},
	{site + "R.a.middlewares=m\nM.m.chain.middlewares=m", "", "may be a protection"},
	{site + "R.a.middlewares=m\nM.m.ipwhitelist.sourcerange=10.0.0.0/8\nM.m.ipwhitelist.ipstrategy.depth=2", "", "depth"},
	{site + "R.a.middlewares=m\nM.m.ipallowlist.sourcerange=", "", "no address"},
	{site + "R.a.middlewares=m\nM.m.headers.allowedHosts=b.test", "", "allowedhosts"},
	{site + "R.a.middlewares=m\nM.m.redirectregex.regex=.*admin.*\nM.m.redirectregex.replacement=/", "", "regex"},
	{site + "R.a.tls.options=mtls@file", "", "may ask clients for a certificate"},
	{site + "R.a.entrypoints=vpn", "", "entrypoint vpn"},
	{"R.a.rule=Host('a.test') && !PathPrefix('/internal')", "", "only a host and a path"},
	{site + "R.b.rule=Host('a.test') && PathPrefix('/admin')\nR.b.tls=true\nR.b.middlewares=auth@file", "", "without their protection"},
	{site + "R.b.rule=Host('a.test') && Method('POST')\nR.b.tls=true\nR.b.middlewares=u\nM.u.basicauth.users=a:b", "", "without their protection"},
	{site + "R.b.rule=${RULE}\nR.b.tls=true\nR.b.middlewares=u\nM.u.basicauth.users=a:b", "", "without their protection"},
	{site + "R.b.rule=PathPrefix('/administration')\nR.b.tls=true\nR.b.middlewares=u\nM.u.basicauth.users=a:b",
		"*/administration:80,match=partial,basic-auth=u-users", "by their priority"},
	{site + "R.a.priority=99\nR.a.middlewares=u\nM.u.basicauth.users=a:b\nR.b.rule=Host('a.test') && Path('/open')\nR.b.tls=true",
		"a.test:80,basic-auth=u-users", "by their priority"},
}

func TestConvert(t *testing.T) {
	for _, c := range cases {
		routes, r := convert(c.labels)
		if problems := fmt.Sprint(r.Problems); routes != c.routes || !strings.Contains(problems, c.problem) ||
			c.problem == "" && r.Problems != nil {
			t.Errorf("%s\ngot  %s\nwant %s\nproblems: %s, want %q", c.labels, routes, c.routes, problems, c.problem)
		}
	}
}

func TestUnsetVariablesStay(t *testing.T) {
	vars := &Variables{Values: map[string]string{"PORT": "81"}}
	in, err := ReadStack([]byte(`
services:
  web:
    deploy:
      labels:
        - traefik.http.routers.${NAME}.rule=Host("www.${DOMAIN:?}")
        - traefik.http.routers.${NAME}.middlewares=u
        - traefik.http.middlewares.u.basicauth.users=a:$$apr1$$x,b:$HASH
        - traefik.http.services.a.loadbalancer.server.port=${PORT:-80}
`), vars)
	text, unwritten := Convert(in).StackFile(vars)
	for _, want := range []string{"route: http://www.${DOMAIN}:81", "a:$$apr1$$x", "b:${HASH}"} {
		if err != nil || unwritten != nil || !strings.Contains(string(text), want) {
			t.Errorf("%v, %v: no %q in\n%s", err, unwritten, want, text)
		}
	}
}

func FuzzConvert(f *testing.F) {
	for _, c := range cases {
		f.Add(c.labels)
	}
	f.Fuzz(func(t *testing.T, labels string) {
		_, r := convert(labels)
		for _, routes := range r.Routes {
			for _, route := range routes {
				if err := route.Validate(); err != nil {
					t.Error(err)
				}
			}
		}
	})
}
