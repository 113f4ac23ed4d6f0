package api

import (
	"context"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/system"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/kernel/machine"
	"github.com/shoalnet/shoal/internal/runtime/registryauth"
	"github.com/shoalnet/shoal/spec"
)

// state is this node's part in a cluster, in Docker's words.
func localState(m *shoalv1.InfoResponse) swarm.LocalNodeState {
	switch {
	case m.GetCluster() == "":
		return swarm.LocalNodeStateInactive
	case m.Locked:
		return swarm.LocalNodeStateLocked
	case m.Node.GetAddr() == "":
		return swarm.LocalNodeStatePending
	}
	return swarm.LocalNodeStateActive
}

func (s *Server) info(ctx context.Context) (*shoalv1.InfoResponse, error) {
	return s.c.Local.Info(ctx, &shoalv1.InfoRequest{})
}

func isManager(m *shoalv1.InfoResponse) bool {
	return localState(m) == swarm.LocalNodeStateActive && m.Node.GetRole() == spec.RoleManager
}

// controls reports whether the node can change containers and networks by the managers' own calls.
func controls(m *shoalv1.InfoResponse) bool { return isManager(m) || m.GetSolo() }

// managers refuses what only a manager answers.
func (s *Server) managers(h handler) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		if err := s.needManager(r.Context()); err != nil {
			return err
		}
		return h(w, r)
	}
}

// needManager returns an error in Docker's words, unless this node is a manager.
func (s *Server) needManager(ctx context.Context) error {
	m, err := s.info(ctx)
	switch {
	case err != nil || isManager(m):
		return err
	case localState(m) == swarm.LocalNodeStateInactive:
		return status(http.StatusServiceUnavailable, `This node is not a swarm manager. Use "docker swarm init" or "docker swarm join" to connect this node to swarm and try again.`)
	case localState(m) == swarm.LocalNodeStateLocked:
		return status(http.StatusServiceUnavailable, `Swarm is encrypted and needs to be unlocked before it can be used. Please use "docker swarm unlock" to unlock it.`)
	}
	return status(http.StatusServiceUnavailable, "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager.")
}

// login tries a login at its registry. The client keeps it.
func (s *Server) login(w http.ResponseWriter, r *http.Request) error {
	var in registryauth.Auth
	if err := decode(r, &in); err != nil {
		return err
	}
	req := &shoalv1.RegistryLoginRequest{Auth: registryauth.Encode(in)}
	_, err := s.c.Node.RegistryLogin(r.Context(), req)
	if connect.CodeOf(err) == connect.CodeUnauthenticated {
		return status(http.StatusUnauthorized, "%s", message(err))
	}
	if err != nil {
		return err
	}
	return ok(w, registry.AuthResponse{Status: "Login Succeeded"})
}

func (s *Server) ping(w http.ResponseWriter, r *http.Request) error {
	h := w.Header()
	h.Set("Cache-Control", "no-cache, no-store, must-revalidate")
	h.Set("Pragma", "no-cache")
	h.Set("Content-Type", "text/plain; charset=utf-8")
	if m, err := s.info(r.Context()); err == nil {
		text := string(localState(m))
		if text == string(swarm.LocalNodeStateActive) {
			text += "/" + m.Node.GetRole()
		}
		h.Set("Swarm", text)
	}
	if r.Method == http.MethodHead {
		h.Set("Content-Length", "0")
		w.WriteHeader(http.StatusOK)
		return nil
	}
	_, err := w.Write([]byte("OK"))
	return err
}

func (s *Server) versionInfo(w http.ResponseWriter, _ *http.Request) error {
	v := system.VersionResponse{Platform: system.PlatformInfo{Name: "Shoal"}, Version: engineVersion, APIVersion: maxVersion, MinAPIVersion: minVersion, Os: "linux", Arch: runtime.GOARCH, GoVersion: runtime.Version(), KernelVersion: machine.Describe().Kernel}
	v.Components = []system.ComponentVersion{{Name: "Engine", Version: engineVersion, Details: map[string]string{"ApiVersion": maxVersion, "MinAPIVersion": minVersion, "Os": "linux", "Arch": runtime.GOARCH,
		"GoVersion": v.GoVersion, "KernelVersion": v.KernelVersion, "Experimental": "false", "GitCommit": "", "BuildTime": ""}},
		{Name: "Shoal", Version: s.version}}
	return ok(w, v)
}

