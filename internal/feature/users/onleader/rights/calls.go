package rights

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/spec"
)

// Check refuses a request of the service Control that goes beyond the user's scope. Its other errors are the state's.
func (s *Scope) Check(request any) error {
	if err := s.check(request); err != nil {
		return err
	}
	return s.withinQuota(request)
}

func (s *Scope) check(request any) (err error) {
	switch r := request.(type) {
	case *shoalv1.CreateNetworkRequest:
		return s.createNetwork(r)
	case *shoalv1.RemoveNetworkRequest:
		n, err := s.st.Network(r.Ref)
		if r.Ref = n.ID; err != nil {
			return err
		}
		return s.mustOwn("network", n.Name, n.Labels)
	case *shoalv1.UpdateNetworkRequest:
		return s.updateNetwork(r)
	case *shoalv1.EncryptNetworkRequest:
		n, err := s.st.Network(r.Ref)
		if r.Ref = n.ID; err != nil {
			return err
		}
		if r.Cancel { // only admins turn encryption off
			return s.unclassified()
		}
		return s.mustOwn("network", n.Name, n.Labels)
	case *shoalv1.ConnectNetworkRequest:
		v, err := s.changeable(&r.Target)
		if err != nil {
			return err
		}
		a := &shoalv1.NetworkAttachment{Network: r.Network, Aliases: r.Aliases}
		err = s.attach(a, v.Spec.Task.Hostname, v)
		r.Network = a.Network
		return err
	case *shoalv1.DisconnectNetworkRequest:
		v, err := s.changeable(&r.Target)
		if err == nil && len(v.Spec.Networks) < 2 { // it would be on the default network then
			return s.attach(&shoalv1.NetworkAttachment{Network: spec.DefaultNetwork}, v.Spec.Task.Hostname, v)
		}
		return err
	case *shoalv1.CreateServiceRequest:
		r.Id = s.ownID(r.Id)
		return s.createService(r.Spec)
	case *shoalv1.UpdateServiceRequest:
		return s.updateService(r)
	case *shoalv1.RemoveServiceRequest:
		_, err := s.ownService(&r.Ref)
		return err
	case *shoalv1.StopTaskRequest:
		t, err := s.st.Task(r.Ref)
		if r.Ref = t.ID; err != nil {
			return err
		}
		return s.ownTask(t)
	case *shoalv1.CreateBlobRequest:
		return s.createBlob(r.Blob)
	case *shoalv1.ReplaceBlobRequest:
		return s.replaceBlob(r.Blob)
	case *shoalv1.UpdateBlobRequest:
		b, err := s.ownBlob(r.Kind, r.Ref)
		if r.Ref = b.ID; err == nil {
			r.Labels, err = s.keep(b.Labels, r.Labels)
		}
		return err
	case *shoalv1.RemoveBlobRequest:
		b, err := s.ownBlob(r.Kind, r.Ref)
		r.Ref = b.ID
		return err
	case *shoalv1.MoveVolumeRequest:
		r.Id = s.ownID(r.Id)
		return s.changeVolume(r.Name)
	case *shoalv1.RunBackupRequest:
		return s.backups(r.GetVolume(), nil)
	case *shoalv1.ListBackupsRequest:
		return s.backups(r.GetVolume(), r.GetFrom())
	case *shoalv1.RestoreBackupRequest:
		return s.restoreBackup(r)
	case *shoalv1.FindImageRequest:
		name, _, _ := strings.Cut(r.Image, "@")
		return access.MayUseImage(s.Images(), name)
	case *shoalv1.CheckChangesRequest:
		return nil // see CheckChange
	case *shoalv1.NoteDeployRequest:
		return s.ownLabels(map[string]string{spec.LabelStack: r.GetStack()})
	case *shoalv1.ShowFormerDeployRequest:
		return s.ownLabels(map[string]string{spec.LabelStack: r.GetStack()})
	}
	return s.unclassified()
}

func (s *Scope) unclassified() error {
	return access.Refusal("user %s may not do that: it needs the role admin", s.user.Name)
}

