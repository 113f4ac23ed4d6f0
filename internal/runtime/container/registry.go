package container

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/containerd/v2/core/remotes/docker"
	"github.com/containerd/containerd/v2/core/remotes/docker/config"
	"github.com/distribution/reference"

	"github.com/shoalnet/shoal/internal/runtime/registryauth"
)

// RegistryConfig says how images are fetched.
type RegistryConfig struct {
	HostsDir string   // of containerd's hosts.toml files, a directory for each registry; empty: none
	Insecure []string // HOST[:PORT] or a prefix of addresses: by HTTP, or HTTPS whose certificate nobody checks
	Mirrors  []string // URLs asked before Docker Hub, for its images; one that fails is left out for the rest of the pull
	// Stall is how long a registry may send nothing before it is given up: when it
	// is asked something, and in the middle of a layer, whatever comes of others.
	// 0: a minute.
	Stall time.Duration
	// Tries of one pull, where another may help. 0: 3.
	Tries int

	lookup func(ctx context.Context, network, host string) ([]netip.Addr, error) // nil: the machine's resolver
}

func (c *RegistryConfig) defaults() {
	if c.Stall == 0 {
		c.Stall = time.Minute
	}
	if c.Tries == 0 {
		c.Tries = 3
	}
}

// Validate reports the first thing that is wrong with what a user may set.
func (c RegistryConfig) Validate() error {
	for _, i := range c.Insecure {
		if i == "" || strings.Contains(i, "://") {
			return fmt.Errorf("--insecure-registry %q: want HOST[:PORT], or a prefix like 10.0.0.0/8", i)
		}
	}
	for _, m := range c.Mirrors {
		if u, err := url.Parse(m); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			return fmt.Errorf("--registry-mirror %q: want a URL like https://mirror.example.com", m)
		}
	}
	if c.Stall < 0 {
		return fmt.Errorf("--pull-timeout %s is negative", c.Stall)
	}
	return nil
}

// lookupTime bounds the search for a registry's addresses.
const lookupTime = 3 * time.Second

// insecure tells whether a registry is one of cfg.Insecure, or of this machine. Like
// Docker's, a prefix of addresses is for registries that are named by an address in it
// and for those whose name has one; Docker Hub is none of them.
func (c RegistryConfig) insecure(ctx context.Context, host string) bool {
	if docker.IsLocalhost(host) {
		return true
	}
	name, _, err := net.SplitHostPort(host)
	if err != nil {
		name = strings.Trim(host, "[]")
	}
	if slices.Contains(c.Insecure, host) || slices.Contains(c.Insecure, name) {
		return true
	}
	var prefixes []netip.Prefix
	for _, i := range c.Insecure {
		if p, err := netip.ParsePrefix(i); err == nil {
			prefixes = append(prefixes, p.Masked())
		}
	}
	if len(prefixes) == 0 || registryHost(host) == "docker.io" {
		return false
	}
	lookup := c.lookup
	if lookup == nil {
		lookup = net.DefaultResolver.LookupNetIP
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	addrs, _ := lookup(ctx, "ip", name) // of an address: itself
	return slices.ContainsFunc(addrs, func(a netip.Addr) bool {
		return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool { return p.Contains(a.Unmap().WithZone("")) })
	})
}

func decodeAuth(s string) (a registryauth.Auth, err error) {
	if s == "" {
		return a, nil
	}
	b, err := base64.URLEncoding.DecodeString(s)
	if err == nil {
		err = json.Unmarshal(b, &a)
	}
	if err != nil {
		return registryauth.Auth{}, errors.New("the registry's user and password can't be read: log in again with 'shoal login'")
	}
	return a, nil
}

// resolver asks registries for an image, by its whole name; got counts what they send.
func (e *Executor) resolver(ctx context.Context, name, auth string, got *transfer) (remotes.Resolver, error) {
	return e.resolverWith(ctx, name, auth, got, nil)
}

// resolverWith is resolver with a tracker of what is sent to registries.
func (e *Executor) resolverWith(ctx context.Context, name, auth string, got *transfer, sent docker.StatusTracker) (remotes.Resolver, error) {
	hosts, err := e.hosts(ctx, name, auth, got)
	if err != nil {
		return nil, err
	}
	return docker.NewResolver(docker.ResolverOptions{Hosts: hosts, Tracker: sent}), nil
}

