package integration

import (
	"bufio"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/server"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/testkit/porttest"
)

// peerRequests are sent to each server through each proxy. A request has its method and target, further header lines,
// and a body.
var peerRequests = map[string][3]string{
	"plain":             {"GET /file.txt"},
	"head":              {"HEAD /file.txt"},
	"range":             {"GET /file.txt", "Range: bytes=2-5"},
	"not modified":      {"GET /file.txt", "If-Modified-Since: Fri, 01 Jan 2100 00:00:00 GMT"},
	"gzip":              {"GET /file.txt", "Accept-Encoding: gzip"},
	"missing":           {"GET /missing"},
	"directory":         {"GET /dir"},
	"encoded slash":     {"GET /dir%2Ffile.txt"},
	"encoded text":      {"GET /caf%C3%A9%20x?q=%26+a"},
	"dot":               {"GET /./file.txt"},
	"dots":              {"GET /dir/../file.txt"},
	"two slashes":       {"GET //file.txt"},
	"semicolon":         {"GET /echo;a=b?c=d;e=f"},
	"empty query":       {"GET /echo?"},
	"absolute":          {"GET http://peer.test/file.txt"},
	"bad escape":        {"GET /%zz"},
	"other method":      {"PROPFIND /echo", "Depth: 1"},
	"post":              {"POST /echo", "Content-Length: 5", "hello"},
	"empty post":        {"POST /echo", "Content-Length: 0"},
	"get with a body":   {"GET /echo", "Content-Length: 5", "hello"},
	"chunked":           {"POST /echo", "Transfer-Encoding: chunked", "5\r\nhello\r\n0\r\n\r\n"},
	"two lengths":       {"POST /echo", "Content-Length: 5\r\nContent-Length: 6", "hello!"},
	"refused upload":    {"PUT /small", "Content-Length: 9000000\r\nExpect: 100-continue"},
	"repeated header":   {"GET /echo", "X-Probe: a\r\nX-Probe: b"},
	"empty header":      {"GET /echo", "X-Probe:"},
	"bytes in a header": {"GET /echo", "X-Probe: caf\xe9"},
	"hop by hop":        {"GET /echo", "Connection: X-Probe\r\nX-Probe: a"},
	"forged client":     {"GET /echo", "X-Forwarded-For: 203.0.113.9"},
	"long header":       {"GET /echo", "X-Probe: " + strings.Repeat("a", 7000)},
	"cookies":           {"GET /cookies"},
	"no content":        {"GET /status/204"},
	"unusual status":    {"GET /status/599"},
	"stream":            {"GET /stream"},
}

// peerDifferences has the reason of each accepted difference, by proxy and request.
var peerDifferences = map[string]string{
	"nginx: chunked":          "nginx sends a body that has arrived whole with its length; uWSGI reads no chunks",
	"nginx: hop by hop":       "nginx passes on headers that Connection names, against RFC 9110, section 7.6.1",
	"nginx: refused upload":   "nginx answers Expect itself, so the client sends a body that the server refuses",
	"Traefik: dot":            "Traefik cleans paths. Shoal passes them on, and refuses those that could mean another route",
	"Traefik: dots":           "the same",
	"Traefik: two slashes":    "the same",
	"Traefik: semicolon":      "Traefik turns a semicolon in a query into an ampersand",
	"Traefik: refused upload": "Traefik asks for the body when the server refuses without closing the connection",
}

const peerApp = `
def application(env, start):
    path, headers = env['PATH_INFO'], [('Content-Type', 'text/plain')]
    if path.startswith('/status/'):
        start(path[8:] + ' Status', [('Content-Length', '0')])
        return []
    if path == '/small':
        start('413 Too Large', [('Content-Length', '0')])
        return []
    if path == '/stream':
        start('200 OK', headers)
        return [b'one', b'two']
    if path == '/cookies':
        headers += [('Set-Cookie', 'a=1'), ('Set-Cookie', 'b=2; Expires=Fri, 01 Jan 2100 00:00:00 GMT')]
    text = repr([env.get(k) for k in 'REQUEST_METHOD REQUEST_URI HTTP_X_PROBE HTTP_X_FORWARDED_FOR'.split()]).encode()
    text += env['wsgi.input'].read(int(env.get('CONTENT_LENGTH') or 0))
    start('200 OK', headers + [('Content-Length', str(len(text)))])
    return [text]
`