func (s *Server) systemInfo(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	m, err := s.info(ctx)
	if err != nil {
		return err
	}
	host := m.GetMachine()
	out := system.Info{ID: m.Node.GetId(), Name: m.Node.GetName(), ServerVersion: engineVersion, DockerRootDir: m.DataDir, OSType: "linux", Architecture: docker.Arch(runtime.GOARCH), OperatingSystem: host.GetSystem(), KernelVersion: host.GetKernel(),
		NCPU: runtime.NumCPU(), MemTotal: host.GetMemory(), Driver: "overlayfs", DriverStatus: [][2]string{}, LoggingDriver: "json-file", CgroupDriver: "cgroupfs", CgroupVersion: "1", SystemTime: time.Now().Format(time.RFC3339Nano),
		MemoryLimit: true, SwapLimit: true, CPUCfsPeriod: true, CPUCfsQuota: true, CPUShares: true, CPUSet: true, PidsLimit: true, IPv4Forwarding: true, Labels: []string{}, Warnings: m.Problems, DefaultRuntime: "runc",
		Runtimes: map[string]system.RuntimeWithStatus{"runc": {Runtime: system.Runtime{Path: "runc"}}}, IndexServerAddress: "https://index.docker.io/v1/", SecurityOptions: []string{"name=seccomp,profile=builtin"},
		Plugins: system.PluginsInfo{Volume: append([]string{"local"}, m.GetVolumePlugins()...),
			Network: networkDrivers, Log: spec.LogDrivers()}}
	if strings.Contains(m.Limits, "v2") {
		out.CgroupVersion = "2"
	}
	for k, v := range m.Node.GetEngineLabels() {
		out.Labels = append(out.Labels, k+"="+v)
	}
	slices.Sort(out.Labels)
	own, _ := containersOf(ctx, s.c, "", "")
	for _, c := range own {
		out.Containers++
		switch {
		case c.Status() == container.StatePaused:
			out.ContainersPaused++
		case c.Active():
			out.ContainersRunning++
		default:
			out.ContainersStopped++
		}
	}
	if m.ContainersOk {
		out.Images = len(s.lazyImages(ctx)())
	}
	out.Swarm = swarm.Info{NodeAddr: m.Node.GetAddr(), LocalNodeState: localState(m), ControlAvailable: isManager(m), Error: strings.Join(m.Problems, "; ")}
	if m.Cluster != "" {
		out.Swarm.NodeID = m.Node.GetId()
	}
	if isManager(m) {
		// Without the others' answer this node still tells of itself.
		out.Swarm.Cluster = &swarm.ClusterInfo{ID: m.Cluster}
		if nodes, _, err := s.c.Nodes(ctx); err == nil {
			out.Swarm.Nodes = len(nodes)
			if c, err := s.cluster(ctx, m); err == nil {
				out.Swarm.Cluster, out.Warnings = &c, append(slices.Clone(out.Warnings), withoutEffect(c.Spec)...)
			}
			for _, n := range nodes {
				if n.Role == spec.RoleManager {
					out.Swarm.Managers++
					out.Swarm.RemoteManagers = append(out.Swarm.RemoteManagers, swarm.Peer{NodeID: n.Id, Addr: api.OuterAddr(n)})
				}
			}
		}
	}
	if out.Swarm.RemoteManagers == nil {
		for _, n := range m.GetManagers() {
			out.Swarm.RemoteManagers = append(out.Swarm.RemoteManagers, swarm.Peer{NodeID: n.Id, Addr: api.OuterAddr(n)})
		}
	}
	return ok(w, out)
}

// networkDrivers are those that every node knows.
var networkDrivers = []string{"bridge", "host", "ipvlan", "macvlan", "none", "overlay"}
