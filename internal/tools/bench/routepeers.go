package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// routeHost is the name that all proxies serve, and originPort the published port at which the others reach the
// replica.
const (
	routeHost  = "bench.test"
	originPort = 8080
)

// proxy is a proxy that is measured.
type proxy struct {
	name string
	port int
	pid  int
}

// peer describes how another proxy is started. In its arguments and files, DIR, PORT, HOST and ORIGIN are replaced.
type peer struct {
	name, program string
	version       []string
	args          []string
	files         map[string]string
}

// peers do what Shoal's proxy does: TLS with the same key, routing by host, forwarded headers, and kept connections
// to the replica. None writes an access log or makes requests of its own.
var peers = []peer{
	{"Traefik", "traefik", []string{"version"}, []string{
		"--entrypoints.web.address=:PORT", "--providers.file.filename=DIR/routers.yml", "--log.level=ERROR",
		"--global.checknewversion=false", "--global.sendanonymoususage=false",
	}, map[string]string{"routers.yml": `
http:
  routers: {bench: {rule: "Host(` + "`HOST`" + `)", service: bench, tls: {}}}
  services: {bench: {loadBalancer: {servers: [{url: "http://ORIGIN"}]}}}
tls: {certificates: [{certFile: DIR/site.pem, keyFile: DIR/site.pem}]}
`}},
	{"Caddy", "caddy", []string{"version"}, []string{"run", "--config", "DIR/Caddyfile"},
		map[string]string{"Caddyfile": `{
	admin off
	auto_https off
	servers {
		protocols h1 h2
	}
}
https://HOST:PORT {
	tls DIR/site.pem DIR/site.pem
	reverse_proxy ORIGIN {
		transport http {
			keepalive_idle_conns_per_host 200
		}
	}
}
`}},
	{"HAProxy", "haproxy", []string{"-v"}, []string{"-db", "-f", "DIR/haproxy.cfg"},
		map[string]string{"haproxy.cfg": `
global
	maxconn 1000
defaults
	mode http
	timeout connect 5s
	timeout client 1m
	timeout server 1m
frontend web
	bind :PORT ssl crt DIR/site.pem alpn h2,http/1.1
	option forwardfor
	use_backend bench if { req.hdr(host),field(1,:) -i HOST }
backend bench
	http-reuse always
	server one ORIGIN
`}},
}

// startPeer starts another proxy on node1. It ends with the lab.
func (b *bench) startPeer(p peer, dir, node string, port int) (proxy, error) {
	program, err := exec.LookPath(p.program)
	if err != nil {
		return proxy{}, err
	}
	fill := strings.NewReplacer("DIR", dir, "PORT", fmt.Sprint(port), "HOST", routeHost,
		"ORIGIN", fmt.Sprintf("%s:%d", node, originPort))
	for name, text := range p.files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(fill.Replace(text)), 0o600); err != nil {
			return proxy{}, err
		}
	}
	args := []string{"netns", "exec", "shoal-" + b.lab + "-node1", program}
	for _, a := range p.args {
		args = append(args, fill.Replace(a))
	}
	cmd := exec.Command("ip", args...)
	cmd.Env = append(os.Environ(), "XDG_DATA_HOME="+dir, "XDG_CONFIG_HOME="+dir)
	if err := cmd.Start(); err != nil {
		return proxy{}, err
	}
	go func() { _ = cmd.Wait() }()
	out, err := exec.Command(program, p.version...).Output()
	return proxy{p.name + " " + versionNumber.FindString(string(out)), port, cmd.Process.Pid}, err
}
