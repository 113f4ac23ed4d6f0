package integration

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/shoalnet/shoal/internal/feature/routes/proxytest"
	"github.com/shoalnet/shoal/internal/feature/routes/server"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/feature/stack"
	"github.com/shoalnet/shoal/internal/testkit/porttest"
	"github.com/shoalnet/shoal/spec"
)

// TestConvertLikeTraefik sends the same requests to a real Traefik, which reads generated labels from a stand-in for a swarm,
// and to the routes that convert makes of them. SHOAL_TRAEFIK_SEEDS=FIRST-LAST chooses the cases.
func TestConvertLikeTraefik(t *testing.T) {
	t.Parallel()
	traefik, err := exec.LookPath(filepath.Join(bin, "traefik/bin/traefik"))
	if err != nil {
		t.Skipf("run 'scripts/setup test' with micromamba: %v", err)
	}
	ports := map[string]uint16{}
	for _, app := range traefikApps {
		srv, ln := proxytest.Origin(app), peerRig{T: t}.listen()
		go func() { _ = srv.Serve(ln) }()
		t.Cleanup(func() { srv.Close() })
		ports[app] = netip.MustParseAddrPort(ln.Addr().String()).Port()
	}
	var first, last uint64
	if _, err := fmt.Sscanf(cmp.Or(os.Getenv("SHOAL_TRAEFIK_SEEDS"), "1-30"), "%d-%d", &first, &last); err != nil {
		t.Fatal(err)
	}
	served, whole := 0, 0
	for seed := first; seed <= last; seed++ {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			r, c := peerRig{t, t.TempDir()}, newTraefikCase(seed, ports)
			theirs := r.traefik(traefik, c)
			printed, complete := r.convert(c)
			n := r.compare(r.serveRoutes(ports), theirs, complete)
			if served += n; complete && n > 0 {
				whole++
			}
			if t.Failed() {
				t.Logf("flags: %q, hidden: %t\nlabels: %q\nfile: %q\n%s", c.flags, c.hidden, c.labels, c.dynamic, printed)
			}
		})
	}
	if t.Logf("the routes served %d requests, and %d cases converted whole", served, whole); last-first >= 19 && whole == 0 {
		t.Error("no case has routes to compare")
	}
}

// ways has the addresses of a proxy, by scheme.
type ways map[string]string

func (r peerRig) writeJSON(name string, v any) {
	text, _ := json.Marshal(v) // it has only plain values
	r.write(name, string(text))
}

// traefik starts one for a case.
func (r peerRig) traefik(program string, c *traefikCase) ways {
	services := []any{}
	for name, labels := range map[string]map[string]string{"one": c.labels["one"], "two": c.labels["two"], "ready": {
		"traefik.enable": "true", "tier": "front", "traefik.http.routers.ready.rule": "Host(`peer.test`)", "traefik.http.routers.ready.entrypoints": "traefik",
		"traefik.http.routers.ready.middlewares": "ready@file", "traefik.http.services.ready.loadbalancer.server.port": "1",
		"traefik.http.routers.ready.service": "ping@internal",
	}} {
		services = append(services, map[string]any{"ID": name, "Spec": map[string]any{"Name": name, "Labels": labels,
			"EndpointSpec": map[string]any{"Mode": "vip"}}, "Endpoint": map[string]any{"VirtualIPs": []any{map[string]any{"NetworkID": "n", "Addr": "127.0.0.1/8"}}}})
	}
	answers := map[string]any{"services": services, "version": map[string]any{"ApiVersion": "1.44"},
		"networks": []any{map[string]any{"Id": "n", "Name": "n"}},
		"tasks": []any{map[string]any{"ID": "t", "Slot": 1, "Status": map[string]any{"State": "running"},
			"NetworksAttachments": []any{map[string]any{"Network": map[string]any{"ID": "n"}, "Addresses": []string{"127.0.0.1/8"}}}}}}
	swarm := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("Api-Version", "1.44")
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answers[path.Base(req.URL.Path)])
	}))
	r.Cleanup(swarm.Close)
	r.writeJSON("dynamic.yml", c.tree())
	at := func() string { return fmt.Sprint("127.0.0.1:", porttest.Free(r)) }
	w := ways{"http": at(), "https": at()}
	r.start(func(addr string) string {
		return strings.Join(append([]string{program, "--global.checknewversion=false --global.sendanonymoususage=false --ping.manualrouting",
			"--entrypoints.traefik.address=" + addr, "--entrypoints.web.address=" + w["http"], "--entrypoints.websecure.address=" + w["https"],
			"--entrypoints.admin.address=" + at(), "--providers.swarm.watch=false --providers.swarm.endpoint=tcp://" + swarm.Listener.Addr().String(),
			"--providers.providersthrottleduration=1ms --providers.file.watch=false --providers.file.filename=dynamic.yml",
		}, c.flags...), " ")
	})
	return w
}

