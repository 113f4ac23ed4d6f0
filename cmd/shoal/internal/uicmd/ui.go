// Package uicmd implements 'shoal ui' and the tokens of the web page.
package uicmd

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/ui"
)

// New returns the command 'ui'.
func New(c *cli.Env) *cobra.Command {
	var addr string
	var noBrowser bool
	cmd := &cobra.Command{Use: "ui", Short: "Open the web UI, which shows what runs where, and what is wrong", Args: cli.Exactly(0),
		Long: `This command serves the web UI on this machine's loopback address, until you interrupt it.
It prints a link that signs in one browser, with your own rights.

Run it in a context, or on a manager. From there you can forward the port with SSH:

  ssh -t -L 9948:127.0.0.1:9948 node1 shoal ui

Every manager's agent serves the web UI all the time: on a unix socket, and on the network
with 'shoal agent --ui-addr'. Sign in there with the token of 'shoal token ui'.`,
		Example: `  shoal ui
  shoal ui --addr 127.0.0.1:8000 --no-browser`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			at, err := netip.ParseAddrPort(addr)
			if err != nil || !at.Addr().IsLoopback() {
				return cli.UsageError(cmd, fmt.Errorf("--addr %q: want a loopback address with a port, like 127.0.0.1:9948; 'shoal agent --ui-addr' serves the web UI on the network", addr))
			}
			// A mistake in the socket, or a node in no cluster, is told here rather than in the browser.
			if err := ui.CheckManager(cmd.Context(), c.API()); err != nil {
				return err
			}
			ln, err := net.Listen("tcp", addr)
			if err != nil && !cmd.Flags().Changed("addr") {
				ln, err = net.Listen("tcp", netip.AddrPortFrom(at.Addr(), 0).String()) // another is open
			}
			if err != nil {
				return fmt.Errorf("--addr %s: %w", addr, err)
			}
			s := ui.New(ui.Config{Client: c.API()})
			defer s.Close()
			link := fmt.Sprintf("http://%s/#code=%s", ln.Addr(), s.Code())
			fmt.Fprintf(cli.Paragraphs(c.Out), "The web UI is at this address until you press Ctrl+C. The link works once:\n\n    %s\n\n", link)
			if !noBrowser {
				openBrowser(cmd.Context(), link)
			}
			return s.Serve(cmd.Context(), ln)
		}}
	cmd.Flags().StringVar(&addr, "addr", "127.0.0.1:9948", "loopback address and port of the web UI")
	cmd.Flags().BoolVar(&noBrowser, "no-browser", false, "only print the link")
	return cmd
}

// openBrowser opens a link where there is a desktop. Root's browser would be the wrong one.
func openBrowser(ctx context.Context, link string) {
	opener := map[string][]string{"darwin": {"open"}, "windows": {"rundll32", "url.dll,FileProtocolHandler"}}[runtime.GOOS]
	if opener == nil && (os.Getenv("DISPLAY") != "" || os.Getenv("WAYLAND_DISPLAY") != "") {
		opener = []string{"xdg-open"}
	}
	if os.Geteuid() == 0 || opener == nil {
		return
	}
	if path, err := exec.LookPath(opener[0]); err == nil {
		cmd := exec.CommandContext(ctx, path, append(opener[1:], link)...)
		if cmd.Start() == nil {
			go func() { _ = cmd.Wait() }() // ends with ctx
		}
	}
}

// Token returns the command for the web page's tokens, which belongs below 'token'.
func Token(c *cli.Env) *cobra.Command {
	var readOnly, personal bool
	cmd := &cobra.Command{Use: "ui", Short: "Show the token for signing in to the web UI", Args: cli.Exactly(0),
		Long: `This command prints a token that signs you in to the web UI of any manager. The link that
'shoal ui' prints needs none.

'shoal token rotate manager' replaces the tokens, and signs out everybody who used one.`,
		Example: "  shoal token ui\n  shoal token ui --read-only",
		RunE: func(cmd *cobra.Command, _ []string) error {
			scope := ui.Full
			if readOnly {
				scope = ui.ReadOnly
			}
			var t string
			var err error
			if personal {
				scope = "personal"
				t, err = personalToken(cmd.Context(), c)
			} else {
				t, err = ui.Token(cmd.Context(), c.API(), scope)
			}
			if err != nil {
				return err
			}
			if c.Output == "json" {
				return c.JSON(map[string]any{"scope": scope, "token": t})
			}
			fmt.Fprintln(c.Out, t)
			return nil
		}}
	cmd.Flags().BoolVar(&readOnly, "read-only", false, "print the token that can't change anything")
	cmd.Flags().BoolVar(&personal, "personal", false, "print a token with your own rights as a user, for 12 hours")
	cmd.MarkFlagsMutuallyExclusive("read-only", "personal")
	c.OutputFlag(cmd, "json")
	return cmd
}

func personalToken(ctx context.Context, c *cli.Env) (string, error) {
	resp, err := c.Control().ShowPageToken(ctx, &shoalv1.ShowPageTokenRequest{})
	if err != nil {
		return "", err
	}
	return resp.Token, nil
}
