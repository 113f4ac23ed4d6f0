package routecerts

import (
	"context"
	"errors"
	"slices"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/routes/certpem"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// pollWait is how long a node's call waits for a change. A node whose proxy doesn't serve yet is asked sooner.
	pollWait, pollWaitStarting = 15 * time.Second, 500 * time.Millisecond
	// proxyPatience is how long orders wait for the other proxies once one serves.
	proxyPatience = 5 * time.Second
)

// proxyNode is what a node of the proxy said in its last call.
type proxyNode struct {
	since        uint64    // it has the certificates of this index
	servingSince time.Time // zero: its proxy doesn't serve
	called       time.Time
}

// ReadyProxies returns the proxy's nodes that aren't down, by name.
func ReadyProxies(st *state.State) []spec.Node {
	return slices.DeleteFunc(st.ProxyNodes(), func(n spec.Node) bool { return n.Status != spec.NodeReady })
}

// serving reports whether one of nodes can answer a challenge, and whether the others have had time to start.
func (k *Keeper) serving(nodes []spec.Node) (some, settled bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := true
	for _, n := range nodes {
		since := k.nodes[n.ID].servingSince
		some, all = some || !since.IsZero(), all && !since.IsZero()
		settled = settled || !since.IsZero() && time.Since(since) > proxyPatience
	}
	return some, settled || some && all
}

// awaitProxies waits until a challenge would be answered. A failed validation counts against the CA's limits.
func (k *Keeper) awaitProxies(ctx context.Context) {
	for {
		var nodes []spec.Node
		needed := false
		k.cfg.Read(func(st *state.State) { nodes, needed = ReadyProxies(st), st.HasRoutes() })
		if _, settled := k.serving(nodes); settled || !needed || !sleep.For(ctx, pollWaitStarting/2) {
			return
		}
	}
}

func mayHaveKeys(st *state.State, node string) error {
	if st.RunsProxy(node) {
		return nil
	}
	return connect.NewError(connect.CodePermissionDenied,
		errors.New("this node doesn't run the proxy, so it gets no certificates: see 'shoal route config'"))
}

// Changes returns the certificates and keys that a node of the proxy lacks, and waits some seconds if there are none.
func (k *Keeper) Changes(
	ctx context.Context, req *shoalv1.ProxyCertificatesRequest,
) (*shoalv1.ProxyCertificatesResponse, error) {
	wait, node := pollWaitStarting, proxyNode{since: req.Since, called: time.Now()}
	k.mu.Lock()
	if req.Serving {
		if wait, node.servingSince = pollWait, k.nodes[req.Node].servingSince; node.servingSince.IsZero() {
			node.servingSince = time.Now()
		}
	}
	k.nodes[req.Node] = node
	changed := k.changed
	k.mu.Unlock()
	if resp, err := k.changes(req); err != nil || resp.All || len(resp.Hosts) > 0 {
		return resp, err
	}
	select {
	case <-ctx.Done():
		k.forget(req.Node, node)
	case <-changed:
	case <-time.After(wait):
	}
	return k.changes(req)
}

// forget drops what a node said in a call that it has ended, unless it has called again. It may have stopped its proxy.
func (k *Keeper) forget(id string, said proxyNode) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.nodes[id] == said {
		delete(k.nodes, id)
	}
}

func (k *Keeper) changes(req *shoalv1.ProxyCertificatesRequest) (resp *shoalv1.ProxyCertificatesResponse, err error) {
	k.cfg.Read(func(st *state.State) {
		if err = mayHaveKeys(st, req.Node); err != nil {
			return
		}
		hosts, all := st.HostsSince(req.Since)
		resp = &shoalv1.ProxyCertificatesResponse{Index: st.Index(), All: all}
		served := newServed(st)
		for _, name := range hosts {
			c := served.of(st.Host(name))
			host := &shoalv1.ProxyCertificatesResponse_Host{Name: name, Chain: c.Chain, Key: c.Key, Logins: map[string][]byte{}}
			for _, secret := range st.Logins().Of(name) {
				host.Logins[secret], _ = st.SecretData(secret)
			}
			resp.Hosts = append(resp.Hosts, host)
		}
	})
	return resp, err
}

// served finds the certificates that hosts are served with, and reads each secret once.
type served struct {
	st      *state.State
	secrets map[string]spec.Certificate
}

func newServed(st *state.State) served { return served{st, map[string]spec.Certificate{}} }

// of returns a host's chain and key, which are empty if it has or needs none.
func (s served) of(h state.Host) spec.Certificate {
	// A wildcard that has lost its route still serves until the host has its own certificate.
	if w, ok := wildcardFor(s.st, h); ok && w.Issued != nil && w.Issued.Issuer != spec.IssuerCluster &&
		(h.Issued == nil || w.Issued.Expires > h.Issued.Expires) {
		h.Issued = w.Issued
	}
	switch {
	case h.Managed() && h.Issued != nil:
		return spec.Certificate{Chain: h.Issued.Chain, Key: h.Issued.Key}
	case h.Secret == "":
		return spec.Certificate{}
	}
	if _, ok := s.secrets[h.Secret]; !ok {
		data, _ := s.st.SecretData(h.Secret)
		s.secrets[h.Secret] = certpem.Split(data)
	}
	return s.secrets[h.Secret]
}

// Challenges returns the answers to the open challenges of HTTP-01 and TLS-ALPN-01, for a node of the proxy.
func (k *Keeper) Challenges(node string) (_ *shoalv1.ProxyChallengesResponse, err error) {
	if k.cfg.Read(func(st *state.State) { err = mayHaveKeys(st, node) }); err != nil {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	resp := &shoalv1.ProxyChallengesResponse{}
	for host, c := range k.open {
		resp.Challenges = append(resp.Challenges, &shoalv1.ProxyChallengesResponse_Challenge{
			Host: host, Token: c.Token, KeyAuthorization: c.KeyAuthorization,
		})
	}
	return resp, nil
}

// behind returns a function that names those of nodes that lack the last change of a host.
func (k *Keeper) behind(st *state.State, nodes []spec.Node) func(host string) []string {
	var all []string
	some := map[string][]string{}
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, n := range nodes {
		since := k.nodes[n.ID].since
		if since == 0 {
			all = append(all, n.Name)
			continue
		}
		hosts, _ := st.HostsSince(since)
		for _, host := range hosts {
			some[host] = append(some[host], n.Name)
		}
	}
	return func(host string) []string { return slices.Concat(all, some[host]) }
}
