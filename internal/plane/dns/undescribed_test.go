package dns

import (
	"log/slog"
	"testing"
	"time"

	mdns "github.com/miekg/dns"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

func TestShortNamesWaitForTheProject(t *testing.T) {
	v := &spec.View{
		Networks: []spec.Network{{ID: "proxy", Name: "proxy"}},
		Endpoints: []spec.Endpoint{{
			Task: "t", TaskName: "blog-db-1", Project: "blog", Network: "proxy", Node: "n1", Aliases: []string{"db"},
			Addrs: addrs("10.0.1.1"), State: spec.EndpointActive,
		}},
	}
	const soon = 10 * describePoll
	for _, c := range []struct {
		name, project    string
		described, waits time.Duration
		records          int
	}{
		{"blog-db-1.", "shop", soon, 0, 1},
		{"db.", "shop", soon, soon, 0},
		{"db.", "", soon, soon, 1},
		{"db.", "shop", time.Hour, describeWait, 1},
	} {
		bubbletest.Run(t, func(t *testing.T) {
			s := NewServer(Config{Log: slog.New(slog.DiscardHandler)})
			defer s.Close()
			s.SetZone(NewZone(v, ZoneOptions{}))
			start := time.Now()
			who := &asking{func() *Asker {
				a := &Asker{Node: "n1", Networks: []string{"proxy"}, NDots: true, Undescribed: time.Since(start) < c.described}
				if !a.Undescribed {
					a.Project = c.project
				}
				return a
			}}
			req := new(mdns.Msg).SetQuestion(c.name, mdns.TypeA)
			m, up := s.answer(who.asker(), req, mdns.RcodeSuccess)
			if up != nil {
				up.who = who
				m, _ = s.outside(t.Context(), up, req)
			}
			if len(m.Answer) != c.records || time.Since(start) != c.waits {
				t.Errorf("%+v: got %v after %s", c, m.Answer, time.Since(start))
			}
		})
	}
}
