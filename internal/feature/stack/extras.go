package stack

import (
	"path"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// checkExtras fails for a wrong tmpfs or device, which no schema checks.
func (f *File) checkExtras() error {
	for _, name := range f.Project.ServiceNames() {
		s := f.Project.Services[name]
		var err error
		s.Tmpfs, err = distinctTmpfs(s)
		if err != nil {
			return f.located(name, err)
		}
		for _, d := range s.Devices {
			if _, _, _, err := spec.ParseDevice(deviceText(d)); err != nil {
				return f.located(name, wrongItem("devices", d.Source, "%w", err))
			}
		}
		f.Project.Services[name] = s
		f.showExtras(s)
	}
	return nil
}

// distinctTmpfs returns the items of a service's tmpfs whose targets have no tmpfs yet.
func distinctTmpfs(s types.ServiceConfig) (out []string, _ error) {
	mounted := map[string]string{} // the types of the mounts, by their targets
	for _, v := range s.Volumes {
		mounted[path.Clean(v.Target)] = v.Type
	}
	for _, text := range s.Tmpfs {
		m, err := spec.ParseTmpfs(text)
		if err != nil {
			return nil, wrongItem("tmpfs", text, "%w", err)
		}
		switch kind, taken := mounted[m.Path()]; {
		case !taken:
			out, mounted[m.Path()] = append(out, text), spec.MountTmpfs
		case kind != spec.MountTmpfs:
			return nil, wrongItem("tmpfs", text, "%s has a tmpfs and another mount: remove one of them", m.Path())
		}
	}
	return out, nil
}

// showExtras makes the model show the tmpfs and the devices that a service has kept.
func (f *File) showExtras(s types.ServiceConfig) {
	model, _ := reader.Get(f.model, "services", s.Name).(map[string]any)
	var tmpfs, devices []any
	for _, t := range s.Tmpfs {
		tmpfs = append(tmpfs, t)
	}
	for _, d := range s.Devices {
		devices = append(devices, deviceText(d))
	}
	for key, list := range map[string][]any{"tmpfs": tmpfs, "devices": devices} {
		if model[key] = list; len(list) == 0 {
			delete(model, key)
		}
	}
}
