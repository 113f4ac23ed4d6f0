package control

import (
	backendsleader "github.com/shoalnet/shoal/internal/feature/backends/onleader"
	canaryleader "github.com/shoalnet/shoal/internal/feature/canary/onleader"
	encryptionleader "github.com/shoalnet/shoal/internal/feature/encryption/onleader"
	floatingleader "github.com/shoalnet/shoal/internal/feature/floating/onleader"
	imagesleader "github.com/shoalnet/shoal/internal/feature/images/onleader"
	lanleader "github.com/shoalnet/shoal/internal/feature/lan/onleader"
	meshleader "github.com/shoalnet/shoal/internal/feature/mesh/onleader"
	routesleader "github.com/shoalnet/shoal/internal/feature/routes/onleader"
	usersleader "github.com/shoalnet/shoal/internal/feature/users/onleader"
	volumesleader "github.com/shoalnet/shoal/internal/feature/volumes/onleader"
	"github.com/shoalnet/shoal/internal/leader"
)

// service is the Control service on the leader. Each part answers its own calls.
type service struct {
	m *Manager
	h *leader.Host

	*encryptionleader.Keys
	*encryptionleader.Steps
	*floatingleader.Addresses
	*imagesleader.Images
	*lanleader.LANs
	*meshleader.Board
	*routesleader.Routes
	*usersleader.Users
	*volumesleader.Volumes
}

// add lists a part. The manager calls those methods of it that leader.Parts has.
func add[T any](m *Manager, part T) T {
	m.parts = append(m.parts, part)
	return part
}

// buildParts creates the parts, and gives each what it needs of the others. It starts nothing.
func (m *Manager) buildParts() {
	h, cfg, s := m.host, m.cfg, &service{m: m, h: m.host}
	m.service = s

	s.Users = add(m, usersleader.New(h, s))
	s.Addresses = add(m, floatingleader.New(h, &m.fsm.events))
	s.Keys = add(m, encryptionleader.NewKeys(h))
	s.Steps = add(m, encryptionleader.NewSteps(h))
	s.Board = add(m, meshleader.New(h))
	s.LANs = add(m, lanleader.New(h, newNetwork))
	s.Routes = add(m, routesleader.New(h, cfg.DefaultIssuer, cfg.DNSCommand))
	s.Images = add(m, imagesleader.New(h, cfg.Peer.Credentials()))
	s.Volumes = add(m, volumesleader.New(h, volumesleader.Config{Confirm: m.confirm, StoreFetches: s.StoreFetches}))
	add(m, canaryleader.New(h))
	add(m, backendsleader.New(backendsleader.Config{
		Network: cfg.Outside, Read: h.Read, Changed: h.Changed, Propose: h.Propose, Behind: h.Reports.Behind, Log: h.Log,
	}))
}
