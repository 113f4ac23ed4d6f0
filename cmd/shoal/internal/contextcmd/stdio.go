package contextcmd

import (
	"context"
	"fmt"
	"io"
	"net"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/contexts"
	"github.com/shoalnet/shoal/internal/api/client"
)

func dialStdio(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "dial-stdio", Short: "Connect standard input and output to the agent", Hidden: true, Args: cli.Exactly(0),
		Example: "  ssh node1 shoal dial-stdio",
		RunE: func(cmd *cobra.Command, _ []string) error {
			conn, err := new(net.Dialer).DialContext(cmd.Context(), "unix", c.Socket)
			if err != nil {
				return client.New(c.Socket).Explain(err)
			}
			defer conn.Close()
			defer context.AfterFunc(cmd.Context(), func() { _ = conn.Close() })()
			fmt.Fprintln(c.Out, contexts.Greeting)
			go func() { // ends with the process
				_, _ = io.Copy(conn, c.In)
				_ = conn.Close()
			}()
			_, _ = io.Copy(cli.Raw(c.Out), conn) // the client sees how the connection has ended
			return nil
		},
	}
}
