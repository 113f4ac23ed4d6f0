package api

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

func (s *Server) swarmInspect(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	m, err := s.info(ctx)
	if err != nil {
		return err
	}
	out := swarm.Swarm{}
	if out.ClusterInfo, err = s.cluster(ctx, m); err != nil {
		return err
	}
	for role, to := range map[string]*string{spec.RoleWorker: &out.JoinTokens.Worker, spec.RoleManager: &out.JoinTokens.Manager} {
		resp, err := s.c.Control.ShowToken(ctx, &shoalv1.ShowTokenRequest{Role: role})
		if err != nil {
			return err
		}
		*to = resp.Token
	}
	return ok(w, out)
}

// cluster is what all clients of managers may know of a cluster.
func (s *Server) cluster(ctx context.Context, m *shoalv1.InfoResponse) (swarm.ClusterInfo, error) {
	out := swarm.ClusterInfo{ID: m.GetCluster(), Spec: defaultSpec()}
	if err := s.withSettings(ctx, &out); err != nil {
		return out, err
	}
	ca, err := s.c.Control.ShowCA(ctx, &shoalv1.ShowCARequest{})
	if err != nil {
		return out, err
	}
	out.TLSInfo = tlsInfo(ca.Root)
	out.RootRotationInProgress = ca.Old != nil
	out.CreatedAt = time.UnixMilli(ca.Root.GetCreatedMs()).UTC()
	if out.UpdatedAt.IsZero() {
		out.UpdatedAt = out.CreatedAt
	}
	return out, nil
}

// tlsInfo is a root certificate as Docker's API has it.
func tlsInfo(root *shoalv1.ShowCAResponse_Root) (out swarm.TLSInfo) {
	c, err := x509.ParseCertificate(root.GetCertificate())
	if err != nil {
		return out
	}
	return swarm.TLSInfo{TrustRoot: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})), CertIssuerSubject: c.RawSubject, CertIssuerPublicKey: c.RawSubjectPublicKeyInfo}
}

func (s *Server) swarmInit(w http.ResponseWriter, r *http.Request) error {
	var in swarm.InitRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	if err := refuseCA(in.Spec); err != nil {
		return err
	}
	req := &shoalv1.InitRequest{AdvertiseAddr: in.AdvertiseAddr, SubnetSize: int32(min(in.SubnetSize, 64)), DataPathPort: int32(min(in.DataPathPort, 1<<16)), Autolock: in.AutoLockManagers || in.Spec.EncryptionConfig.AutoLockManagers, ForceNewCluster: in.ForceNewCluster}
	req.DataPathAddr = in.DataPathAddr
	req.AdvertiseAddr, req.ListenAddr, req.ControlPort = controlAddrs(in.AdvertiseAddr, in.ListenAddr)
	for _, p := range in.DefaultAddrPool {
		req.AddressPools = append(req.AddressPools, p.String())
	}
	m, err := s.info(r.Context())
	if err == nil && localState(m) == swarm.LocalNodeStateInactive {
		req.ForceNewCluster = false // there is nothing to recover, and Docker creates a swarm
	}
	if err == nil && req.GetForceNewCluster() && s.engineOf(m).managesAlone(r.Context(), req.GetAdvertiseAddr()) {
		return ok(w, m.GetNode().GetId()) // there are no others to leave behind
	}
	resp, err := s.c.Local.Init(r.Context(), req)
	if err != nil {
		return already(err)
	}
	if a := string(in.Availability); a != "" && a != spec.AvailabilityActive {
		if _, err := s.c.Control.UpdateNode(r.Context(), &shoalv1.UpdateNodeRequest{Ref: resp.Node.GetId(), Availability: &a}); err != nil {
			return err
		}
	}
	if err := s.firstSettings(r.Context(), resp.GetNode().GetId(), in.Spec); err != nil {
		return err
	}
	return ok(w, resp.Node.GetId())
}

