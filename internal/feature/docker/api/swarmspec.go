package api

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// defaultSpec returns the settings of a new swarm.
func defaultSpec() swarm.Spec {
	return swarm.Spec{
		Annotations:   swarm.Annotations{Name: "default", Labels: map[string]string{}},
		Orchestration: swarm.OrchestrationConfig{TaskHistoryRetentionLimit: new(int64(5))},
		Dispatcher:    swarm.DispatcherConfig{HeartbeatPeriod: 5 * time.Second},
		CAConfig:      swarm.CAConfig{NodeCertExpiry: peer.CertificateLife},
		Raft: swarm.RaftConfig{
			SnapshotInterval: 10000, KeepOldSnapshots: new(uint64(0)), LogEntriesForSlowFollowers: 500, ElectionTick: 10,
			HeartbeatTick: 1,
		},
	}
}

// withSettings adds what was given at init, and what has been changed since.
func (s *Server) withSettings(ctx context.Context, out *swarm.ClusterInfo) error {
	resp, err := s.c.Control.ShowCluster(ctx, &shoalv1.ShowClusterRequest{})
	if err != nil {
		return err
	}
	c, set := resp.GetCluster(), resp.GetSettings()
	_ = json.Unmarshal([]byte(set.GetDocker()), &out.Spec) // it is empty until a client has posted settings
	out.Spec.Orchestration.TaskHistoryRetentionLimit = new(set.GetTaskHistory())
	out.Spec.Raft.SnapshotInterval = cmp.Or(set.GetSnapshotEntries(), out.Spec.Raft.SnapshotInterval)
	out.Spec.EncryptionConfig.AutoLockManagers = resp.GetAutolock()
	out.Version.Index = set.GetVersion()
	out.SubnetSize, out.DataPathPort = uint32(c.GetSubnetSize()), uint32(c.GetDataPathPort())
	if set.GetUpdatedMs() > 0 {
		out.UpdatedAt = time.UnixMilli(set.GetUpdatedMs()).UTC()
	}
	out.DefaultAddrPool, err = api.Prefixes("address pool", c.GetAddressPools())
	return err
}

// mergedSpec returns a swarm's settings with those that a client has set. As in Docker, zero keeps what there is.
func mergedSpec(was, in swarm.Spec) swarm.Spec {
	was.Name = cmp.Or(in.Name, was.Name)
	if in.Labels != nil {
		was.Labels = in.Labels
	}
	history := &was.Orchestration.TaskHistoryRetentionLimit
	*history = cmp.Or(in.Orchestration.TaskHistoryRetentionLimit, *history)
	was.Dispatcher.HeartbeatPeriod = cmp.Or(in.Dispatcher.HeartbeatPeriod, was.Dispatcher.HeartbeatPeriod)
	was.CAConfig.NodeCertExpiry = cmp.Or(in.CAConfig.NodeCertExpiry, was.CAConfig.NodeCertExpiry)
	was.CAConfig.ForceRotate = cmp.Or(in.CAConfig.ForceRotate, was.CAConfig.ForceRotate)
	was.TaskDefaults.LogDriver = cmp.Or(in.TaskDefaults.LogDriver, was.TaskDefaults.LogDriver)
	r, n := &was.Raft, in.Raft
	r.SnapshotInterval = cmp.Or(n.SnapshotInterval, r.SnapshotInterval)
	r.KeepOldSnapshots = cmp.Or(n.KeepOldSnapshots, r.KeepOldSnapshots)
	r.LogEntriesForSlowFollowers = cmp.Or(n.LogEntriesForSlowFollowers, r.LogEntriesForSlowFollowers)
	r.ElectionTick, r.HeartbeatTick = cmp.Or(n.ElectionTick, r.ElectionTick), cmp.Or(n.HeartbeatTick, r.HeartbeatTick)
	return was
}

// leastCertExpiry is the shortest life of certificates that a swarm accepts.
const leastCertExpiry = 30 * time.Minute

// withoutEffect returns the warnings of docker info about settings that Shoal only keeps. The answers of init and
// update have no place for them.
func withoutEffect(in swarm.Spec) (warnings []string) {
	usual := defaultSpec()
	for _, s := range []struct {
		what    string
		has, is any
	}{
		{"--dispatcher-heartbeat", in.Dispatcher, usual.Dispatcher},
		{"--cert-expiry", in.CAConfig.NodeCertExpiry, usual.CAConfig.NodeCertExpiry},
		{"--max-snapshots", in.Raft.KeepOldSnapshots, usual.Raft.KeepOldSnapshots},
		{"ElectionTick", in.Raft.ElectionTick, usual.Raft.ElectionTick},
		{"HeartbeatTick", in.Raft.HeartbeatTick, usual.Raft.HeartbeatTick},
		{"TaskDefaults", in.TaskDefaults, usual.TaskDefaults},
	} {
		if !reflect.DeepEqual(s.has, s.is) {
			warnings = append(warnings, fmt.Sprintf("WARNING: the swarm's setting %s has no effect in Shoal", s.what))
		}
	}
	if life := in.CAConfig.NodeCertExpiry; life < leastCertExpiry {
		warnings = append(warnings, fmt.Sprintf("WARNING: a swarm rejects --cert-expiry %s, which is less than %s. Shoal's "+
			"certificates last %s: use 'docker swarm update --cert-expiry %[3]s'", life, leastCertExpiry, usual.CAConfig.NodeCertExpiry))
	}
	return warnings
}

