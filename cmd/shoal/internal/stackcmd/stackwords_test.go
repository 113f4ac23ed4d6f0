package stackcmd

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

func TestInStackWords(t *testing.T) {
	for text, want := range map[string]string{
		"add one with --network, or publish with mode=host": "add one with 'networks:', or give the port 'mode: host'",
		"not restarted (--restart-condition none)":          "not restarted ('deploy.restart_policy.condition: none')",
		"use --update-order stop-first":                     "use 'deploy.update_config.order: stop-first'",
		"give --subnet, and --ip-range for the tasks":       "give 'ipam.config.subnet:', and 'ipam.config.ip_range:' for the tasks",
		"allow more with " + advice.AllowMore.For("a"):      "allow more with 'deploy.placement.max_replicas_per_node:' in the stack file",
		"or run " + advice.RemoveConstraint.For("x", "a"):   "or change 'deploy.placement.constraints:' in the stack file",
		"or start: " + advice.AllowOwnCopy.For("a"):         "or start: 'deploy.x-shoal.on-missing-volume: empty' in the stack file",
		spec.ValidateServiceName("shop_a.b").Error(): `service name "shop_a.b" has a dot: use letters, digits, '-' and '_'; a.b may be an alias ` +
			"of it: write 'networks: {default: {aliases: [a.b]}}', or add --compose",

		// These flags are the deploy's own, a whole other command's, or a program's.
		"deploy with --prune":                       "",
		"load it with 'shoal image load --network'": "",
		"exit status 2: unknown flag: --dns":        "",
	} {
		if want == "" {
			want = text
		}
		if got := inStackWords("shop", text); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestStackWordsKeepTheKindOfAnError(t *testing.T) {
	var out bytes.Buffer
	c := &cli.Env{Err: &out}
	err := withStackWords(c, "shop", func() error {
		fmt.Fprintln(c.Err, "warning: give --subnet")
		return cli.PendingError{Err: connect.NewError(connect.CodeInvalidArgument, errors.New("add one with --network"))}
	})
	if client.Message(err) != "add one with 'networks:'" || connect.CodeOf(err) != connect.CodeInvalidArgument ||
		!errors.As(err, new(cli.PendingError)) || out.String() != "warning: give 'ipam.config.subnet:'\n" {
		t.Errorf("error %v, output %q", err, out.String())
	}
}
