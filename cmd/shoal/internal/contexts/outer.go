package contexts

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/peer"
)

// The docker command checks a manager's certificate by the address that it connects to. Behind a NAT, the managers
// have to be told that address.

// ParseAddrs returns the values of --addr as HOST:PORT.
func ParseAddrs(addrs []string) (out []string) {
	for _, addr := range addrs {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			addr = net.JoinHostPort(strings.Trim(addr, "[]"), "2377")
		}
		out = append(out, addr)
	}
	return out
}

// outerAddrs returns the IP addresses among Addrs, if the docker command uses the context.
func (c *Context) outerAddrs() (out []string) {
	for _, addr := range c.Addrs {
		if at, err := netip.ParseAddrPort(addr); err == nil && c.Docker && !slices.Contains(out, at.Addr().String()) {
			out = append(out, at.Addr().String())
		}
	}
	return out
}

// followerWait is how long a manager may take to hear of the addresses from the leader.
const followerWait = 3 * time.Second

// ForDocker gives the docker command a context that follows this one. It fails if that couldn't connect through a NAT.
func (c *Context) ForDocker(ctx context.Context, warn io.Writer) error {
	if c.Docker = true; len(c.outerAddrs()) == 0 {
		if _, refused := errors.AsType[*tls.CertificateVerificationError](c.dialFirst(ctx, warn)); refused {
			fmt.Fprintf(warn, "warning: the docker command will refuse %s, which is no manager: %s\n", c.Endpoints()[0], needsManager)
		}
		return c.Save()
	}
	id, err := c.identity()
	if err != nil {
		return err
	}
	csr, _ := peer.Request(id.Key) // the managers refuse an empty one
	req := &shoalv1.RenewLoginRequest{Csr: csr, OuterAddrs: c.outerAddrs()}
	resp, err := c.Client(warn).Control.RenewLogin(ctx, req)
	if err != nil {
		return err
	}
	if saved, err := Load(c.Name); err == nil {
		c.Last = saved.Last // the call has found a manager that answers
	}
	c.take(resp)
	for end := time.Now().Add(followerWait); ; {
		wrong, ok := errors.AsType[x509.HostnameError](c.dialAsDocker(ctx, warn))
		if !ok {
			return c.Save()
		}
		if time.Now().After(end) || !sleep.For(ctx, followerWait/30) {
			return fmt.Errorf("the docker command would refuse the manager at %s, whose certificate lacks that address: "+
				"add the context with a host name for --addr. If that is a worker: %s", wrong.Host, needsManager)
		}
	}
}

const needsManager = "a relay passes on only Shoal's own commands, so add the context with a manager's address for --addr, or with ssh"

// dialFirst is dialAsDocker for a context that needs no further addresses. It waits only a moment.
func (c *Context) dialFirst(ctx context.Context, warn io.Writer) error {
	if len(c.SSH) > 0 || len(c.Endpoints()) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return c.dialAsDocker(ctx, warn)
}

// dialAsDocker checks the certificate of the first endpoint as the docker command does.
func (c *Context) dialAsDocker(ctx context.Context, warn io.Writer) error {
	id, err := c.identity()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, proxyWait)
	defer cancel()
	addr := c.Endpoints()[0]
	conn, err := (&route{warn: warn}).dial(ctx, addr)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS13}
	cfg.ServerName, _, _ = net.SplitHostPort(addr)
	cfg.Certificates = []tls.Certificate{{Certificate: [][]byte{id.Certificate}, PrivateKey: id.Key}}
	for _, root := range id.Roots {
		cfg.RootCAs.AddCert(root)
	}
	return tls.Client(conn, cfg).HandshakeContext(ctx)
}
