package cli

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"os"
	"runtime"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/contexts"
	"github.com/shoalnet/shoal/internal/api/client"
)

// GlobalFlags declares the flags that say which agent a command talks to.
func (c *Env) GlobalFlags(root *cobra.Command) {
	f := root.PersistentFlags()
	f.StringVar(&c.Socket, "socket", cmp.Or(os.Getenv("SHOAL_SOCKET"), DefaultSocket),
		"unix socket of the agent (or set $SHOAL_SOCKET)")
	f.StringVar(&c.context, "context", "", "context, or file with a credential, to use instead of the current one (or set $SHOAL_CONTEXT)")
	c.socketGiven = func() bool { return f.Changed("socket") }
	_ = root.RegisterFlagCompletionFunc("context", ContextNames)
}

// ContextNames completes the names of contexts.
func ContextNames(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return append(contexts.Names(), contexts.Default), cobra.ShellCompDirectiveNoFileComp
}

// Context returns the name of the context that commands use.
func (c *Env) Context() string { return contexts.Label(c.contextRef()) }

// contextRef returns what chooses the context: see contexts.Open. Flags go before variables, and a socket before a
// context.
func (c *Env) contextRef() string {
	switch {
	case c.context != "":
		return c.context
	case c.socketGiven == nil || c.socketGiven() || os.Getenv("SHOAL_SOCKET") != "":
		return contexts.Default
	}
	return cmp.Or(os.Getenv("SHOAL_CONTEXT"), contexts.Current())
}

// connect returns the client of the context. If that can't be used, each call says why.
func (c *Env) connect() *client.Client {
	name := c.Context()
	if name == contexts.Default && c.Socket == DefaultSocket && runtime.GOOS != "linux" {
		return client.Through(c.Socket, failing{errors.New("no context is chosen, and agents run only on Linux: " +
			"add a context with 'shoal context add', or choose one with 'shoal context use'")})
	}
	if name == contexts.Default {
		return client.New(c.Socket)
	}
	saved, err := contexts.Open(c.contextRef())
	if c.context != "" && c.socketGiven() {
		err = errors.New("--socket and --context both choose the agent: use one of them")
	}
	if err != nil {
		return client.Through("context "+name, failing{err})
	}
	return saved.Client(c.Err)
}

type failing struct{ err error }

// Do implements connect.HTTPClient.
func (f failing) Do(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		_ = r.Body.Close()
	}
	return nil, connect.NewError(connect.CodeFailedPrecondition, f.err)
}

// loginWait bounds LoggedOut.
const loginWait = 2 * time.Second

// LoggedOut returns why the cluster no longer accepts the context's key, or nil.
func (c *Env) LoggedOut(ctx context.Context) error {
	if c.Context() == contexts.Default {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, loginWait)
	defer cancel()
	_, err := c.Control().ShowLogin(ctx, &shoalv1.ShowLoginRequest{})
	if connect.CodeOf(err) != connect.CodeUnauthenticated {
		return nil
	}
	return err
}
