package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/containerd/containerd/v2/core/remotes/docker"
	remoteerrors "github.com/containerd/containerd/v2/core/remotes/errors"

	"github.com/shoalnet/shoal/internal/runtime"
)

// loginTime is how long a registry may take to check a login.
const loginTime = 20 * time.Second

// CheckLogin implements runtime.LoginChecker.
func (e *Executor) CheckLogin(ctx context.Context, auth string) error {
	a, err := decodeAuth(auth)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, loginTime)
	defer cancel()
	name := cmp.Or(registryHost(a.ServerAddress), "docker.io")
	hosts, err := e.hosts(ctx, name+"/", auth, &transfer{})
	if err != nil {
		return err
	}
	all, err := hosts(name)
	if err != nil || len(all) == 0 {
		return cmp.Or(err, fmt.Errorf("registry %s has no server in its hosts.toml", name))
	}
	if err := ping(ctx, all[len(all)-1]); err != nil { // mirrors come first, and get no login
		return fmt.Errorf("log in to %s: %w", name, err)
	}
	return nil
}

// ping asks a registry whether it has the API, and answers its challenge.
func ping(ctx context.Context, h docker.RegistryHost) error {
	for challenged := false; ; challenged = true {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, h.Scheme+"://"+h.Host+h.Path+"/", nil)
		if err != nil {
			return err
		}
		if err := h.Authorizer.Authorize(ctx, req); err != nil { // it asks the server of tokens
			s, ok := errors.AsType[remoteerrors.ErrUnexpectedStatus](err)
			if ok && s.StatusCode < http.StatusInternalServerError {
				return runtime.ErrLoginRefused
			}
			return err
		}
		resp, err := h.Client.Do(req)
		if err != nil {
			return err
		}
		_ = resp.Body.Close()
		switch code := resp.StatusCode; {
		case code == http.StatusOK:
			return nil
		case code != http.StatusUnauthorized && code != http.StatusForbidden:
			return fmt.Errorf("it answers %s: check that the address is a registry's", resp.Status)
		case challenged || h.Authorizer.AddResponses(ctx, []*http.Response{resp}) != nil:
			return runtime.ErrLoginRefused
		}
	}
}

var _ runtime.LoginChecker = (*Executor)(nil)
