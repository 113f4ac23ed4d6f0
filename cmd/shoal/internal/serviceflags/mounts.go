package serviceflags

import (
	"cmp"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// mountSettings are about a container's file systems.
var mountSettings = []setting{
	list{
		name: "mount", on: tasks, help: "attach a filesystem mount, type=…,source=…,target=… (repeatable)",
		add: variant{help: "add or update a mount, as in 'svc create --mount' (repeatable)"},
		rm:  variant{help: "remove a mount by its target (repeatable)"},
		put: addMounts(spec.ParseMount),
		remove: inContainer(func(c *spec.Container, targets []string) error {
			c.Mounts = slices.DeleteFunc(c.Mounts, func(m spec.Mount) bool {
				return slices.ContainsFunc(targets, m.At)
			})
			return nil
		}),
	},
	value[[]string]{
		name: "volume", short: "v", on: Run,
		help: "mount a volume, [SOURCE:]TARGET[:OPTIONS]; a source with a / is a path on the node (repeatable)",
		set:  addMounts(spec.ParseVolume),
	},
	list{
		name: "tmpfs", on: tasks, help: "mount a tmpfs, TARGET[:OPTIONS], like /run:size=64m (repeatable)",
		add: variant{help: "add or update a tmpfs mount, TARGET[:OPTIONS] (repeatable)"},
		rm:  variant{help: "remove a tmpfs mount by its target (repeatable)", order: late},
		put: addMounts(spec.ParseTmpfs),
		remove: inContainer(func(c *spec.Container, targets []string) error {
			c.Mounts = slices.DeleteFunc(c.Mounts, func(m spec.Mount) bool {
				return m.Type == spec.MountTmpfs && slices.ContainsFunc(targets, m.At)
			})
			return nil
		}),
	},
	value[bool]{
		name: "read-only", on: tasks, help: "mount the container's root filesystem as read only",
		set: inContainer(func(c *spec.Container, on bool) error { c.ReadOnly = on; return nil }),
	},
	value[string]{
		name: "shm-size", on: tasks, help: "size of /dev/shm, like 128m (default 64m)",
		update: variant{help: "size of /dev/shm, like 128m"},
		set: func(d *draft, size string) error {
			if err := d.parseBytes(&d.container.ShmSize, cmp.Or(size, "0")); err != nil {
				return err
			}
			return d.storeContainer()
		},
	},
	value[string]{
		name: "on-missing-volume", def: spec.MissingVolumeWait,
		help: "what a replica does if the node with its data can't take it: wait, " +
			"or empty (start elsewhere without the data)",
		choices: []string{spec.MissingVolumeWait, spec.MissingVolumeEmpty},
		set: func(d *draft, action string) (err error) {
			d.Spec.OnMissingVolume, err = spec.ParseOnMissingVolume(action)
			return err
		},
	},
}

// addMounts returns a function that adds mounts. In an update, a mount replaces the one that has its target.
func addMounts(parse func(string) (spec.Mount, error)) func(*draft, []string) error {
	return func(d *draft, mounts []string) error {
		c := &d.container
		for _, text := range mounts {
			m, err := parse(text)
			if err != nil {
				return err
			}
			if d.updating() {
				c.Mounts = slices.DeleteFunc(c.Mounts, func(o spec.Mount) bool { return o.At(m.Target) })
			}
			c.Mounts = append(c.Mounts, m)
		}
		return d.storeContainer()
	}
}