// hosts returns the servers to ask for an image, with the node's settings for each.
func (e *Executor) hosts(ctx context.Context, name, auth string, got *transfer) (docker.RegistryHosts, error) {
	a, err := decodeAuth(auth)
	if err != nil {
		return nil, err
	}
	if a.ServerAddress == "" { // the image's registry alone gets the login: no mirror, and nobody it redirects to
		a.ServerAddress, _, _ = strings.Cut(name, "/")
	}
	creds := func(host string) (string, string, error) {
		if registryHost(a.ServerAddress) != registryHost(host) {
			return "", "", nil
		}
		if a.IdentityToken != "" {
			return "", a.IdentityToken, nil
		}
		return a.Username, a.Password, nil
	}
	stall := e.cfg.Pull.Stall
	configure := func(insecure bool) docker.RegistryHosts {
		opts := config.HostOptions{Credentials: creds, UpdateClient: func(c *http.Client) error {
			t, ok := c.Transport.(*http.Transport)
			if !ok {
				return nil // it has been here before
			}
			t.ResponseHeaderTimeout, t.TLSHandshakeTimeout = stall, min(stall, 30*time.Second)
			dial := t.DialContext
			t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
				return got.dial(ctx, stall, func(ctx context.Context) (net.Conn, error) { return dial(ctx, network, addr) })
			}
			c.Transport = watched{t, stall, got}
			if insecure {
				t.TLSClientConfig.InsecureSkipVerify = true
				c.Transport = docker.NewHTTPFallback(c.Transport)
			}
			return nil
		}}
		if d := e.cfg.Pull.HostsDir; d != "" {
			opts.HostDir = config.HostDirFromRoot(d)
		}
		return config.ConfigureHosts(ctx, opts)
	}
	checked, unchecked := configure(false), configure(true)
	of := func(host string) docker.RegistryHosts {
		if e.cfg.Pull.insecure(ctx, host) {
			return unchecked
		}
		return checked
	}
	all := func(host string) ([]docker.RegistryHost, error) {
		out, err := of(host)(host)
		if err != nil || host != "docker.io" {
			return out, err
		}
		var front []docker.RegistryHost
		for _, m := range e.cfg.Pull.Mirrors {
			u, err := url.Parse(m)
			if err != nil {
				return nil, err
			}
			own, err := of(u.Host)(u.Host) // with its own certificates
			if err != nil {
				return nil, err
			}
			if len(own) == 0 {
				continue
			}
			h := own[len(own)-1]
			h.Host, h.Scheme = u.Host, u.Scheme
			h.Path = strings.TrimSuffix(filepath.Join("/", u.Path), "/") + "/v2"
			h.Capabilities = docker.HostCapabilityPull | docker.HostCapabilityResolve
			front = append(front, h)
		}
		return append(front, out...), nil
	}
	hosts := func(host string) ([]docker.RegistryHost, error) {
		out, err := all(host)
		for i := range out {
			if out[i].Client != nil {
				c := *out[i].Client
				c.Transport = &choice{RoundTripper: c.Transport, got: got, host: out[i].Host, last: i == len(out)-1, patience: min(stall, mirrorWait)}
				out[i].Client = &c
			}
		}
		return out, err
	}
	return hosts, nil
}

// registryHost makes the names of one registry equal.
func registryHost(s string) string {
	if _, rest, ok := strings.Cut(s, "://"); ok {
		s = rest
	}
	s, _, _ = strings.Cut(s, "/")
	switch s {
	case "index.docker.io", "registry-1.docker.io", "docker.io":
		return "docker.io"
	}
	return s
}

// Normalize is an image's whole name: nginx is docker.io/library/nginx:latest. A
// tag beside a digest is kept apart: with both, the digest counts.
func Normalize(image string) (string, error) {
	r, err := reference.ParseDockerRef(image)
	if err != nil {
		return "", fmt.Errorf("invalid image reference %q: %w", image, err)
	}
	return r.String(), nil
}

// Familiar is the name that people know: docker.io/library/nginx:latest is
// nginx:latest.
func Familiar(image string) string {
	r, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	return reference.FamiliarString(r)
}

// shown is an image's name for a note: with its tag, or else its digest, which
// nobody reads beside a tag.
func shown(image string) string {
	r, err := reference.ParseNormalizedNamed(image)
	if err != nil {
		return image
	}
	if t, ok := r.(reference.Tagged); ok {
		if named, err := reference.WithTag(reference.TrimNamed(r), t.Tag()); err == nil {
			r = named
		}
	}
	return reference.FamiliarString(reference.TagNameOnly(r))
}