// convert writes routes.yml, and reports whether convert takes it for complete.
func (r peerRig) convert(c *traefikCase) (printed string, complete bool) {
	services, args := map[string]any{}, []string{"route", "convert", "-c", "stack.yml"}
	for app, labels := range c.labels {
		escaped := map[string]string{}
		for key, value := range labels {
			escaped[key] = strings.ReplaceAll(value, "$", "$$")
		}
		services[app] = map[string]any{"image": "app", "deploy": map[string]any{"labels": escaped}}
	}
	if !c.hidden {
		services["proxy"] = map[string]any{"image": "traefik:v3.7", "ports": []string{"80:8000", "443:8443", "127.0.0.1:81:81"},
			"volumes": []string{"./dynamic.yml:/etc/rules/dynamic.yml:ro"}, "command": append([]string{"--entrypoints.web.address=:8000",
				"--entrypoints.websecure.address=:8443", "--entrypoints.admin.address=:81", "--providers.swarm", "--providers.file.directory=/etc/rules"}, c.flags...)}
	} else if !c.withheld {
		args = append(args, "--with", "dynamic.yml")
	}
	r.writeJSON("stack.yml", map[string]any{"services": services})
	var remarks strings.Builder
	cmd := exec.CommandContext(r.Context(), filepath.Join(bin, "shoal"), args...)
	cmd.Dir, cmd.Stderr = r.dir, &remarks
	out, err := cmd.Output()
	if r.write("routes.yml", string(out)); len(out) == 0 {
		r.Fatalf("%v: %s", err, &remarks)
	}
	return string(out) + remarks.String(), err == nil
}

// serveRoutes starts Shoal's proxy with the routes that a deploy of both files would give.
func (r peerRig) serveRoutes(ports map[string]uint16) ways {
	f, err := stack.Load(r.Context(), stack.Options{Files: []string{filepath.Join(r.dir, "stack.yml"), filepath.Join(r.dir, "routes.yml")}})
	if err != nil {
		r.Fatal(err)
	}
	objects, err := f.Objects("s")
	var printed struct{ Secrets map[string]map[string]string }
	text, unread := os.ReadFile(filepath.Join(r.dir, "routes.yml"))
	cert, unsigned := proxytest.Certificate("any.test")
	if err := cmp.Or(err, unread, unsigned, yaml.Unmarshal(text, &printed)); err != nil {
		r.Fatal(err)
	}
	cert.Logins = map[string][]byte{}
	for name, secret := range printed.Secrets {
		cert.Logins["s_"+name] = []byte(secret["x-content"])
	}
	loopback := netip.MustParseAddr("127.0.0.1")
	u := &wire.Update{Services: map[string]*wire.Service{}, Routes: map[string]*wire.Route{}, Certificates: map[string]*wire.Certificate{"*": cert},
		Settings: wire.Settings{Node: loopback}}
	for _, s := range objects.Services {
		var own spec.ServiceSpec
		app := strings.TrimPrefix(s.Spec.Name, "s_")
		s.Own(&own)
		u.Services[app] = &wire.Service{Replicas: []wire.Replica{{Task: app, Weight: 1,
			Addrs: map[uint16]netip.AddrPort{ports[app]: netip.AddrPortFrom(loopback, ports[app])}}}}
		for _, route := range own.Routes {
			u.Routes[route.Name()] = &wire.Route{Host: route.Host, Path: route.Path, HTTP: route.HTTP, Service: app, Port: route.Port, Options: route.Options}
			u.Certificates[route.Host] = cert
		}
	}
	s, w := server.New(server.Config{Limits: server.DefaultLimits(), Warn: func(m string) { r.Error(m) },
		Answer: func(context.Context, string, string) string { return "" }}), ways{}
	r.Cleanup(s.Close)
	s.Update(u)
	for _, scheme := range []string{"http", "https"} {
		ln := r.listen()
		s.Listen(ln, scheme == "https")
		w[scheme] = ln.Addr().String()
	}
	return w
}

// asker returns a function that tells which server gets a request, and with which path; "": none does.
func (r peerRig) asker(w ways) func(url string, login bool) string {
	tr := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", w[map[bool]string{true: "http", false: "https"}[strings.HasSuffix(addr, ":80")]])
	}}
	r.Cleanup(tr.CloseIdleConnections)
	return func(url string, login bool) string {
		req, _ := http.NewRequestWithContext(r.Context(), http.MethodGet, url, nil) // the URL is valid
		if login {
			req.SetBasicAuth("a", "password")
		}
		resp, err := tr.RoundTrip(req)
		if err != nil {
			return ""
		}
		defer resp.Body.Close()
		var seen proxytest.Seen
		if body, _ := io.ReadAll(resp.Body); json.Unmarshal(body, &seen) != nil {
			return ""
		}
		return seen.Name + " " + seen.Target
	}
}

// compare returns how many requests the routes serve.
func (r peerRig) compare(ours, theirs ways, complete bool) (served int) {
	shoal, traefik := r.asker(ours), r.asker(theirs)
	for _, host := range traefikHosts {
		for _, path := range traefikPaths {
			for _, login := range []bool{false, true} {
				plain, secure := "http://"+host+path, "https://"+host+path
				if got := shoal(plain, login); got != "" && got != traefik(plain, login) {
					r.Errorf("%s, login %t: the routes serve %q, and Traefik %q", plain, login, got, traefik(plain, login))
					return served
				}
				got, want := shoal(secure, login), traefik(secure, login)
				// A wildcard of routes has one label, and the guard of /admin also covers /admin/.
				stricter := !complete || strings.Count(host, ".") > 2 || path == "/admin/" && shoal("https://"+host+"/admin", login) == ""
				if got != want && (got != "" && got != traefik(plain, login) || got == "" && !stricter) {
					r.Errorf("%s, login %t: the routes serve %q, and Traefik %q", secure, login, got, want)
					return served
				}
				if got != "" {
					served++
				}
			}
		}
	}
	return served
}
