package contexts

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
)

const (
	renewAfter = 24 * time.Hour
	renewWait  = 3 * time.Second
	renewPause = time.Hour // after a try
	acceptWait = 30 * time.Second
)

// link sends the requests of one command, and keeps their context up to date.
type link struct {
	http  *http.Client
	warn  io.Writer
	route route

	mu      sync.Mutex
	c       Context // its lists are replaced, never changed
	reached string
	tried   time.Time // to renew
}

// Client returns a client of the context's cluster. It writes to warn if it can't save what it has learned.
func (c *Context) Client(warn io.Writer) *client.Client {
	l := &link{c: *c, warn: warn, route: route{warn: warn}}
	l.http = peer.RemoteClient(func(ctx context.Context) (net.Conn, error) {
		l.mu.Lock()
		now := l.c
		l.mu.Unlock()
		conn, addr, err := now.dial(l.route.with(ctx))
		l.mu.Lock()
		defer l.mu.Unlock()
		l.reached = addr
		return conn, err
	})
	return client.Through("context "+c.Name, l)
}

// Do implements connect.HTTPClient.
func (l *link) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set(access.WantManagersHeader, "1")
	resp, err := l.http.Do(r)
	if err != nil || resp.Header.Get(access.ManagersHeader) == "" {
		return resp, err
	}
	managers := strings.Split(resp.Header.Get(access.ManagersHeader), ",")
	l.mu.Lock()
	now, reached := l.c, l.reached
	renews := now.Name != CredentialName && now.due(resp.Header.Get(access.RootsHeader)) && time.Since(l.tried) > renewPause
	if renews {
		l.tried = time.Now()
	}
	l.mu.Unlock()
	if !slices.Equal(now.Managers, managers) || reached != "" && reached != now.Last {
		l.update(func(c *Context) { c.Managers, c.Last = managers, reached })
	}
	if renews {
		l.renew(r.Context(), now)
	}
	return resp, nil
}

// due reports whether the certificate is to be renewed. roots are those of the cluster now.
func (c *Context) due(roots string) bool {
	cert, err := x509.ParseCertificate(c.Certificate)
	if err != nil {
		return false // as with ssh
	}
	var known []string
	for _, der := range c.Roots {
		known = append(known, peer.Digest(der))
	}
	return time.Until(cert.NotAfter) < peer.CertificateLife-renewAfter || strings.Join(known, ",") != roots
}

// renew tries once. The certificate has weeks left, and the next command tries again.
func (l *link) renew(ctx context.Context, c Context) {
	id, err := c.identity()
	if err != nil {
		return
	}
	csr, _ := peer.Request(id.Key) // the managers refuse an empty one
	ctx, cancel := context.WithTimeout(ctx, renewWait)
	defer cancel()
	managers := rpc.NewControlClient(l.http, "http://shoal")
	if resp, err := managers.RenewLogin(ctx, &shoalv1.RenewLoginRequest{Csr: csr, OuterAddrs: c.outerAddrs()}); err == nil {
		l.update(func(c *Context) { c.take(resp) })
	}
}

// update changes the context here and in its file, unless another command has removed or replaced that.
func (l *link) update(change func(*Context)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.c)
	saved, err := Load(l.c.Name)
	if err != nil || !slices.Equal(saved.Key, l.c.Key) || !slices.Equal(saved.SSH, l.c.SSH) {
		return
	}
	change(saved)
	if err := saved.Save(); err != nil {
		fmt.Fprintln(l.warn, "warning:", err)
	}
}

func (c *Context) take(login *shoalv1.Login) {
	if chain := login.GetCertificate().GetChain(); len(chain) > 0 {
		c.User, c.Cluster, c.Managers = login.GetUser().GetName(), login.Cluster, login.Managers
		c.Certificate, c.Roots = chain[0], login.Certificate.Roots
	}
}

// newKey gives the context a key, and returns the request that has the managers sign it.
func (c *Context) newKey() (csr []byte, _ error) {
	key, err := peer.NewKey()
	if err == nil {
		c.Key, err = x509.MarshalPKCS8PrivateKey(key)
	}
	if err != nil {
		return nil, err
	}
	return peer.Request(key)
}

// Accept makes a key, has the cluster take it with an invitation, and saves the context.
func (c *Context) Accept(ctx context.Context, i peer.Invitation, warn io.Writer) (_ *shoalv1.User, err error) {
	ctx = (&route{warn: warn}).with(ctx)
	req := &shoalv1.AcceptInvitationRequest{Secret: i.Secret}
	req.Device, _ = os.Hostname() // it only tells a user's keys apart
	if req.Csr, err = c.newKey(); err != nil {
		return nil, err
	}
	// The invitation works once, so it must not be used up before the context is known to have a place.
	if c.Managers = i.Managers; err == nil {
		err = c.Save()
	}
	if err != nil {
		return nil, err
	}
	var failures []string
	for _, addr := range c.Endpoints() {
		var login *shoalv1.Login
		bounded, cancel := context.WithTimeout(ctx, acceptWait)
		managers := rpc.NewControlClient(peer.Joiner(addr, i.Digest), "http://shoal")
		login, err = managers.AcceptInvitation(bounded, req)
		if cancel(); err == nil {
			c.take(login)
			c.Last = addr
			return login.User, c.Save()
		}
		if code := connect.CodeOf(err); code == connect.CodePermissionDenied || code == connect.CodeResourceExhausted {
			break
		}
		text := cause(err).Error()
		if wrong, ok := errors.AsType[*peer.WrongClusterError](err); ok {
			text = strings.Replace(text, wrong.Error(), fmt.Sprintf("the invitation is of another cluster than %s, "+
				"which is of cluster %s, or of before 'shoal ca rotate' there", wrong.Addr, wrong.Cluster), 1)
		}
		failures = append(failures, addr+": "+text)
		err = fmt.Errorf("no manager has accepted the invitation (%s): if this machine reaches them at another address, "+
			"give it with --addr", strings.Join(failures, "; "))
	}
	_ = Remove(c.Name)
	return nil, err
}
