// Package notifycmd implements 'shoal notify', which manages who is told of problems.
package notifycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/textfile"
	"github.com/shoalnet/shoal/internal/model/notice"
)

// New returns the command 'notify'.
func New(c *cli.Env) *cobra.Command {
	cmd := cli.Group("notify", "Manage who is told when a problem begins and ends", nil, create(c), list(c), test(c), remove(c))
	cmd.Example = "  shoal notify create ops ntfy://ntfy.sh/my-secret-topic\n  shoal notify test"
	return cmd
}

func receivers(ctx context.Context, c *cli.Env) (client.Names, error) {
	all, err := c.Control().ListReceivers(ctx, &shoalv1.ListReceiversRequest{})
	out := client.Names{}
	for _, r := range all.GetReceivers() {
		out[r.GetName()] = r.GetName()
	}
	return out, err
}

func names(c *cli.Env) cobra.CompletionFunc {
	return c.Complete(func(ctx context.Context) (client.Names, error) { return receivers(ctx, c) })
}

func create(c *cli.Env) *cobra.Command {
	var heartbeat time.Duration
	cmd := &cobra.Command{
		Use: "create NAME ADDRESS|-", Short: "Add a receiver, after it has taken a test message", Args: cli.Exactly(2),
		Long: `Add a receiver, after it has taken a test message.

The address is a secret, and no command shows it again. With -, it is read from standard input.

  a webhook  https://HOST/PATH
  Slack      https://hooks.slack.com/services/...
  ntfy       ntfy://HOST/TOPIC
  Telegram   telegram://TOKEN@telegram?chats=CHAT
  mail       smtp://USER:PASSWORD@HOST:587/?from=ADDRESS&to=ADDRESS`,
		Example: "  shoal notify create ops ntfy://ntfy.sh/my-secret-topic\n" +
			"  shoal notify create --heartbeat 1m alive https://monitor.example.com/ping/1234",
		RunE: func(cmd *cobra.Command, args []string) error {
			address := args[1]
			if address == "-" {
				data, err := io.ReadAll(io.LimitReader(c.In, 2*notice.MaxAddress))
				if err != nil {
					return fmt.Errorf("read the address from standard input: %w", err)
				}
				address = textfile.Decode(data)
			}
			r := notice.Receiver{Name: args[0], Address: strings.TrimSpace(address), Heartbeat: heartbeat}
			if err := r.Validate(); err != nil {
				return err
			}
			req := &shoalv1.CreateReceiverRequest{Name: r.Name, Address: r.Address, HeartbeatMs: heartbeat.Milliseconds()}
			if _, err := c.Control().CreateReceiver(cmd.Context(), req); err != nil {
				return err
			}
			_, err := fmt.Fprintln(c.Out, r.Name)
			return err
		},
	}
	cmd.Flags().DurationVar(&heartbeat, "heartbeat", 0, "request the address at this interval, like 1m, instead of sending messages")
	return cmd
}

// receiverJSON is the JSON form of a receiver.
type receiverJSON struct {
	Name      string    `json:"name"`
	Kind      string    `json:"kind"`
	Heartbeat string    `json:"heartbeat,omitempty"`
	Created   time.Time `json:"created"`
	Waiting   int32     `json:"waiting"`
	Error     string    `json:"error,omitempty"`
}

func interval(r *shoalv1.Receiver) string {
	if r.GetHeartbeatMs() == 0 {
		return ""
	}
	return (time.Duration(r.GetHeartbeatMs()) * time.Millisecond).String()
}

func list(c *cli.Env) *cobra.Command {
	type receiver = *shoalv1.Receiver
	l := &output.Listing[receiver]{
		ID: receiver.GetName,
		JSON: func(r receiver) (any, error) {
			return receiverJSON{r.GetName(), r.GetKind(), interval(r), view.Instant(r.GetCreatedMs()), r.GetWaiting(), r.GetError()}, nil
		},
		Columns: []output.Column[receiver]{
			{Head: "NAME", Text: receiver.GetName},
			{Head: "KIND", Text: func(r receiver) string { return strings.TrimSpace(r.GetKind() + " " + interval(r)) }},
			{Head: "WAITING", Text: func(r receiver) string { return strconv.Itoa(int(r.GetWaiting())) }},
			{Head: "ERROR", Text: receiver.GetError},
		},
		Filters: map[string]func(receiver, string) bool{
			"name": func(r receiver, v string) bool { return output.NameMatches(r.GetName(), v) },
		},
	}
	cmd := &cobra.Command{
		Use: "ls", Short: "List receivers", Aliases: []string{"list"}, Args: cli.Exactly(0), Example: "  shoal notify ls",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := c.Control().ListReceivers(cmd.Context(), &shoalv1.ListReceiversRequest{})
			if err != nil {
				return err
			}
			return l.Print(c, cmd, all.GetReceivers())
		},
	}
	l.AddFlags(c, cmd)
	return cmd
}

func test(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "test [RECEIVER...]", Short: "Send a test message to receivers, by default to all", Args: cobra.ArbitraryArgs,
		ValidArgsFunction: names(c), Example: "  shoal notify test ops",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				all, err := receivers(cmd.Context(), c)
				if err != nil {
					return err
				}
				args = slices.Sorted(maps.Keys(all))
			}
			if len(args) == 0 {
				return errors.New("the cluster has no receiver: add one with 'shoal notify create'")
			}
			return c.ForEach(args, func(name string) error {
				_, err := c.Control().TestReceiver(cmd.Context(), &shoalv1.TestReceiverRequest{Name: name})
				return err
			})
		},
	}
}

func remove(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rm RECEIVER [RECEIVER...]", Short: "Remove receivers", Aliases: []string{"remove"}, Args: cli.AtLeast(1),
		ValidArgsFunction: names(c), Example: "  shoal notify rm ops",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ForEach(args, func(name string) error {
				_, err := c.Control().RemoveReceiver(cmd.Context(), &shoalv1.RemoveReceiverRequest{Name: name})
				return err
			})
		},
	}
}