// refuseCA refuses an authority other than the cluster's own.
func refuseCA(in swarm.Spec) error {
	if c := in.CAConfig; len(c.ExternalCAs) > 0 || c.SigningCACert != "" || c.SigningCAKey != "" {
		return status(http.StatusNotImplemented, "external certificate authorities are not supported: leave them out")
	}
	return nil
}

// storeSpec has the managers keep a swarm's settings, and follow those that Shoal has.
func (s *Server) storeSpec(ctx context.Context, in swarm.Spec, version uint64) error {
	set := &shoalv1.ClusterSettings{TaskHistory: in.Orchestration.TaskHistoryRetentionLimit, Docker: string(compact(in))}
	usual := defaultSpec().Raft
	if in.Raft.SnapshotInterval != usual.SnapshotInterval {
		set.SnapshotEntries = in.Raft.SnapshotInterval
	}
	if in.Raft.LogEntriesForSlowFollowers != usual.LogEntriesForSlowFollowers {
		set.TrailingEntries = in.Raft.LogEntriesForSlowFollowers
	}
	req := &shoalv1.UpdateClusterRequest{Settings: set, Version: version}
	_, err := s.c.Control.UpdateCluster(ctx, req)
	return err
}

// firstSettings stores the settings of init, and waits for a moment until the managers know what the node is.
func (s *Server) firstSettings(ctx context.Context, node string, in swarm.Spec) error {
	if want := mergedSpec(defaultSpec(), in); !reflect.DeepEqual(want, defaultSpec()) {
		if err := s.storeSpec(ctx, want, 0); err != nil {
			return fmt.Errorf("the cluster was created, but its settings were not stored: use 'docker swarm update': %w", err)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	for {
		n, err := s.node(ctx, node)
		known := err == nil && n.GetNanoCpus() > 0 && (n.GetContainers() || n.GetContainersWhy() != "")
		if known || !sleep.For(ctx, lookEvery) {
			return nil
		}
	}
}

// swarmUpdate changes the settings, and replaces tokens, the unlock key and the root certificate.
func (s *Server) swarmUpdate(w http.ResponseWriter, r *http.Request) error {
	var in struct {
		swarm.Spec
		EncryptionConfig struct{ AutoLockManagers *bool }
	}
	if r.ContentLength != 0 {
		if err := decode(r, &in); err != nil {
			return err
		}
	}
	version, err := strconv.ParseUint(cmp.Or(r.FormValue("version"), "0"), 10, 64)
	if err != nil {
		return status(http.StatusBadRequest, "invalid swarm version '%s'", r.FormValue("version"))
	}
	ctx := r.Context()
	m, err := s.info(ctx)
	if err = cmp.Or(err, refuseCA(in.Spec)); err != nil {
		return err
	}
	was, err := s.cluster(ctx, m)
	if err != nil {
		return err
	}
	want := mergedSpec(was.Spec, in.Spec)
	err = s.storeSpec(ctx, want, version)
	if err == nil {
		err = s.rotate(r, want.CAConfig.ForceRotate != was.Spec.CAConfig.ForceRotate)
	}
	if lock := in.EncryptionConfig.AutoLockManagers; err == nil && lock != nil && *lock != was.Spec.EncryptionConfig.AutoLockManagers {
		if _, err = s.c.Control.SetAutolock(ctx, &shoalv1.SetAutolockRequest{On: *lock}); err == nil {
			_, err = s.c.AwaitAutolock(ctx)
		}
	}
	if err == nil {
		w.WriteHeader(http.StatusOK)
	}
	return err
}

// rotate replaces the secrets that a request names, and with root the root certificate.
func (s *Server) rotate(r *http.Request, root bool) (err error) {
	ctx := r.Context()
	roles := map[string]string{"rotateWorkerToken": spec.RoleWorker, "rotateManagerToken": spec.RoleManager}
	for param, role := range roles {
		if flag(r, param) && err == nil {
			_, err = s.c.Control.RotateToken(ctx, &shoalv1.RotateTokenRequest{Role: role})
		}
	}
	if flag(r, "rotateManagerUnlockKey") && err == nil {
		_, err = s.c.Control.UnlockKey(ctx, &shoalv1.UnlockKeyRequest{Rotate: true})
	}
	if root && err == nil {
		_, err = s.c.Control.RotateCA(ctx, &shoalv1.RotateCARequest{})
	}
	return err
}
