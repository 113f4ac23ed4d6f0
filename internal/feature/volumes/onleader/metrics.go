package onleader

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
)

var (
	descAge   = leader.Desc("standby_age_seconds", "The age of a volume's newest standby. +Inf: it has none.", "volume")
	descSaved = leader.Desc("backup_last_success_timestamp_seconds",
		"When the last good backup of a volume began; 0: there is none. The managers' state has no name.", "volume")
)

// Describe implements prometheus.Collector.
func (*Volumes) Describe(ch chan<- *prometheus.Desc) {
	ch <- descAge
	ch <- descSaved
}

// Collect implements prometheus.Collector.
func (s *Volumes) Collect(ch chan<- prometheus.Metric) {
	values := map[*prometheus.Desc]map[string]float64{descAge: {}, descSaved: {}}
	s.h.Read(func(st *state.State) {
		for _, r := range st.Backups().Records {
			values[descSaved][r.Volume] = float64(r.Saved) / 1000
		}
		plan := st.StandbyPlan()
		s.standbys.mu.Lock()
		defer s.standbys.mu.Unlock()
		for _, g := range plan.Groups {
			values[descAge][g.Named] = math.Inf(1)
			if sb, age := s.standbys.freshest(st, g); sb != nil {
				values[descAge][g.Named] = age.Seconds()
			}
		}
	})
	for desc, byVolume := range values {
		for volume, value := range byVolume {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, volume)
		}
	}
}