// managesAlone reports whether this node is the only manager, works, and has the address that a request asks for.
func (e engine) managesAlone(ctx context.Context, addr string) bool {
	if !isManager(e.info) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	nodes, _, _ := e.Nodes(ctx)
	nodes = slices.DeleteFunc(nodes, func(n *shoalv1.NodeInfo) bool { return n.GetRole() != spec.RoleManager })
	if len(nodes) != 1 || nodes[0].GetId() != e.id() {
		return false
	}
	outer, _, _ := net.SplitHostPort(api.OuterAddr(nodes[0]))
	return net.ParseIP(addr) == nil || addr == outer
}

// controlAddrs takes the ports off the addresses of init and join, and returns the control port that they ask for.
// Clients send Docker's default port whether or not a user has asked for it, so that one stands for the agent's.
func controlAddrs(advertise, listen string) (_, _ string, port int32) {
	for _, addr := range []*string{&listen, &advertise} {
		host, text, err := net.SplitHostPort(*addr)
		if n, bad := strconv.ParseUint(text, 10, 16); err == nil && bad == nil {
			if *addr = host; n != 2377 {
				port = int32(n)
			}
		}
	}
	return advertise, listen, port
}

// already gives a node that is in a cluster Docker's status and words, which tools look for.
func already(err error) error {
	if connect.CodeOf(err) == connect.CodeFailedPrecondition {
		_, text := statusOf(err)
		if causeof.Error(err).Code == cause.InCluster {
			text = `This node is already part of a swarm. Use "docker swarm leave" to leave this swarm and join another one.`
		}
		return status(http.StatusServiceUnavailable, "%s", text)
	}
	return err
}

func (s *Server) swarmJoin(w http.ResponseWriter, r *http.Request) error {
	var in swarm.JoinRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	if len(in.RemoteAddrs) == 0 {
		return status(http.StatusBadRequest, "at least 1 RemoteAddr is required to join")
	}
	var errs []error
	for _, remote := range in.RemoteAddrs {
		req := &shoalv1.JoinRequest{Remote: remote, Token: in.JoinToken, DataPathAddr: in.DataPathAddr, Availability: string(in.Availability)}
		req.AdvertiseAddr, req.ListenAddr, req.ControlPort = controlAddrs(in.AdvertiseAddr, in.ListenAddr)
		_, err := s.c.Local.Join(r.Context(), req)
		if err == nil {
			w.WriteHeader(http.StatusOK)
			return nil
		}
		errs = append(errs, err)
		if code := connect.CodeOf(err); code != connect.CodeUnavailable && code != connect.CodeDeadlineExceeded {
			break
		}
	}
	return already(cmp.Or(errs[len(errs)-1], errors.Join(errs...)))
}

func (s *Server) swarmLeave(w http.ResponseWriter, r *http.Request) error {
	if m, err := s.info(r.Context()); err == nil && m.GetCluster() == "" { // and so its own containers stay
		return status(http.StatusServiceUnavailable, "This node is not part of a swarm")
	}
	req := &shoalv1.LeaveRequest{Force: flag(r, "force"), DeleteContainers: new(false)} // Docker's force keeps them
	if _, err := s.c.Local.Leave(r.Context(), req); err != nil {
		return already(err)
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

func (s *Server) swarmUnlockKey(w http.ResponseWriter, r *http.Request) error {
	resp, err := s.c.Control.UnlockKey(r.Context(), &shoalv1.UnlockKeyRequest{})
	if err != nil {
		return err
	}
	return ok(w, swarm.UnlockKeyResponse{UnlockKey: resp.Key})
}

func (s *Server) swarmUnlock(w http.ResponseWriter, r *http.Request) error {
	var in swarm.UnlockRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	if _, err := s.c.Local.Unlock(r.Context(), &shoalv1.UnlockRequest{Key: in.UnlockKey}); err != nil {
		return err
	}
	w.WriteHeader(http.StatusOK)
	return nil
}
