package view

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/printable"
)

// ModeBackends is what lists show as the mode of a service whose backends are outside of the cluster.
const ModeBackends = "backends"

// Backends writes a table of the services' outside servers. It writes nothing if they have none.
func Backends(to io.Writer, services []*shoalv1.Service) error {
	w := tabwriter.NewWriter(to, 0, 0, 3, ' ', 0)
	head := "SERVICE\tBACKEND\tADDRESS\tSTATE\tMESSAGE\n"
	for _, s := range services {
		for _, b := range client.Backends(s) {
			fmt.Fprintf(w, "%s%s\t%s\t%s\t%s\t%s\n", head, s.GetSpec().GetName(), printable.Line(b.Backend), cmp.Or(b.Addr, "-"), b.State,
				printable.Line(cmp.Or(b.Message, "-")))
			head = ""
		}
	}
	return w.Flush()
}

// prettyBackends writes a service's outside servers.
func prettyBackends(p pretty, s *shoalv1.Service) {
	for _, b := range client.Backends(s) {
		p.line(1, "Backend", strings.TrimSuffix(fmt.Sprintf("%s, %s: %s", b, b.State, b.Message), ": "))
	}
	if check := s.GetSpec().GetBackendCheck(); check != "" {
		p.line(1, "Backend Check", check)
	}
	for _, c := range s.GetSpec().GetBackendConstraints() {
		p.line(1, "Backend Constraint", c)
	}
}
