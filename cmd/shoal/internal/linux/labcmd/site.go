package labcmd

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/internal/kernel/delayline"
	"github.com/shoalnet/shoal/internal/lab"
)

// setSite applies settings such as "name=home,nodes=2+3,delay=50ms".
func setSite(s *lab.Site, settings string) error {
	for setting := range strings.SplitSeq(settings, ",") {
		key, value, _ := strings.Cut(setting, "=")
		var err error
		var example string
		switch key {
		case "name":
			s.Name = value
		case "nodes":
			s.Nodes = convert.Each(strings.Split(value, "+"), func(n string) string { return "node" + strings.TrimPrefix(n, "node") })
		case "nat":
			s.NAT = value
		case "range":
			s.Range, err = netip.ParsePrefix(value)
			example = "192.168.1.0/24"
		case "mtu":
			s.MTU, err = strconv.Atoi(value)
			example = "1492"
		case "udp":
			s.NoUDP, err = isOff(value)
			example = "off"
		case "icmp":
			s.NoICMP, err = isOff(value)
			example = "off"
		case "delay":
			s.Delay, err = time.ParseDuration(value)
			example = "50ms"
		case "jitter":
			s.Jitter, err = time.ParseDuration(value)
			example = "10ms"
		case "loss":
			s.Loss, err = strconv.ParseFloat(strings.TrimSuffix(value, "%"), 64)
			example = "1%"
		default:
			return fmt.Errorf("unknown site setting %q: use name, nodes, nat, range, mtu, udp, icmp, delay, jitter or loss", key)
		}
		if err != nil {
			return fmt.Errorf("invalid site setting %q: write it like %s=%s", setting, key, example)
		}
	}
	return nil
}

func isOff(value string) (bool, error) {
	if value != "on" && value != "off" {
		return false, errors.New("neither on nor off")
	}
	return value == "off", nil
}

// uplinkText describes what is special about a site's uplink, in the syntax of setSite.
func uplinkText(s lab.Site, underlayMTU int) string {
	var out []string
	add := func(is bool, format string, args ...any) {
		if is {
			out = append(out, fmt.Sprintf(format, args...))
		}
	}
	add(s.MTU != underlayMTU, "mtu=%d", s.MTU)
	add(s.NoUDP, "udp=off")
	add(s.NoICMP, "icmp=off")
	add(s.Delay > 0, "delay=%s", s.Delay)
	add(s.Jitter > 0, "jitter=%s", s.Jitter)
	add(s.Loss > 0, "loss=%v%%", s.Loss)
	add(len(out) == 0, "-")
	return strings.Join(out, ",")
}

func siteRows(l *lab.Lab) [][]string {
	rows := [][]string{{"SITE", "PUBLIC ADDRESS", "NAT", "RANGE", "NODES", "NAMESPACE", "UPLINK"}}
	for _, r := range l.Sites {
		rows = append(rows, []string{r.Name, r.Public.String(), r.NAT, r.Range.String(), strings.Join(r.Nodes, ","), r.Netns, uplinkText(r.Site, l.MTU)})
	}
	return rows
}

func labSite(c *cli.Env, name *string) *cobra.Command {
	ls := &cobra.Command{Use: "ls", Short: "List a lab's sites", Args: cli.Exactly(0),
		Example: "  shoal lab site ls -o json",
		RunE: func(*cobra.Command, []string) error {
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			if c.Output == "json" {
				return c.JSON(append([]lab.Router{}, l.Sites...))
			}
			c.Table(siteRows(l))
			return nil
		}}
	c.OutputFlag(ls, "json")
	update := &cobra.Command{Use: "update SITE KEY=VALUE[,KEY=VALUE...]", Short: "Change a site's uplink", Args: cli.Exactly(2), ValidArgsFunction: labSites(name),
		Long:    "Update changes a site's mtu, udp, icmp, delay, jitter or loss. The NAT keeps its connections.",
		Example: "  shoal lab site update home delay=50ms,jitter=10ms,loss=1%\n  shoal lab site update home udp=off",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := setSite(&lab.Site{}, args[1]); err != nil {
				return cli.UsageError(cmd, err)
			}
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			return l.ChangeSite(cmd.Context(), args[0], func(s *lab.Site) { _ = setSite(s, args[1]) }) // checked above
		}}
	readdress := &cobra.Command{Use: "readdress SITE", Short: "Give a site another public address, and reset its NAT", Args: cli.Exactly(1), ValidArgsFunction: labSites(name),
		Example: "  shoal lab site readdress home",
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := lab.Open(*name)
			if err != nil {
				return err
			}
			to, err := l.ReaddressSite(cmd.Context(), args[0])
			if err == nil {
				fmt.Fprintln(c.Out, to)
			}
			return err
		}}
	cmd := cli.Group("site", "Manage the sites of a lab: LANs behind a router", nil, ls, update, readdress)
	cmd.Example = "  shoal lab up --mesh --site name=home,nodes=2+3\n  shoal lab site update home delay=50ms"
	return cmd
}

// labDelayLine is the process that a lab starts for a site with a delay.
func labDelayLine() *cobra.Command {
	return &cobra.Command{Use: "delay-line SOCKET", Short: "Delay the frames of a site's uplink", Hidden: true, Args: cli.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error { return delayline.Serve(cmd.Context(), args[0]) }}
}

// labSites completes the names of a lab's sites.
func labSites(name *string) cobra.CompletionFunc {
	return func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		l, err := lab.Open(*name)
		if err != nil || len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return convert.Each(l.Sites, func(r lab.Router) string { return r.Name }), cobra.ShellCompDirectiveNoFileComp
	}
}