// peerRig runs programs on the loopback address, in one directory.
type peerRig struct {
	*testing.T
	dir string
}

func (r peerRig) write(name, text string) {
	r.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o644); err != nil {
		r.Fatal(err)
	}
}

func (r peerRig) listen() net.Listener {
	r.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		r.Fatal(err)
	}
	return ln
}

// start runs the command that configure returns for a free address, and waits until that address answers.
func (r peerRig) start(configure func(addr string) string) (addr string) {
	r.Helper()
	addr = fmt.Sprint("127.0.0.1:", porttest.Free(r))
	args := strings.Fields(configure(addr))
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.SysProcAttr = r.dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	log, err := os.CreateTemp(r.dir, "output")
	if err != nil {
		r.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	// Pdeathsig is sent when the starting thread ends. Other tests end threads, so this test keeps its own.
	runtime.LockOSThread()
	r.Cleanup(runtime.UnlockOSThread)
	if err := cmd.Start(); err != nil {
		r.Fatalf("%v: run 'make setup'", err)
	}
	r.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	for end := time.Now().Add(slow(time.Minute)); !strings.HasPrefix(answerTo(addr, peerRequests["plain"]), "200"); {
		if time.Sleep(20 * time.Millisecond); time.Now().After(end) {
			output, _ := os.ReadFile(log.Name())
			r.Fatalf("%s answers %s, and has printed:\n%s", args, answerTo(addr, peerRequests["plain"]), output)
		}
	}
	return addr
}

func (r peerRig) nginx(name, server string) string {
	return r.start(func(addr string) string {
		r.write(name+".conf", fmt.Sprintf(`daemon off; master_process off; pid %[1]s.pid; error_log %[1]s.log; events {}
			http { access_log off; client_body_temp_path .; proxy_temp_path .; server { listen %s; %s } }`, name, addr, server))
		return fmt.Sprintf("nginx -p %s -e %s.log -c %[2]s.conf", r.dir, name)
	})
}

// proxies returns the addresses of the proxies in front of a server, by name. Traefik is left out unless it is installed.
func (r peerRig) proxies(name, to string) map[string]string {
	s, ln := server.New(server.Config{Limits: server.DefaultLimits(), Warn: func(m string) { r.Error(m) },
		Answer: func(context.Context, string, string) string { return "" }}), r.listen()
	r.Cleanup(s.Close)
	s.Update(&wire.Update{
		Services: map[string]*wire.Service{"s": {Replicas: []wire.Replica{
			{Task: name, Weight: 1, Addrs: map[uint16]netip.AddrPort{80: netip.MustParseAddrPort(to)}},
		}}},
		Routes:   map[string]*wire.Route{"peer.test": {Host: "peer.test", HTTP: true, Service: "s", Port: 80}},
		Settings: wire.Settings{Node: netip.MustParseAddr("127.0.0.1")},
	})
	s.Listen(ln, false)
	all := map[string]string{"Shoal": ln.Addr().String(), "nginx": r.nginx("to-"+name, `client_max_body_size 0; location / {
		proxy_pass http://`+to+`; proxy_http_version 1.1; proxy_request_buffering off; proxy_set_header Host $http_host;
		proxy_set_header X-Forwarded-For $remote_addr; }`)}
	if traefik, err := exec.LookPath(filepath.Join(bin, "traefik/bin/traefik")); err == nil {
		r.write(name+".yml", "http: {routers: {r: {rule: Host(`peer.test`), service: s}}, "+
			"services: {s: {loadBalancer: {servers: [url: 'http://"+to+"']}}}}")
		all["Traefik"] = r.start(func(addr string) string {
			return traefik + " --global.checknewversion=false --global.sendanonymoususage=false --entrypoints.web.address=" + addr +
				" --providers.file.watch=false --providers.file.filename=" + name + ".yml"
		})
	}
	return all
}

// answerTo sends a request, and describes the first response.
func answerTo(addr string, request [3]string) string {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return err.Error()
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(slow(30 * time.Second)))
	head := slices.DeleteFunc([]string{request[0] + " HTTP/1.1", "Host: peer.test", request[1]}, func(s string) bool { return s == "" })
	if !strings.HasPrefix(request[1], "Accept-Encoding") {
		head = append(head, "Accept-Encoding: identity") // otherwise Traefik asks for gzip, and unpacks it
	}
	_, _ = io.WriteString(c, strings.Join(head, "\r\n")+"\r\n\r\n"+request[2])
	resp, err := http.ReadResponse(bufio.NewReader(c), &http.Request{Method: strings.Fields(request[0])[0]})
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusBadRequest {
		return fmt.Sprint(resp.StatusCode) // each proxy has its own pages
	}
	body, err := io.ReadAll(resp.Body)
	if len(body) > 200 {
		body = fmt.Appendf(nil, "%x", sha256.Sum256(body))
	}
	h := resp.Header
	return fmt.Sprintf("%d %q %v %q", resp.StatusCode, body, err,
		[][]string{h["Content-Type"], h["Content-Encoding"], h["Content-Range"], h["Location"], h["Set-Cookie"], h["Etag"]})
}

