// Package outlook finds what an upgrade to this version changes for the objects of a cluster.
package outlook

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/ownnames"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/model/earlier"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Cluster is what a cluster has before the upgrade.
type Cluster struct {
	Level        int
	Pools        []netip.Prefix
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

// finders has what changes for a cluster below each level.
var finders = []struct {
	below int
	code  string
	find  func(Cluster) []Change
}{
	{state.Level, "manager-down", Cluster.managersDown},
	{state.LevelData, "export-pauses", Cluster.pausedExports},
	{state.LevelData, "own-labels", eachService(Cluster.wrongLabels)},
	{state.LevelPaths, "affinity", eachService(Cluster.affinity)},
	{spec.LevelTeams, "grants", eachTeam(Cluster.grants)},
	{spec.LevelTeams, "more-rights", eachTeam(Cluster.moreRights)},
	{spec.LevelTeams, "shared-tag", eachTeam(Cluster.sharedTags)},
	{levels.Boot, "configs-on-disk", eachService(Cluster.configsOnDisk)},
	{spec.LevelRules, "job-waits", eachService(Cluster.jobWaits)},
	{spec.LevelRules, "image-first", eachService(Cluster.imageFirst)},
	{levels.V1_2, "earlier-rules", eachService(Cluster.earlierRules)},
	{levels.V1_2, "directories", eachService(Cluster.directories)},
	{levels.V1_2, "unnamed-volumes", eachService(Cluster.unnamedVolumes)},
	{levels.V1_2, "common-copies", eachService(Cluster.commonCopies)},
	{levels.V1_2, "other-copies", eachService(Cluster.otherCopies)},
	{levels.V1_2, "shared-storage", eachService(Cluster.sharedStorage)},
	{levels.V1_2, "mesh-isolation", Cluster.meshIsolation},
	{levels.V1_2, "update-order", Cluster.updateOrders},
	{levels.V1_2, "kept-names", Cluster.keptNames},
	{levels.V1_2, "short-names", Cluster.shortNames},
	{levels.V1_2, "services-first", Cluster.yieldedNames},
	{levels.V1_2, "open-routes", Cluster.openRoutes},
	{levels.V1_2, "attachable", Cluster.guestNetworks},
	{levels.V1_2, "worker-containers", Cluster.workersContainers},
	{levels.V1_2, "own-bridge", Cluster.containersOnDefault},
	{levels.V1_2, "leaves-default", eachService(Cluster.leavesDefault)},
	{levels.V1_2, "other-images", eachTeam(Cluster.othersImages)},
	{levels.V1_2, "stack-files", Cluster.stackFiles},
	{levels.V1_2, "loaded-image", eachService(Cluster.loadedImage)},
	{levels.V1_2, "job-runs", eachService(Cluster.jobRuns)},
	{levels.V1_2, "drain-fails", Cluster.failingDrains},
}

// Of returns the changes for a cluster. The result is never nil.
func Of(c Cluster) []Change {
	out := []Change{}
	for _, f := range finders {
		if c.Level >= f.below {
			continue
		}
		for _, ch := range f.find(c) {
			ch.Code = f.code
			out = append(out, ch)
		}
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

// written returns the one copy of a volume to which other services than one write, or nil.
func (c Cluster) written(volume, but string) (found *shoalv1.VolumeCopy) {
	for _, cp := range c.Copies {
		if cp.GetName() != volume || cp.GetMounted() || !slices.ContainsFunc(cp.GetWriters(), func(w string) bool { return w != but }) {
			continue
		}
		if found != nil {
			return nil
		}
		found = cp
	}
	return found
}

func (c Cluster) pausedExports() (out []Change) {
	for _, cp := range c.Copies {
		if len(cp.GetWriters()) > 0 && (len(out) == 0 || out[len(out)-1].Name != cp.GetName()) {
			out = append(out, Change{
				Kind: "volume", Name: cp.GetName(),
				Text: fmt.Sprintf("an export will pause %s for a moment. Without room for a copy, it fails if a file changes",
					spec.Few(cp.GetWriters())),
				Hint: "Add --temp-dir for a copy on another disk, or --no-pause for the earlier export.",
			})
		}
	}
	return out
}

func (Cluster) wrongLabels(v *spec.Service) (text, hint string) {
	_, err := ownnames.Labels(v.Spec.Labels, nil, ownnames.DockerService)
	if err == nil {
		_, err = ownnames.Labels(v.Spec.Task.Labels, nil, ownnames.Task)
	}
	if err == nil {
		return "", ""
	}
	return strings.ReplaceAll(err.Error(), "\n", "; "), "A service that is created anew with this label is refused."
}

func (c Cluster) affinity(v *spec.Service) (text, hint string) {
	ipvs := slices.ContainsFunc(c.Nodes, func(n spec.Node) bool { return n.DataPath == "ipvs" })
	if b := v.Spec.Balance; ipvs && (b.Affinity > 0 || b.Mode == spec.BalanceHash) {
		return "its clients can get another replica once", ""
	}
	return "", ""
}

func (c Cluster) grants(u spec.User) (text, hint string) {
	text = fmt.Sprintf("a new private subnet outside of %v will need a grant", c.Pools)
	if more := earlier.Grants(u, c.Pools, c.Networks, c.Services); len(more) > 0 {
		text = "gets the grants " + strings.Join(more, ", ") + " for what it has now; " + text
	}
	return text, "If its stacks need further subnets, run " + advice.AddGrant.For("subnet=CIDR", u.Name) + "."
}

// moreRights looks only for the usual ways to a node. The managers compare all settings.
func (c Cluster) moreRights(u spec.User) (text, hint string) {
	lacks := func(needed spec.Grant) bool {
		return !slices.ContainsFunc(u.Grants, func(text string) bool {
			g, err := spec.ParseGrant(text)
			return err == nil && g.Covers(needed)
		})
	}
	var locked []string
	for _, v := range c.Services {
		if u.Deploys(spec.StackOf(v.Spec.Labels)) && slices.ContainsFunc(neededGrants(v.Spec.Task), lacks) {
			locked = append(locked, v.Spec.Name)
		}
	}
	if len(locked) == 0 {
		return "", ""
	}
	return "can no longer change the image, secrets, configs and volumes of " + spec.Few(locked) + ", to which an admin has given more rights",
		"Grant what the service has, or let an admin make these changes."
}

func neededGrants(t spec.TaskSpec) (out []spec.Grant) {
	if t.Image == "" && len(t.Command) > 0 {
		out = append(out, spec.Grant{Kind: spec.GrantHostTask})
	}
	if t.Privileged {
		out = append(out, spec.Grant{Kind: spec.GrantPrivileged})
	}
	for _, name := range t.CapAdd {
		out = append(out, spec.Grant{Kind: spec.GrantCap, Value: spec.CapabilityName(name)})
	}
	for _, m := range t.Mounts {
		if m.Type == spec.MountBind {
			out = append(out, spec.BindGrant(m.Source, m.ReadOnly))
		}
	}
	return out
}

func (c Cluster) sharedTags(u spec.User) (text, hint string) {
	var images []string
	for _, v := range c.Services {
		stack := spec.StackOf(v.Spec.Labels)
		name, _, pinned := strings.Cut(v.Spec.Task.Image, "@")
		guest := pinned && slices.ContainsFunc(c.Users, func(o spec.User) bool { return o.Deploys(stack) })
		if !u.Deploys(stack) && !guest && u.Deploys(access.ImageStack(name, u.Stacks)) {
			images = append(images, fmt.Sprintf("%s, which service %s runs", name, v.Spec.Name))
		}
	}
	if len(images) == 0 {
		return "", ""
	}
	return "can no longer load a new image as " + strings.Join(images, "; "), "Give that service a tag of its own."
}

func (Cluster) configsOnDisk(v *spec.Service) (text, hint string) {
	if len(v.Spec.Task.Configs) == 0 {
		return "", ""
	}
	return "its nodes will keep its configs on disk, to start it after a boot without managers", "Put passwords into secrets."
}

func (c Cluster) jobWaits(v *spec.Service) (text, hint string) {
	for _, u := range v.VolumeUses(1) {
		if cp := c.written(u.Name, v.Spec.Name); cp != nil && u.Writes && v.Spec.Job() && !v.Spec.Global() {
			return fmt.Sprintf("its next run goes to the data of volume %s on %s, or waits, unless its constraints exclude that node",
				u.Name, cp.GetNodeName()), ""
		}
	}
	return "", ""
}

func (Cluster) imageFirst(v *spec.Service) (text, hint string) {
	if v.Spec.Task.Image == "" || v.Spec.Job() || v.InForce(v.Spec.UpdatePolicy()).Order != spec.StopFirst {
		return "", ""
	}
	return "an update will stop a replica only when the new image is on the node", ""
}
