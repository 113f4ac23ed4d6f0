package agentcmd

import (
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"regexp"

	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/agent"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/ui"
	"github.com/shoalnet/shoal/internal/peer"
)

// uiFlags are the agent's flags for the cluster's page.
type uiFlags struct {
	socket, addr string
	hosts        []string
	tls          ui.TLS
}

func (u *uiFlags) add(f *pflag.FlagSet) {
	f.StringVar(&u.socket, "ui-socket", "", "socket to serve the web UI on while the node is a manager; none: no socket (default: ui.sock in --run-dir)")
	f.StringVar(&u.addr, "ui-addr", "", "ADDRESS:PORT to serve the web UI on, with TLS unless the address is loopback (default: not on the network)")
	f.StringVar(&u.tls.Cert, "ui-cert", "", "PEM file with the certificate for --ui-addr (default: a self-signed one)")
	f.StringVar(&u.tls.Key, "ui-key", "", "PEM file with the key of --ui-cert")
	f.StringArrayVar(&u.hosts, "ui-host", nil, "host name that browsers use for the web UI, for a reverse proxy or the self-signed certificate (repeatable)")
}

var pageHost = regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`)

// server checks the flags, and returns the page that it has added to cfg. The caller closes it.
func (u *uiFlags) server(cfg *agent.Config, runDir string) (*ui.Server, error) {
	if u.tls.Cert != "" && u.addr == "" {
		return nil, errors.New("--ui-cert is for the web UI on the network: set --ui-addr too")
	}
	if err := u.tls.Validate(); err != nil {
		return nil, err
	}
	for _, h := range u.hosts {
		if !pageHost.MatchString(h) && net.ParseIP(h) == nil {
			return nil, fmt.Errorf("--ui-host %q: want a name without scheme and port, like shoal.example.com", h)
		}
	}
	u.tls.Own = filepath.Join(cfg.DataDir, "ui.pem")
	socket, agentAPI := cfg.Socket, peer.UnixClient(cfg.Socket)
	as := func(user, key, name, source string) *client.Client {
		a := access.Actor{User: user, Key: key, Name: name, Source: source, Via: access.ViaPage}
		return client.Through(socket, access.As(agentAPI, a))
	}
	s := ui.New(ui.Config{Client: as("", "", "token:ui", ""), As: as, Hosts: u.hosts, TLS: u.tls, Log: cfg.Log})
	cfg.Page = agent.PageConfig{Serve: s.Serve, Socket: u.socket, Addr: u.addr}
	switch u.socket {
	case "none":
		cfg.Page.Socket = ""
	case "":
		cfg.Page.Socket, cfg.Page.SocketOptional = filepath.Join(runDir, "ui.sock"), true
	}
	return s, nil
}