// referenceAnswer is answerTo for another proxy, and asks again after that proxy's own error. Traefik fails up to one
// request in ten when the server closes its connection after each answer, as uWSGI does.
func referenceAnswer(addr string, request [3]string) (answer string) {
	for range 20 {
		if answer = answerTo(addr, request); answer != "500" && answer != "502" {
			break
		}
	}
	return answer
}

// TestProxyLikeOthers sends the same requests through Shoal, nginx and Traefik to real servers.
func TestProxyLikeOthers(t *testing.T) {
	t.Parallel()
	r := peerRig{t, t.TempDir()}
	if err := os.Mkdir(filepath.Join(r.dir, "dir"), 0o755); err != nil {
		t.Fatal(err)
	}
	r.write("file.txt", strings.Repeat("some text\n", 500))
	r.write("dir/file.txt", "inner")
	r.write("app.py", peerApp)
	servers := map[string]string{
		"nginx": r.nginx("files", "root .; gzip on; gzip_types text/plain; gzip_proxied any; absolute_redirect off; "+
			"client_max_body_size 1m;"),
		"uWSGI": r.start(func(addr string) string {
			return "uwsgi --plugin python3 --wsgi-file app.py --buffer-size 32768 --http-socket " + addr
		}),
		"Python": r.start(func(addr string) string {
			return "python3 -m http.server --bind " + strings.Replace(addr, ":", " ", 1)
		}),
	}
	for name, to := range servers {
		proxies := r.proxies(name, to)
		for what, request := range peerRequests {
			ours := answerTo(proxies["Shoal"], request)
			for proxy, addr := range proxies {
				ask := referenceAnswer
				if proxy == "Shoal" {
					ask = answerTo // Shoal gets no second try
				}
				if theirs := ask(addr, request); theirs != ours && peerDifferences[proxy+": "+what] == "" {
					t.Errorf("%s, to %s:\nShoal: %s\n%s: %s", what, name, ours, proxy, theirs)
				}
			}
		}
		for i := range 200 {
			if got, want := answerTo(proxies["Shoal"], peerRequests["empty post"]), answerTo(to, peerRequests["empty post"]); got[:3] != want[:3] {
				t.Fatalf("POST number %d to %s: %s, want %s", i, name, got, want)
			}
		}
	}
}
