package stack

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/shoalnet/shoal/internal/feature/jobs"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// This file reads the key x-shoal of a volume. The services that write to the volume get its settings.

// volumeSettings returns those of a volume of the files, by its key.
func (f *File) volumeSettings(stack, key string) (out spec.VolumeSettings, err error) {
	of := f.Project.Volumes[key]
	out.Name = scoped(stack, key, of.Name, bool(of.External))
	word := func(text string) (string, error) { return text, nil }
	backup := []shoalOption{
		wordOption("schedule", &out.Backup.Schedule, func(text string) (string, error) { _, err := jobs.Parse(text, ""); return text, err }),
		wordOption("repository", &out.Backup.Repository, word),
		wordOption("secret", &out.Backup.Secret, func(key string) (string, error) { return f.secretName(stack, key) }),
		{"keep", func(value any) error { out.Backup.Keep = keepText(value); return nil }},
	}
	err = setAll(reader.Get(f.model, "volumes", key, shoalKey), []shoalOption{
		wordOption("standby", &out.Standby, func(text string) (time.Duration, error) {
			if text == "false" { // YAML's off
				return 0, nil
			}
			return spec.ParseStandby(text)
		}),
		wordOption("failover", &out.AutoFailover, spec.ParseFailover),
		{"backup", func(value any) error {
			if err := setAll(value, backup); err != nil {
				return err
			}
			return out.Backup.Validate()
		}},
	})
	return out, err
}

// setAll reads a mapping of options, which may be nil.
func setAll(value any, options []shoalOption) error {
	given, ok := value.(map[string]any)
	var names []string
	for _, o := range options {
		names = append(names, o.name)
	}
	if !ok && value != nil {
		return fmt.Errorf("use a mapping with the keys %s", strings.Join(names, ", "))
	}
	for _, key := range slices.Sorted(maps.Keys(given)) {
		if !slices.Contains(names, key) {
			return fmt.Errorf("unknown key %s: use %s", key, strings.Join(names, ", "))
		}
	}
	for _, o := range options {
		if err := o.set(given[o.name]); err != nil {
			return fmt.Errorf("%s: %w", o.name, err)
		}
	}
	return nil
}

// keepText returns the key keep in the form of --keep. It can also be a mapping of periods.
func keepText(value any) string {
	counts, isMapping := value.(map[string]any)
	if !isMapping && value != nil {
		return fmt.Sprint(value)
	}
	var parts []string
	for _, period := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprint(period, "=", counts[period]))
	}
	return strings.Join(parts, ",")
}

// secretName returns the name that a secret of the files has in the cluster.
func (f *File) secretName(stack, key string) (string, error) {
	secret, ok := f.Project.Secrets[key]
	if !ok {
		return "", fmt.Errorf("secret %s is not defined: add it under the top-level secrets", key)
	}
	return scoped(stack, key, secret.Name, bool(secret.External)), nil
}

func writesTo(s types.ServiceConfig, key string) bool {
	return slices.ContainsFunc(s.Volumes, func(v types.ServiceVolumeConfig) bool {
		return v.Source == key && !v.ReadOnly && cmp.Or(v.Type, types.VolumeTypeVolume) == types.VolumeTypeVolume
	})
}

// checkVolumeSettings fails for each volume whose settings are wrong, or have no effect.
func (f *File) checkVolumeSettings(stack string) error {
	var errs []error
	for _, key := range f.Project.VolumeNames() {
		settings, err := f.volumeSettings(stack, key)
		if err == nil && settings == (spec.VolumeSettings{Name: settings.Name}) {
			continue
		}
		all := slices.AppendSeq(slices.Collect(maps.Values(f.Project.Services)), maps.Values(f.Project.DisabledServices))
		if err == nil && !slices.ContainsFunc(all, func(s types.ServiceConfig) bool { return writesTo(s, key) }) {
			err = errors.New("no service writes to the volume, so this has no effect: write it in the stack of one that does")
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: volume %s: %s: %w", f.sources.Place("volumes", key, shoalKey), key, shoalKey, err))
		}
	}
	return errors.Join(errs...)
}

// setVolumeSettings comes after setShoalOptions, because an automatic failover implies a single writer.
func setVolumeSettings(in ownSource, out *spec.ServiceSpec) error {
	out.Volumes = nil
	for _, v := range in.Volumes {
		if _, defined := in.file.Project.Volumes[v.Source]; defined && writesTo(in.ServiceConfig, v.Source) {
			settings, _ := in.file.volumeSettings(in.stack, v.Source) // checkVolumeSettings has reported that
			out.SetVolume(settings)
		}
	}
	return nil
}
