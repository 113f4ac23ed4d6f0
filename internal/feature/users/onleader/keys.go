package onleader

import (
	"cmp"
	"context"
	"crypto"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file has the keys of users: their certificates, credentials, and their addresses behind a NAT.

const (
	maxCredentialLife = 5 * 365 * 24 * time.Hour
	maxOuterOfKey     = 8    // addresses
	maxOuter          = 1000 // of all keys together; each one makes the managers' certificate longer
)

// logins stores and signs the keys of users.
type logins struct {
	propose     func(context.Context, state.Command) (state.Result, error)
	trust       func() (*state.Trust, state.Cluster, error)
	whereabouts func() (managers, roots []string)
}

func (s *Users) logins() logins { return logins{s.h.Propose, s.h.Trust, s.whereabouts} }

// certify proposes a change of a user's key, and signs the key.
func (l logins) certify(ctx context.Context, c *state.ChangeUser, pub crypto.PublicKey) (*shoalv1.Login, error) {
	res, err := l.propose(ctx, state.Command{ChangeUser: c})
	if err != nil {
		return nil, err
	}
	out, err := l.sign(*res.User, pub)
	return out, err
}

// sign returns what the machine with a user's key keeps.
func (l logins) sign(u spec.User, pub crypto.PublicKey) (*shoalv1.Login, error) {
	t, cluster, err := l.trust()
	if err != nil {
		return nil, err
	}
	root, err := leader.Signer(t)
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	der, err := root.SignUser(pub, u.Name, cluster.ID)
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, err)
	}
	out := &shoalv1.Login{
		User: api.User(u), Cluster: cluster.ID, Certificate: &shoalv1.Certificate{Chain: [][]byte{der}, Roots: leader.Roots(t)},
	}
	out.Managers, _ = l.whereabouts()
	return out, nil
}

// change proposes a change of a user. If a credential is asked for, it adds its key and signs that.
func (l logins) change(
	ctx context.Context, c *state.ChangeUser, invitation string, credential *shoalv1.CredentialRequest,
) (res state.Result, _ *shoalv1.Login, err error) {
	if credential == nil {
		res, err = l.propose(ctx, leader.Noting(invitation, state.Command{ChangeUser: c}))
		return res, nil, err
	}
	pub, err := peer.CheckRequest(credential.Csr)
	if credential.ExpiresMs < 0 || credential.ExpiresMs > maxCredentialLife.Milliseconds() {
		err = errors.New("a credential can last up to five years: use a time like 720h")
	}
	if err != nil {
		return res, nil, leader.Invalid(err)
	}
	now := time.Now().UnixMilli()
	c.Credential = &spec.UserKey{
		ID: peer.KeyID(pub), Device: "credential", Credential: true,
		Created: now, End: now + cmp.Or(credential.ExpiresMs, peer.CertificateLife.Milliseconds()),
	}
	if res, err = l.propose(ctx, leader.Noting(invitation, state.Command{ChangeUser: c})); err != nil {
		return res, nil, err
	}
	login, err := l.sign(*res.User, pub)
	return res, login, err
}

// outerOf returns addresses as spec.UserKey.Outer has them.
func outerOf(addrs []string) (string, error) {
	if len(addrs) > maxOuterOfKey {
		return "", leader.Invalid(fmt.Errorf("a context can have %d outer IP addresses: use host names", maxOuterOfKey))
	}
	var out []string
	for _, text := range addrs {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return "", leader.Invalid(fmt.Errorf("outer address %.60q is no IP address", text))
		}
		out = append(out, a.WithZone("").Unmap().String())
	}
	return strings.Join(out, ","), nil
}

// OuterAddrs returns the addresses at which the docker commands of users reach the managers through a NAT.
func OuterAddrs(users []spec.User) (out []netip.Addr) {
	for _, u := range users {
		for _, k := range u.Keys {
			for text := range strings.SplitSeq(k.Outer, ",") {
				if a, err := netip.ParseAddr(text); err == nil && len(out) < maxOuter && !slices.Contains(out, a) {
					out = append(out, a)
				}
			}
		}
	}
	return out
}
