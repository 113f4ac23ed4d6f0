package routecmd

import (
	"cmp"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// routeJSON is the JSON form of a route.
type routeJSON struct {
	Name        string           `json:"name"`
	URL         string           `json:"url"`
	Host        string           `json:"host"`
	Path        string           `json:"path"`
	Port        uint16           `json:"port"`
	Service     string           `json:"service"` // ID
	ServiceName string           `json:"service_name"`
	Options     string           `json:"options,omitempty"`
	Certificate *certificateJSON `json:"certificate,omitempty"`
}

type certificateJSON struct {
	State     string    `json:"state"`
	Issuer    string    `json:"issuer,omitempty"`
	Secret    string    `json:"secret,omitempty"`
	Wildcard  string    `json:"wildcard,omitempty"`
	IssuedBy  string    `json:"issued_by,omitempty"`
	Serial    string    `json:"serial,omitempty"`
	NotBefore time.Time `json:"not_before,omitzero"`
	NotAfter  time.Time `json:"not_after,omitzero"`
	NextOrder time.Time `json:"next_order,omitzero"`
	Message   string    `json:"message,omitempty"`
	Failures  int32     `json:"failures,omitempty"`
	Behind    []string  `json:"nodes_behind,omitempty"`
}

func toJSON(info *shoalv1.RouteInfo) routeJSON {
	r := api.ToRoute(info.Route)
	out := routeJSON{
		Name: r.Name(), URL: r.URL(), Host: r.Host, Path: r.Path, Port: r.Port,
		Service: info.ServiceId, ServiceName: info.Service, Options: r.Options,
	}
	if c := info.Certificate; c != nil {
		out.Certificate = &certificateJSON{
			State: c.State, Issuer: c.Issuer, Secret: c.Secret, Wildcard: c.Wildcard, IssuedBy: c.IssuedBy, Serial: c.Serial,
			NotBefore: view.Instant(c.NotBeforeMs), NotAfter: view.Instant(c.NotAfterMs),
			NextOrder: view.Instant(c.NextOrderMs), Message: c.Message, Failures: c.Failures, Behind: c.Behind,
		}
	}
	return out
}

// issuerText returns where a certificate comes from, in a word.
func issuerText(c *shoalv1.CertificateInfo) string {
	if c.GetSecret() != "" {
		return "secret " + c.Secret
	}
	if c.GetIssuer() == spec.LetsEncrypt {
		return "letsencrypt"
	}
	if u, err := url.Parse(c.GetIssuer()); err == nil && u.Host != "" {
		return u.Host
	}
	return cmp.Or(c.GetIssuer(), "-")
}

func portText(port uint32) string {
	if port == 0 { // of a redirect
		return "-"
	}
	return fmt.Sprint(port)
}

func expiryText(c *shoalv1.CertificateInfo) string {
	if c.GetSerial() == "" {
		return "-"
	}
	return view.Instant(c.NotAfterMs).UTC().Format("2006-01-02 15:04")
}

func list(c *cli.Env) *cobra.Command {
	type route = *shoalv1.RouteInfo
	l := &output.Listing[route]{
		ID:   func(r route) string { return api.ToRoute(r.Route).Name() },
		JSON: func(r route) (any, error) { return toJSON(r), nil },
		Columns: []output.Column[route]{
			{Head: "ROUTE", Text: func(r route) string { return api.ToRoute(r.Route).URL() }},
			{Head: "SERVICE", Text: func(r route) string { return r.Service }},
			{Head: "PORT", Text: func(r route) string { return portText(r.Route.Port) }},
			{Head: "CERTIFICATE", Text: func(r route) string { return cmp.Or(r.Certificate.GetState(), "-") }},
			{Head: "ISSUER", Text: func(r route) string { return issuerText(r.Certificate) }},
			{Head: "EXPIRES", Text: func(r route) string { return expiryText(r.Certificate) }},
			{Head: "MESSAGE", Wide: true, Text: func(r route) string { return r.Certificate.GetMessage() }},
			{Head: "OPTIONS", Wide: true, Text: func(r route) string { return r.Route.Options }},
		},
		Filters: map[string]func(route, string) bool{
			"name":        func(r route, v string) bool { return output.NameMatches(api.ToRoute(r.Route).Name(), v) },
			"service":     func(r route, v string) bool { return r.Service == v || r.ServiceId == v },
			"certificate": func(r route, v string) bool { return r.Certificate.GetState() == v },
		},
		Values: map[string][]string{"certificate": {
			spec.CertificatePending, spec.CertificateValid, spec.CertificateExpiring, spec.CertificateExpired,
			spec.CertificateFailed, spec.CertificateIncomplete,
		}},
	}
	cmd := &cobra.Command{
		Use: "ls", Short: "List routes and their certificates", Aliases: []string{"list"}, Args: cli.Exactly(0),
		Example: "  shoal route ls\n  shoal route ls --filter certificate=failed -o wide",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := c.API().Routes(cmd.Context(), &shoalv1.ListRoutesRequest{})
			if err != nil {
				return err
			}
			if err := l.Print(c, cmd, resp.Routes); err != nil {
				return err
			}
			if l.IsTable(c) && c.Output != "wide" {
				converge.WarnOfRoutes(c, resp)
			}
			for _, path := range api.ToClosedPaths(resp.GetClosed()) {
				if l.IsTable(c) {
					fmt.Fprintln(c.Err, "note:", routing.ClosedText(path))
				}
			}
			return nil
		},
	}
	l.AddFlags(c, cmd)
	return cmd
}

func inspect(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "inspect HOST[/PATH] [HOST[/PATH]...]", Short: "Display detailed information on routes", Args: cli.AtLeast(1),
		Long: "Inspect shows routes with their services and certificates. A host alone stands for all its routes.",
		Example: `  shoal route inspect shop.example.com
  shoal route inspect --format '{{.Certificate.NotAfter}}' shop.example.com/api`,
		ValidArgsFunction: hosts(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			var found []routeJSON
			for _, arg := range args {
				want, err := spec.ParseRouteName(arg)
				if err != nil {
					return cli.UsageError(cmd, err)
				}
				resp, err := c.API().Routes(cmd.Context(), &shoalv1.ListRoutesRequest{Host: want.Host})
				if err != nil {
					return err
				}
				before := len(found)
				for _, r := range resp.Routes {
					if want.Path == "" || want.Path == r.Route.Path {
						found = append(found, toJSON(r))
					}
				}
				if len(found) == before {
					return fmt.Errorf("no such route: %s: 'shoal route ls' lists all of them", strings.TrimSpace(arg))
				}
			}
			return output.Inspected(c, cmd, found, nil)
		},
	}
	output.InspectFlags(c, cmd)
	return cmd
}
