package contexts

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/connhelper/commandconn"

	"github.com/shoalnet/shoal/internal/base/shellcmd"
)

// Greeting is the line that 'shoal dial-stdio' writes when it has reached its agent.
const Greeting = "shoal: connected"

// sshWait is how long a login may take, with a password or a touch of a key.
const sshWait = 2 * time.Minute

// ParseSSH reads ssh://[USER@]HOST[:PORT][/SOCKET].
func ParseSSH(text string) (*url.URL, error) {
	u, err := url.Parse(strings.TrimSpace(text))
	if err == nil {
		_, password := u.User.Password()
		if u.Scheme == "ssh" && u.Hostname() != "" && !password && u.RawQuery+u.Fragment == "" &&
			!strings.HasPrefix(u.Host, "-") && !strings.HasPrefix(u.User.Username(), "-") {
			return u, nil
		}
	}
	return nil, fmt.Errorf("%.80q is no address for ssh: use ssh://[USER@]HOST[:PORT][/SOCKET], without a password", text)
}

// sshEndpoints returns the URLs that were given, and then the first one with the address of each manager.
func (c *Context) sshEndpoints() []string {
	out := slices.Clone(c.SSH)
	first, err := ParseSSH(c.SSH[0])
	for _, addr := range c.Managers {
		if host, _, bad := net.SplitHostPort(addr); err == nil && bad == nil {
			u := *first
			u.Host = strings.TrimSuffix(net.JoinHostPort(host, first.Port()), ":")
			out = append(out, u.String())
		}
	}
	return out
}

// dialSSH tries one host after the other, because ssh may ask questions.
func (c *Context) dialSSH(ctx context.Context) (net.Conn, string, error) {
	var failures []string
	for _, endpoint := range c.Endpoints() {
		conn, err := runSSH(ctx, endpoint)
		if err == nil {
			return conn, endpoint, nil
		}
		text := err.Error()
		if _, said, ok := strings.Cut(text, "stderr="); ok && strings.TrimSpace(said) != "" {
			text = strings.Join(strings.Fields(said), " ")
		}
		if failures = append(failures, endpoint+": "+text); ctx.Err() != nil {
			break
		}
	}
	return nil, "", c.unreachable(failures)
}

func runSSH(ctx context.Context, endpoint string) (net.Conn, error) {
	u, err := ParseSSH(endpoint)
	if err != nil {
		return nil, err
	}
	args, remote := []string{"-T", "-o", "ConnectTimeout=5"}, []string{"shoal", "dial-stdio"}
	if u.User != nil {
		args = append(args, "-l", u.User.Username())
	}
	if u.Port() != "" {
		args = append(args, "-p", u.Port())
	}
	if len(u.Path) > 1 {
		remote = append(remote, "--socket", u.Path)
	}
	conn, err := commandconn.New(context.WithoutCancel(ctx), "ssh",
		append(args, "--", u.Hostname(), shellcmd.Join(remote...))...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, sshWait)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	// The agent sends nothing before the client does, so the reader takes nothing but lines: those of a talkative
	// login shell, and the greeting.
	for lines := bufio.NewReader(conn); ; {
		line, err := lines.ReadString('\n')
		if err != nil {
			_ = conn.Close()
			return nil, err
		}
		if strings.HasSuffix(strings.TrimSpace(line), Greeting) {
			return conn, nil
		}
	}
}
