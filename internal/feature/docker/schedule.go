package docker

import (
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/base/ownnames"
	"github.com/shoalnet/shoal/spec"
)

// TakeScheduleLabels gives a job the schedule that its labels ask for.
func TakeScheduleLabels(s *spec.ServiceSpec) {
	if s.Job() {
		label := func(suffix string) string { return s.Labels[ownnames.ScheduleLabel+suffix] }
		s.Schedule, s.ScheduleTimezone = label(""), label("-timezone")
		s.ScheduleOverlap, s.ScheduleMissed = label("-overlap"), label("-missed")
		s.SchedulePaused, _ = strconv.ParseBool(label("-paused")) // setSchedule warns of other values
	}
}

func setSchedule(s *spec.ServiceSpec, warn warner) {
	TakeScheduleLabels(s)
	if s.Labels[ownnames.ScheduleLabel] != "" && !s.Job() {
		warn("label %s has no effect, because the service is no job: give it the mode %s", ownnames.ScheduleLabel, spec.ModeReplicatedJob)
	}
	paused := s.Labels[ownnames.ScheduleLabel+"-paused"]
	if _, err := strconv.ParseBool(paused); paused != "" && err != nil {
		warn("label %s-paused has no effect: use true or false", ownnames.ScheduleLabel)
	}
}

// retryWarnings returns a warning for a new job with a schedule whose client has asked for retries without a limit.
func retryWarnings(s *spec.ServiceSpec, posted *swarm.RestartPolicy) []string {
	if !s.Scheduled() || s.RestartMax != 0 || posted == nil || posted.Condition != swarm.RestartPolicyConditionOnFailure {
		return nil
	}
	return []string{"the restart condition on-failure has no effect: a job with a schedule is retried only with a maximum of attempts"}
}
