package plan

import (
	"fmt"
	"slices"
	"strings"
)

// This file has the stack of a day of data. Its services have default settings, except for shorter delays.

// VolumeImage is the image that has a VOLUME, at VolumeDir.
const (
	VolumeImage = "localhost:1/shop/app:db"
	VolumeDir   = "/db/data"
)

// dataSecret is a secret that all services of a day of data have.
const dataSecret = "shop_key"

// The kinds of mounts, as package records names them. Each writer has the name of its kind.
const (
	volume     = "volume"
	external   = "external"
	perReplica = "per-replica"
	anonymous  = "anonymous"
	image      = "image"
	covered    = "covered"
	directory  = "directory"
	relative   = "relative"
	nfs        = "nfs"
	share      = "share"
	host       = "host"
)

// sources are the sources of each kind's mount in a stack file. The other kinds have none.
var sources = map[string]string{
	volume: volume, external: external, perReplica: perReplica, covered: covered, nfs: nfs,
	directory: "/srv/db", relative: "./uploads", share: "/mnt/nfs/share",
}

const nfsServer, nfsDevice = "addr=192.0.2.9", ":/db"

// dataName returns the name of a mount's data. It is that of its volume, if it has one. SLOT stands for the slot.
func dataName(mount string) string {
	if mount == perReplica {
		return "shop_partSLOT"
	}
	return "shop_" + mount
}

// variables returns those of a program that the observer of data follows. A job may have no mount.
func (v Service) variables() []string {
	env := []string{"OBSERVED=1", "ROLE=" + string(v.Role), fmt.Sprint("RELEASE=r", v.Release), "STOP=300ms"}
	if v.Role == Job {
		env = append(env, "ONCE=1")
	} else {
		env = append(env, "EVERY=300ms")
	}
	if v.Mount == "" {
		return env
	}
	return append(env, "MOUNT="+v.Mount, "VOLUME="+dataName(v.Mount)+v.Data, "FILE="+VolumeDir+"/records", "DATA="+v.access())
}

func (v Service) access() string {
	if v.ReadOnly {
		return "ro"
	}
	return "rw"
}

func (v Service) image() string {
	if v.Mount == image || v.Mount == covered {
		return VolumeImage
	}
	return Image(Teams[0])
}

// mountFlag returns the flag of 'svc create' with which a service gets the stack's data.
func (v Service) mountFlag() string {
	flag := fmt.Sprintf("--mount=target=/db,readonly=%t,", v.ReadOnly)
	switch v.Mount {
	case directory, share:
		return flag + "type=bind,source=" + sources[v.Mount]
	case nfs:
		flag += "volume-opt=type=nfs,volume-opt=device=" + nfsDevice + ",volume-opt=o=" + nfsServer + ","
	}
	return flag + "source=" + dataName(v.Mount)
}

func (s Stack) dataYAML() []byte {
	b := []byte("version: \"3.9\"\nservices:\n")
	var used []string
	for _, name := range s.names() {
		b = fmt.Appendf(b, "  %s:\n%s", name, s.Services[name].dataYAML(s.Compose))
		used = append(used, s.Services[name].Mount)
	}
	outside := dataName(external)
	if s.Mistyped {
		outside = strings.TrimSuffix(outside, "l")
	}
	var volumes []string
	for _, v := range [][2]string{
		{volume, ""}, {covered, ""}, {external, "external: true, name: " + outside}, {perReplica, `name: "shop_part{{.Task.Slot}}"`},
		{nfs, fmt.Sprintf("driver_opts: {type: nfs, device: %q, o: %q}", nfsDevice, nfsServer)},
	} {
		if s.Standbys && v[0] != nfs {
			v[1] = strings.TrimPrefix(v[1]+", x-shoal: {standby: 10s}", ", ")
		}
		if slices.Contains(used, v[0]) {
			volumes = append(volumes, v[0]+": {"+v[1]+"}")
		}
	}
	return fmt.Appendf(b, "volumes: {%s}\nsecrets: {%s: {external: true}}\n", strings.Join(volumes, ", "), dataSecret)
}

func (v Service) dataYAML(compose bool) string {
	env := v.variables()
	if compose {
		env = append(env, "COMPOSE=1")
	}
	text := fmt.Sprintf("    image: %s\n    environment: {%s\"}\n    secrets: [%s]\n",
		v.image(), strings.ReplaceAll(strings.Join(env, `", `), "=", `: "`), dataSecret)
	if source := sources[v.Mount]; source != "" {
		text += fmt.Sprintf("    volumes: [\"%s:/db:%s\"]\n", source, v.access())
	} else if v.Mount == anonymous {
		text += "    volumes: [/db]\n"
	}
	if v.Role == Job {
		return text + "    deploy: {mode: replicated-job, replicas: 1}\n"
	}
	restart := ", restart_policy: {delay: 100ms}"
	if compose {
		text, restart = text+"    restart: always\n", ""
	}
	return text + fmt.Sprintf("    deploy: {replicas: %d%s, update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}\n", v.Replicas, restart)
}
