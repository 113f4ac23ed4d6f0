package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Ports returns ports for a table, with runs of them as ranges: "*:8000-8010->80/tcp".
func Ports(in []*shoalv1.Port) string {
	ports, err := api.ToPorts(in)
	if err != nil || len(ports) == 0 {
		return ""
	}
	slices.SortFunc(ports, spec.ComparePorts)
	var out []string
	for i := 0; i < len(ports); {
		j, step := i, uint16(1)
		if i+1 < len(ports) && ports[i+1].Target == ports[i].Target {
			step = 0
		}
		for j+1 < len(ports) {
			a, b := ports[j], ports[j+1]
			a.Published++
			a.Target += step
			if a != b {
				break
			}
			j++
		}
		if j == i {
			out = append(out, ports[i].String())
		} else {
			a, b := ports[i], ports[j]
			s := strings.Replace(a.String(), fmt.Sprintf(":%d->", a.Published), fmt.Sprintf(":%d-%d->", a.Published, b.Published), 1)
			if step != 0 {
				s = strings.Replace(s, fmt.Sprintf("->%d/", a.Target), fmt.Sprintf("->%d-%d/", a.Target, b.Target), 1)
			}
			out = append(out, s)
		}
		i = j + 1
	}
	return strings.Join(out, ", ")
}
