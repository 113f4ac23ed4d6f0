package renewal

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
)

// LapsedManagers is Managers for a worker whose certificate has lapsed. No ordinary connection accepts that, so it
// asks all managers at once instead of looking for the leader.
type LapsedManagers struct {
	Peer  *peer.Peer
	Addrs func() []string // returns the managers' control addresses
}

// RenewCertificate implements Managers. Of several errors it returns a manager's verdict, if there is one.
func (l LapsedManagers) RenewCertificate(ctx context.Context, req *shoalv1.RenewCertificateRequest) (*shoalv1.RenewCertificateResponse, error) {
	client, addrs := l.Peer.Renewals(), l.Addrs()
	defer client.CloseIdleConnections()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		resp *shoalv1.RenewCertificateResponse
		err  error
	}
	answers := make(chan answer, len(addrs))
	for _, addr := range addrs {
		go func() { // ends with ctx
			resp, err := rpc.NewControlClient(client, "http://"+addr).RenewCertificate(ctx, req)
			if err != nil {
				err = fmt.Errorf("manager %s: %w", addr, err)
			}
			answers <- answer{resp, err}
		}()
	}
	var worst error
	for range addrs {
		a := <-answers
		if a.err == nil {
			return a.resp, nil
		}
		if worst == nil || refused(a.err) {
			worst = a.err
		}
	}
	return nil, cmp.Or(worst, errors.New("this node knows no manager"))
}

// refused reports whether the managers have said that they won't renew a certificate.
func refused(err error) bool {
	code := connect.CodeOf(err)
	return code == connect.CodePermissionDenied || code == connect.CodeUnauthenticated || code == connect.CodeNotFound
}
