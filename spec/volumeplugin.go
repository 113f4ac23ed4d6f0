package spec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// Limits of volume plugins.
const (
	MaxVolumePlugins = 64       // that a node reports
	maxPluginOptions = 64 << 10 // bytes of a volume's options
)

var pluginRE = lazyPattern(`^[a-zA-Z0-9][a-zA-Z0-9_./:@-]{0,199}$`)

// VolumePlugin returns the name of the plugin that a volume driver stands for, or "" for the driver local.
// Docker's stack files may add the tag of a managed plugin, which is left out if it is "latest".
func VolumePlugin(driver string) string {
	if driver == "local" {
		return ""
	}
	return strings.TrimSuffix(driver, ":latest")
}

// ValidateVolumeDriver checks the name of a volume driver. "" stands for local.
func ValidateVolumeDriver(driver string) error {
	if driver != "" && (!pluginRE().MatchString(driver) || strings.Contains(driver, "..")) {
		return fmt.Errorf("volume driver %q: use local, or the name of a volume plugin", driver)
	}
	return nil
}

// ValidateDriverOptions checks the options of a volume. Only a plugin knows which options it has.
func ValidateDriverOptions(driver string, opts map[string]string) error {
	if VolumePlugin(driver) == "" {
		return ValidateVolumeOptions(opts)
	}
	size := 0
	for k, v := range opts {
		size += len(k) + len(v)
	}
	if size > maxPluginOptions {
		return fmt.Errorf("volume options of %d bytes: use %d at most", size, maxPluginOptions)
	}
	return nil
}

// NeedsLevel returns the feature level that the mount's driver needs.
func (m Mount) NeedsLevel() (level int, what string) {
	if VolumePlugin(m.Driver) != "" {
		return levels.V0_3, "driver " + m.Driver
	}
	return 0, ""
}

// VolumePlugins returns the sorted names of the plugins that the mounts name.
func (c Container) VolumePlugins() (out []string) {
	for _, m := range c.Mounts {
		if name := VolumePlugin(m.Driver); name != "" {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
