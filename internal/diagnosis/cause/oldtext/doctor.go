package oldtext

import (
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

var (
	// checkForms has the forms of doctor's findings, by the name of their check.
	checkForms = map[string][]form{
		"managers": {
			{cause.NoQuorum, pattern(`^no quorum, so `)},
			{cause.ManagersBlocked, pattern(`^this node can't connect to `)},
			{cause.ManagersDown, pattern(`^\d+ of \d+ managers down`)},
		},
		"gossip": {
			{cause.GossipBlocked, pattern(`^a firewall probably drops `)},
			{cause.AgentsStopped, pattern(`^the agent doesn't run on `)},
			{cause.NodesSilent, pattern(`^no (?:response from|other node has responded) `)},
		},
		"paths":      {{cause.PathBlocked, pattern(`.`)}},
		"firewall":   {{cause.PortBlocked, pattern(`\bport (?P<port>\d+)\b`)}},
		"encryption": {{cause.TunnelsSilent, pattern(`^no answer by WireGuard from (?P<nodes>.+?), so `)}},
		"mtu": {{cause.ShortPaths, pattern(`^the network between (?P<node>\S+) and (?P<nodes>.+?) ` +
			`drops packets longer than (?P<size>\d+)(?:.* MTU of (?P<mtu>\d+))?`)}},
	}

	nodeAndAddr = pattern(`(\S+) \([0-9a-f.:]+\)`)
	neededPort  = pattern(`(\d-)?\b(\d+)/(?:udp|tcp)\b`) // only WireGuard has a range
)

// Check returns the cause of a warning or an error of doctor.
func Check(name, message, hint string) spec.Cause {
	c := read(message, checkForms[name]...)
	switch name {
	case "encryption", "mtu":
		c = cause.With(c, cause.Nodes, cause.List(strings.Split(c.Arg(cause.Nodes), ", ")...))
	case "managers", "gossip", "paths":
		var names []string
		for _, m := range nodeAndAddr().FindAllStringSubmatch(message, -1) {
			names = append(names, m[1])
		}
		c = cause.With(c, cause.Nodes, cause.List(names...))
		if m := neededPort().FindStringSubmatch(hint); m != nil {
			if c = cause.With(c, cause.Port, m[2]); m[1] != "" {
				c = cause.With(c, cause.Encrypted, "true")
			}
		}
	}
	return c
}
