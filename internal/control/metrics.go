package control

import (
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/control/internal/census"
	"github.com/shoalnet/shoal/internal/leader"
)

// MaxServiceSeries is how many services have series of their own in a metric; what
// is beyond is summed up under [OtherServices].
const MaxServiceSeries = leader.MaxServiceSeries

// OtherServices is no name that a service can have.
const OtherServices = census.OtherServices

// The metrics of Raft. The parts have those of the cluster.
var (
	raftDesc = func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("shoal_raft_"+name, help, nil, nil)
	}
	descLeader      = raftDesc("leader", "1: this manager leads the cluster.")
	descLeaderKnown = raftDesc("leader_known", "1: this manager knows a leader.")
	descTerm        = raftDesc("term", "Term of raft.")
	descCommitted   = raftDesc("commit_index", "Index of the last entry that is committed.")
	descApplied     = raftDesc("applied_index", "Index of the last entry that this manager has applied.")
	descLast        = raftDesc("last_index", "Index of the last entry in this manager's log.")
	descContact     = raftDesc("last_contact_seconds", "Time since this manager heard of the leader; 0 on the leader.")
	descVoters      = raftDesc("voters", "Managers that vote, as this one has it.")
	descStuck       = raftDesc("stuck", "1: this manager met an entry that it can't read, and applies nothing more.")
)

// Describe implements prometheus.Collector.
func (m *Manager) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descLeader, descLeaderKnown, descTerm, descCommitted, descApplied, descLast, descContact, descVoters, descStuck} {
		ch <- d
	}
	m.parts.Describe(ch)
}

// Collect implements prometheus.Collector.
func (m *Manager) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	is := func(b bool) float64 {
		if b {
			return 1
		}
		return 0
	}
	leads := m.IsLeader()
	id, _ := m.Leader()
	gauge(descLeader, is(leads))
	gauge(descLeaderKnown, is(id != ""))
	gauge(descTerm, float64(m.raft.CurrentTerm()))
	gauge(descCommitted, float64(m.raft.CommitIndex()))
	gauge(descApplied, float64(m.raft.AppliedIndex()))
	gauge(descLast, float64(m.raft.LastIndex()))
	if m.raft.State() == raft.Leader {
		gauge(descContact, 0)
	} else if at := m.raft.LastContact(); !at.IsZero() {
		gauge(descContact, time.Since(at).Seconds())
	}
	voters := 0
	for _, s := range m.raft.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	gauge(descVoters, float64(voters))
	gauge(descStuck, is(m.Stuck() != nil))
	if leads {
		m.parts.Collect(ch)
	}
}
