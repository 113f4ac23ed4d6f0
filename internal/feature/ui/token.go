package ui

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Scope is what somebody who signed in can do.
type Scope string

// Scopes.
const (
	Full     Scope = "full"
	ReadOnly Scope = "read-only"
)

var scopes = []Scope{Full, ReadOnly}

// tokenPrefix tells the page's tokens from join tokens.
const tokenPrefix = "SHOAL-UI-"

// CheckManager returns an error that says what to do if the client's node is no manager.
func CheckManager(ctx context.Context, c *client.Client) error {
	info, err := c.Local.Info(ctx, &shoalv1.InfoRequest{})
	switch {
	case err != nil:
		return err
	case info.Cluster == "":
		return errors.New("this node is in no cluster: run 'shoal init' to create one, or 'shoal join' to join one")
	case info.GetNode().GetRole() != spec.RoleManager:
		return fmt.Errorf("node %s is a worker, and only managers know the whole cluster: open the web UI on a manager", info.GetNode().GetName())
	}
	return nil
}

// Token returns the token with which people sign in to the page. It derives from the secret of the
// managers' join token, so every manager knows it, and 'shoal token rotate manager' replaces it.
// The secret can't be computed from it.
func Token(ctx context.Context, c *client.Client, scope Scope) (string, error) {
	resp, err := c.Control.ShowToken(ctx, &shoalv1.ShowTokenRequest{Role: spec.RoleManager})
	if err != nil {
		return "", err
	}
	t, err := peer.ParseToken(resp.Token)
	if err != nil {
		return "", fmt.Errorf("the managers' join token: %w", err)
	}
	return derive(t.Secret, scope), nil
}

func derive(secret string, scope Scope) string {
	m := hmac.New(sha256.New, []byte(secret))
	m.Write([]byte("shoal ui " + scope))
	sum := base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(m.Sum(nil)[:20])
	return tokenPrefix + map[Scope]string{Full: "FULL-", ReadOnly: "READ-"}[scope] + strings.ToLower(sum)
}
