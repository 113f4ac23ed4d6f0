package control

import (
	"cmp"
	"context"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/spec"
)

// snapshotEntries is the default number of entries between two snapshots of the log.
const snapshotEntries = 8192

// ShowCluster returns what was fixed at init, and the settings.
func (s *service) ShowCluster(
	context.Context, *connect.Request[shoalv1.ShowClusterRequest],
) (*connect.Response[shoalv1.ShowClusterResponse], error) {
	resp := &shoalv1.ShowClusterResponse{}
	var managers []spec.Node
	err := s.h.Answer(func(st *state.State) error {
		managers = st.NodesWhere(func(n *spec.Node) bool { return n.Role == spec.RoleManager })
		c, _ := st.Cluster()
		set := st.Settings()
		key, _ := st.UnlockKey()
		resp.Cluster, resp.Autolock = clusterInfo(c), new(key != "")
		if step := st.Encryption().All; step != spec.EncryptDone {
			resp.Encrypting, resp.EncryptingWaits = step, s.Steps.Cluster(st)
		}
		resp.Settings = &shoalv1.ClusterSettings{
			TaskHistory: new(set.History()), SnapshotEntries: set.SnapshotEntries, TrailingEntries: set.TrailingEntries,
			Docker: set.Docker, Version: set.Version, UpdatedMs: set.Updated,
		}
		return nil
	})
	resp.UnlikeAutolock, resp.ManagersDown = s.m.Autolock().unlike(managers, resp.GetAutolock())
	return connect.NewResponse(resp), err
}

// UpdateCluster replaces the settings.
func (s *service) UpdateCluster(
	ctx context.Context, req *connect.Request[shoalv1.UpdateClusterRequest],
) (*connect.Response[shoalv1.UpdateClusterResponse], error) {
	in := cmp.Or(req.Msg.GetSettings(), &shoalv1.ClusterSettings{})
	cmd := &state.UpdateCluster{Version: req.Msg.GetVersion(), Settings: state.Settings{
		TaskHistory: in.TaskHistory, SnapshotEntries: in.GetSnapshotEntries(), TrailingEntries: in.GetTrailingEntries(),
		Docker: in.GetDocker(), Updated: time.Now().UnixMilli(),
	}}
	_, err := s.h.Propose(ctx, state.Command{UpdateCluster: cmd})
	return connect.NewResponse(&shoalv1.UpdateClusterResponse{}), err
}

// followSettings gives this manager's Raft the cluster's settings, once there are any.
func (m *Manager) followSettings() {
	var set state.Settings
	m.fsm.read(func(st *state.State) { set = st.Settings() })
	if set.Updated == 0 {
		return
	}
	now := m.raft.ReloadableConfig()
	want := now
	want.SnapshotThreshold = cmp.Or(set.SnapshotEntries, snapshotEntries)
	want.TrailingLogs = cmp.Or(set.TrailingEntries, raft.DefaultConfig().TrailingLogs)
	if want == now {
		return
	}
	if err := m.raft.ReloadConfig(want); err != nil {
		m.log.Warn("can't change Raft's settings", "error", err)
	}
}

// Trust returns the cluster's authority and tokens, as far as this manager has them.
func (m *Manager) Trust() (t *state.Trust) {
	m.fsm.read(func(st *state.State) { t = st.Trust() })
	return t
}
