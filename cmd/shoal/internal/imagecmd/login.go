package imagecmd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/types"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/logins"
	"github.com/shoalnet/shoal/internal/base/textfile"
)

func loginCmd(c *cli.Env) *cobra.Command {
	var user, password string
	var stdin bool
	cmd := &cobra.Command{Use: "login [flags] [REGISTRY]", Short: "Log in to a registry", Args: cobra.MaximumNArgs(1),
		Long: `Login saves the user name and password of a registry (default: Docker Hub) where docker
does: in $DOCKER_CONFIG/config.json or ~/.docker/config.json, or with the credential helper
configured there. 'shoal run' and 'shoal image pull' use them. 'shoal svc create' sends them
to the nodes with --with-registry-auth.

Login doesn't contact the registry. A wrong password is reported when an image is pulled.`,
		Example: "  shoal login -u ana registry.example.com\n  echo $TOKEN | shoal login -u ci --password-stdin registry.example.com:5000",
		RunE: func(cmd *cobra.Command, args []string) error {
			host := ""
			if len(args) == 1 {
				host = strings.TrimSuffix(args[0], "/")
				if _, rest, ok := strings.Cut(host, "://"); ok {
					host = rest
				}
			}
			if stdin && password != "" {
				return cli.UsageError(cmd, errors.New("--password and --password-stdin can't be combined"))
			}
			in := bufio.NewReader(c.In)
			tty, isTerm := c.In.(*os.File)
			isTerm = isTerm && term.IsTerminal(int(tty.Fd()))
			if stdin {
				if user == "" {
					return cli.UsageError(cmd, errors.New("--password-stdin needs --username"))
				}
				b, err := io.ReadAll(io.LimitReader(in, 64<<10))
				if err != nil {
					return err
				}
				password = strings.TrimRight(textfile.Decode(b), "\r\n")
			}
			if user == "" {
				if !isTerm {
					return cli.UsageError(cmd, errors.New("no user name: use --username and --password-stdin"))
				}
				fmt.Fprint(c.Err, "Username: ")
				l, err := in.ReadString('\n')
				if err != nil {
					return err
				}
				user = strings.TrimSpace(l)
			}
			if password == "" {
				if !isTerm {
					return cli.UsageError(cmd, errors.New("no password: pass it on standard input with --password-stdin"))
				}
				fmt.Fprint(c.Err, "Password: ")
				b, err := term.ReadPassword(int(tty.Fd()))
				fmt.Fprintln(c.Err)
				if err != nil {
					return err
				}
				password = string(b)
			}
			if user == "" || password == "" {
				return errors.New("user and password can't be empty")
			}
			cfg, err := config.Load(config.Dir())
			if err != nil {
				return err
			}
			key := logins.Key(host)
			if err := cfg.GetCredentialsStore(key).Store(types.AuthConfig{Username: user, Password: password, ServerAddress: key}); err != nil {
				return fmt.Errorf("save the login: %w", err)
			}
			fmt.Fprintln(c.Out, "Login saved; the registry checks it when an image is pulled")
			return nil
		}}
	f := cmd.Flags()
	f.StringVarP(&user, "username", "u", "", "user name")
	f.StringVarP(&password, "password", "p", "", "password (visible to other users of this machine; prefer --password-stdin)")
	f.BoolVar(&stdin, "password-stdin", false, "read the password from standard input")
	return cmd
}

func logoutCmd(c *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "logout [REGISTRY]", Short: "Log out from a registry", Example: "  shoal logout registry.example.com", Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			host := ""
			if len(args) == 1 {
				host = args[0]
			}
			cfg, err := config.Load(config.Dir())
			if err != nil {
				return err
			}
			key := logins.Key(host)
			if a, err := cfg.GetAuthConfig(key); err == nil && a.Username == "" && a.IdentityToken == "" {
				fmt.Fprintf(c.Out, "Not logged in to %s\n", key)
				return nil
			}
			if err := cfg.GetCredentialsStore(key).Erase(key); err != nil {
				return err
			}
			fmt.Fprintf(c.Out, "Removed the login of %s\n", key)
			return nil
		}}
}
