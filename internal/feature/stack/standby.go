package stack

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/internal/base/ownnames"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// The swarm goes on running during an import. This file finds the services that must not run in both clusters.

// standbyConstraint keeps a global service off all nodes, as 0 replicas do for another.
const standbyConstraint = "node.labels.import==done"

// standBy has a service start only on request, if it would start without its data, write beside its twin in the swarm,
// or do a job a second time.
func standBy(s *swarm.ServiceSpec, warn func(string, ...any)) {
	why := whyStandBy(s)
	if why == "" {
		return
	}
	var count *uint64
	switch mode := &s.Mode; {
	case isSwarmJob(s) && s.Labels[ownnames.ScheduleLabel] != "":
		s.Labels[ownnames.ScheduleLabel+"-paused"] = "true"
		warn("its schedule is paused, because %s: when it has stopped there, run %s", why, advice.ResumeImported.For(s.Name))
		return
	case mode.Global != nil || mode.GlobalJob != nil:
		if s.TaskTemplate.Placement == nil {
			s.TaskTemplate.Placement = &swarm.Placement{}
		}
		s.TaskTemplate.Placement.Constraints = append(s.TaskTemplate.Placement.Constraints, standbyConstraint)
		warn("a constraint keeps it off all nodes, because %s: when that is settled, run %s", why,
			advice.ReleaseImported.For(standbyConstraint, s.Name))
		return
	case mode.ReplicatedJob != nil:
		count = mode.ReplicatedJob.TotalCompletions
		if count == nil {
			count = mode.ReplicatedJob.MaxConcurrent
		}
		mode.ReplicatedJob.TotalCompletions = new(uint64(0))
	default:
		if mode.Replicated != nil {
			count = mode.Replicated.Replicas
		}
		mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(0))}
	}
	if count == nil {
		count = new(uint64(1))
	}
	if *count > 0 {
		warn("it gets 0 replicas, because %s: when that is settled, run %s", why, advice.StartImported.For(s.Name, strconv.FormatUint(*count, 10)))
	}
}

func isSwarmJob(s *swarm.ServiceSpec) bool {
	return s.Mode.ReplicatedJob != nil || s.Mode.GlobalJob != nil
}

// whyStandBy returns "" for a service that can run in both clusters.
func whyStandBy(s *swarm.ServiceSpec) string {
	restart := s.TaskTemplate.RestartPolicy
	once := restart != nil && restart.Condition == spec.RestartNone
	if isSwarmJob(s) || once {
		return "it may be a job that the swarm runs too"
	}
	if s.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	for _, m := range s.TaskTemplate.ContainerSpec.Mounts {
		named := m.Type == mount.TypeVolume && m.Source != ""
		// Each task of a global service has its own machine's directory, and a machine is in only one cluster.
		writesDirectory := m.Type == mount.TypeBind && !m.ReadOnly && s.Mode.Global == nil
		switch {
		case named && isOnNode(m):
			return "the data of volume " + m.Source + " has to be copied"
		case named && !m.ReadOnly && driverOption(m, "type") != "tmpfs":
			return "the swarm writes to volume " + m.Source + " too"
		case writesDirectory && canHoldData(m.Source):
			return "the swarm writes to " + m.Source + ", or has its data"
		}
	}
	return ""
}

// isOnNode reports whether a volume's files are Docker's own, and not those of a plugin or another file system.
func isOnNode(m mount.Mount) bool {
	if m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil {
		return true
	}
	driver := m.VolumeOptions.DriverConfig
	return spec.VolumePlugin(driver.Name) == "" && len(driver.Options) == 0
}

func driverOption(m mount.Mount, key string) string {
	if isOnNode(m) {
		return ""
	}
	return m.VolumeOptions.DriverConfig.Options[key]
}

// canHoldData reports whether a path of a node may be more than a socket, a device, the kernel's, or the time zone.
func canHoldData(source string) bool {
	source = path.Clean(source) + "/"
	below := func(dir string) bool { return strings.HasPrefix(source, dir+"/") }
	system := []string{"/dev", "/proc", "/sys", "/run", "/var/run", "/etc/localtime", "/etc/timezone"}
	return !strings.HasSuffix(source, ".sock/") && !slices.ContainsFunc(system, below)
}
