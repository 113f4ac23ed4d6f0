// Package outlook finds what an upgrade to this version changes for the objects of a cluster.
package outlook

import (
	"cmp"
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// Cluster is what a cluster has before the upgrade.
type Cluster struct {
	Level        int
	Nodes        []spec.Node
	Networks     []spec.Network
	Services     []spec.Service
	Tasks        []spec.Task // that are meant to run
	Copies       []*shoalv1.VolumeCopy
	FailOver     []string            // names of the services that start without their data by an old rule
	ImageVolumes map[string][]string // the VOLUMEs of images that run
	Users        []spec.User
	Shown        *shoalv1.ShowClusterResponse // nil unless an admin asks
	Loaded       map[string]string            // the digests of the services' tags that were loaded; nil unless an admin asks
}

// Change is one effect of the upgrade on one object.
type Change struct {
	Code string `json:"code"`
	Kind string `json:"kind"` // like cluster, node or service
	Name string `json:"name"`
	Text string `json:"text"`
	Hint string `json:"hint,omitempty"`
}

// finders has what changes for a cluster of the release before.
var finders = []struct {
	code string
	find func(Cluster) []Change
}{
	{"manager-down", Cluster.managersDown},
	{"earlier-rules", eachService(Cluster.earlierRules)},
	{"directories", eachService(Cluster.directories)},
	{"unnamed-volumes", eachService(Cluster.unnamedVolumes)},
	{"common-copies", eachService(Cluster.commonCopies)},
	{"other-copies", eachService(Cluster.otherCopies)},
	{"shared-storage", eachService(Cluster.sharedStorage)},
	{"mesh-isolation", Cluster.meshIsolation},
	{"encryption", Cluster.encryption},
	{"update-order", Cluster.updateOrders},
	{"kept-names", Cluster.keptNames},
	{"short-names", Cluster.shortNames},
	{"services-first", Cluster.yieldedNames},
	{"open-routes", Cluster.openRoutes},
	{"attachable", Cluster.guestNetworks},
	{"worker-containers", Cluster.workersContainers},
	{"own-bridge", Cluster.containersOnDefault},
	{"leaves-default", eachService(Cluster.leavesDefault)},
	{"other-images", eachTeam(Cluster.othersImages)},
	{"stack-files", Cluster.stackFiles},
	{"loaded-image", eachService(Cluster.loadedImage)},
	{"job-runs", eachService(Cluster.jobRuns)},
	{"drain-fails", Cluster.failingDrains},
}

// Of returns the changes for a cluster, first the nodes that this version refuses. The result is never nil.
func Of(c Cluster) []Change {
	out := append([]Change{}, c.TooOld()...)
	if c.Level >= levels.Current {
		return out
	}
	for _, f := range finders {
		for _, ch := range f.find(c) {
			ch.Code = f.code
			out = append(out, ch)
		}
	}
	return out
}

// TooOld returns a change for each node that is older than the release before this one.
func (c Cluster) TooOld() (out []Change) {
	for _, n := range c.Nodes {
		if n.Level >= levels.Lowest {
			continue
		}
		effect := "upgraded managers will refuse it, and replace its replicas"
		if n.Role == spec.RoleManager {
			effect = "an upgraded leader takes no changes while it is a manager"
		}
		out = append(out, Change{
			Code: "too-old", Kind: "node", Name: n.Name,
			Text: fmt.Sprintf("it runs version %s, which is older than %s: %s", cmp.Or(n.Build, "unknown"), levels.LowestVersion, effect),
		})
	}
	return out
}

// eachService asks find about each service. An empty text means that nothing changes for it.
func eachService(find func(Cluster, *spec.Service) (text, hint string)) func(Cluster) []Change {
	return func(c Cluster) (out []Change) {
		for i := range c.Services {
			if text, hint := find(c, &c.Services[i]); text != "" {
				out = append(out, Change{Kind: "service", Name: c.Services[i].Spec.Name, Text: text, Hint: hint})
			}
		}
		return out
	}
}

// eachTeam is eachService for the users with the role deploy.
func eachTeam(find func(Cluster, spec.User) (text, hint string)) func(Cluster) []Change {
	return func(c Cluster) (out []Change) {
		for _, u := range c.Users {
			if u.Role != spec.RoleDeploy {
				continue
			}
			if text, hint := find(c, u); text != "" {
				out = append(out, Change{Kind: "user", Name: u.Name, Text: text, Hint: hint})
			}
		}
		return out
	}
}

func (c Cluster) managersDown() (out []Change) {
	for _, n := range c.Nodes {
		if n.Role == spec.RoleManager && n.Status == spec.NodeDown {
			out = append(out, Change{
				Kind: "node", Name: n.Name, Text: "this manager is down, and the level rises only when it is upgraded or removed",
			})
		}
	}
	return out
}
