package contexts

import (
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/peer"
)

// headStart is how long a manager may take to answer before the next one is tried, too.
const headStart = 300 * time.Millisecond

// Endpoints returns where the context's managers are, the most likely one first.
func (c *Context) Endpoints() (out []string) {
	all := slices.Concat(c.Addrs, c.Managers)
	if len(c.SSH) > 0 {
		all = c.sshEndpoints()
	} else if slices.Contains(all, c.Last) {
		out = []string{c.Last}
	}
	for _, e := range all {
		if !slices.Contains(out, e) {
			out = append(out, e)
		}
	}
	return out
}

func (c *Context) identity() (id peer.Identity, _ error) {
	key, err := x509.ParsePKCS8PrivateKey(c.Key)
	id.Key, _ = key.(crypto.Signer)
	for _, der := range c.Roots {
		root, bad := x509.ParseCertificate(der)
		id.Roots, err = append(id.Roots, root), errors.Join(err, bad)
	}
	if id.Certificate = c.Certificate; err != nil || id.Key == nil || len(c.Certificate) == 0 {
		return id, fmt.Errorf("context %s has no usable key: remove it, and add it with a new invitation", c.Name)
	}
	return id, nil
}

// attempt is what came of connecting to one manager.
type attempt struct {
	addr string
	conn net.Conn
	led  bool
	err  error
}

// dial connects to a manager, and prefers those that know a leader.
func (c *Context) dial(ctx context.Context) (_ net.Conn, addr string, _ error) {
	if len(c.SSH) > 0 {
		return c.dialSSH(ctx)
	}
	id, err := c.identity()
	if err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	addrs, attempts := c.Endpoints(), make(chan attempt)
	var best attempt
	var failures []string
	for started, ended := 0, 0; ended < len(addrs) && !best.led && ctx.Err() == nil; {
		var next <-chan time.Time
		if started < len(addrs) {
			go try(ctx, id, addrs[started], attempts)
			started, next = started+1, time.After(headStart)
		}
		select {
		case <-ctx.Done():
		case <-next:
		case a := <-attempts:
			if ended++; a.err != nil {
				failures = append(failures, fmt.Sprintf("%s: %v", a.addr, cause(a.err)))
				continue
			}
			if best.conn != nil {
				_ = best.conn.Close()
			}
			best = a
		}
	}
	if best.conn == nil {
		return nil, "", c.unreachable(failures)
	}
	return best.conn, best.addr, nil
}

func try(ctx context.Context, id peer.Identity, addr string, to chan<- attempt) {
	a := attempt{addr: addr}
	a.conn, a.led, a.err = id.Dial(ctx, addr)
	select {
	case to <- a:
	case <-ctx.Done():
		if a.err == nil {
			_ = a.conn.Close()
		}
	}
}

// cause returns an error without the address, which its line has already.
func cause(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return op.Err
	}
	return err
}

// unreachable is the error of a request that was sent to nobody.
func (c *Context) unreachable(failures []string) error {
	slices.Sort(failures)
	return &net.OpError{Op: "dial", Net: "context " + c.Name, Err: fmt.Errorf(
		"no manager answers (%s): check your network, and that a manager runs", strings.Join(failures, "; "))}
}