// CheckChange is Check for one step of a deploy, without the quota: see Excess.
func (s *Scope) CheckChange(ch *shoalv1.Change) error {
	switch {
	case ch.CreateNetwork != nil:
		return s.createNetwork(ch.CreateNetwork)
	case ch.CreateBlob != nil:
		return s.createBlob(ch.CreateBlob)
	case ch.ReplaceBlob != nil:
		return s.replaceBlob(ch.ReplaceBlob)
	case ch.CreateService != nil:
		return s.createService(ch.CreateService)
	case ch.UpdateService != nil:
		return s.updateService(&shoalv1.UpdateServiceRequest{Ref: ch.UpdateService.Name, Spec: ch.UpdateService})
	case ch.GetRequest() != nil:
		return s.updateService(ch.GetRequest())
	case ch.RemoveService != "":
		_, err := s.ownService(&ch.RemoveService)
		return err
	}
	return s.unclassified()
}

func (s *Scope) createNetwork(r *shoalv1.CreateNetworkRequest) (err error) {
	if r.Labels, err = s.claim(spec.GrantNetwork, r.Name, r.Labels, spec.LabelOwner); err != nil {
		return err
	}
	if cmp.Or(r.Driver, spec.DriverOverlay) != spec.DriverOverlay || access.ForAdmins(r.ProtoReflect()) != "" {
		return access.Refusal("user %s may create only overlay networks, which are on all nodes", s.user.Name)
	}
	usual := spec.Network{Options: map[string]string{spec.OptMulticast: ""}}.MulticastRate()
	if (spec.Network{Options: r.GetOptions()}).MulticastRate() > usual {
		return access.Refusal("user %s may not set %s above %d: it needs the role admin",
			s.user.Name, spec.OptMulticastRate, usual)
	}
	r.Id, r.Engine = s.ownID(r.Id), "" // it would take the name of an admin's bridge
	// Nodes route the virtual IPs of published ports, so a subnet could cut them off from a server.
	cluster, _ := s.st.Cluster()
	for _, text := range r.Subnets {
		p, _ := netip.ParsePrefix(text)
		if !slices.ContainsFunc(cluster.Pools, func(f netip.Prefix) bool { return f.Contains(p.Addr()) && f.Bits() <= p.Bits() }) {
			err = cmp.Or(err, s.needs(spec.GrantSubnet, text, "use the subnet %s, which is outside of the cluster's pools %v",
				text, cluster.Pools))
		}
	}
	return err
}

func (s *Scope) createBlob(b *shoalv1.Blob) (err error) {
	if b == nil || b.Kind != spec.GrantSecret && b.Kind != spec.GrantConfig {
		return s.unclassified()
	}
	b.Labels, err = s.claim(b.Kind, b.Name, b.Labels, spec.LabelOwner)
	return err
}

func (s *Scope) replaceBlob(b *shoalv1.Blob) error {
	old, err := s.ownBlob(b.GetKind(), b.GetName())
	if err == nil {
		b.Name = old.Name
		b.Labels, err = s.keep(old.Labels, b.Labels)
	}
	if err == nil {
		err = s.mayReplace(old)
	}
	return err
}

func (s *Scope) ownBlob(kind, ref string) (spec.Blob, error) {
	b, err := s.st.Blob(spec.BlobKind(kind), ref)
	if err != nil {
		return b, err
	}
	return b, s.mustOwn(kind, b.Name, b.Labels)
}

// ownService finds a service of the user's, and replaces ref by its ID.
func (s *Scope) ownService(ref *string) (spec.Service, error) {
	v, err := s.st.Service(*ref)
	if err != nil {
		return v, err
	}
	*ref = v.ID
	return v, s.mustOwn("service", v.Spec.Name, v.Spec.Labels)
}

func (s *Scope) ownTask(t spec.Task) error {
	v, _ := s.st.ServiceByID(t.Service)
	return s.mustOwn("task", t.Name, v.Spec.Labels)
}

// updateNetwork refuses to change who may join a network that a locked service is on.
func (s *Scope) updateNetwork(r *shoalv1.UpdateNetworkRequest) error {
	n, err := s.st.Network(r.GetRef())
	if err != nil {
		return err
	}
	r.Ref = n.ID
	if service := s.lockedUser(func(v *spec.Service) bool { return v.On(n.ID) }); service != "" {
		return s.dependedOn("network", n.Name, service)
	}
	return s.mustOwn("network", n.Name, n.Labels)
}
