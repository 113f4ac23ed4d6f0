package stack

import (
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/spec"
)

// choosePlatform keeps a service on the nodes of its key platform. Compose emulates a platform that the machine lacks, and
// Shoal doesn't. So a cluster without such a node runs its own variant of the image, with a warning.
func (c cluster) choosePlatform(v Service, posted *swarm.ServiceSpec) []string {
	if v.platform == "" {
		return nil
	}
	os, arch, _ := strings.Cut(v.platform, "/")
	if arch, _, _ = strings.Cut(arch, "/"); arch == "" && os != "linux" { // as in amd64
		os, arch = "linux", os
	}
	for _, n := range c.nodes {
		if spec.OnPlatform([]string{os + "/" + arch}, n.GetPlatform()) {
			posted.TaskTemplate.Placement.Platforms = []swarm.Platform{{OS: os, Architecture: arch}}
			return nil
		}
	}
	return []string{v.located(fmt.Errorf("platform %s is ignored, because no node has it: the nodes run their own variants "+
		"of the image", v.platform)).Error()}
}
