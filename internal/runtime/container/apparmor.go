package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	profiles "github.com/containerd/containerd/v2/contrib/apparmor"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/apparmor"
	"github.com/containerd/containerd/v2/pkg/oci"
)

const (
	// defaultAppArmor names the profile of containers that name none. It is Docker's
	// default, under a name of Shoal's own.
	defaultAppArmor = "shoal-default"
	unconfined      = "unconfined"
)

// withAppArmor confines a container by an AppArmor profile, where the node has AppArmor
// and its programs: by the default, unless the user names another, or the container is
// privileged.
func withAppArmor(profile string, privileged bool) oci.SpecOpts {
	return func(_ context.Context, _ oci.Client, _ *containers.Container, s *oci.Spec) error {
		if profile == "" && privileged {
			profile = unconfined
		}
		switch {
		case profile != "" && profile != unconfined:
			// Without it the container would run with less protection than was asked for.
			if b, err := os.ReadFile("/sys/module/apparmor/parameters/enabled"); err != nil || len(b) == 0 || b[0] != 'Y' {
				return fmt.Errorf("AppArmor profile %s can't be applied: this node's kernel has no AppArmor, or it is switched off: leave out --security-opt apparmor=%s, or choose another node", profile, profile)
			}
			if all, err := os.ReadFile("/sys/kernel/security/apparmor/profiles"); err == nil && !strings.Contains("\n"+string(all), "\n"+profile+" (") {
				return fmt.Errorf("AppArmor profile %s is not loaded on this node: load it there with apparmor_parser", profile)
			}
		case !apparmor.HostSupports():
			profile = ""
		case profile == "":
			// Each time: a restart of AppArmor's service unloads it.
			if err := profiles.LoadDefaultProfile(defaultAppArmor); err != nil {
				return errors.Join(fmt.Errorf("AppArmor profile %s can't be loaded: try it without (--security-opt apparmor=%s)", defaultAppArmor, unconfined), err)
			}
			profile = defaultAppArmor
		}
		s.Process.ApparmorProfile = profile
		return nil
	}
}
