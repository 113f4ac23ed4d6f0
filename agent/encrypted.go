package agent

import (
	"context"
	"net"
	"net/netip"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	encryptionnode "github.com/shoalnet/shoal/internal/feature/encryption/onnode"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/node/listen"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// This file makes sure that a node which enters an encrypted cluster can encrypt.

// encrypts reports whether a new cluster sends its networks through WireGuard devices of their own. The mesh needs none,
// and neither does a node on its own.
func encrypts(r *shoalv1.InitRequest) (bool, error) {
	switch {
	case r.GetUnencrypted() && r.GetMesh():
		return false, apierr.Invalid("the mesh always encrypts: omit --mesh or --encrypt=false")
	case r.GetUnencrypted() && r.GetEncrypt():
		return false, apierr.Invalid("the request has both encrypt and unencrypted: set only one")
	}
	return !r.GetUnencrypted() && !r.GetMesh() && !r.GetSolo(), nil
}

// checkWireGuard returns why this node can't make WireGuard devices at an address. It changes nothing.
func (a *Agent) checkWireGuard(at netip.Addr) error {
	if err := encryptionnode.Available(a.cfg.WireGuard); err != nil {
		return err
	}
	for generation := range uint64(spec.MaxEncryptionKeys) {
		if _, err := net.InterfaceByName(overlay.WireGuardDev(generation)); err == nil {
			return nil // an earlier cluster has left the device, which holds a port
		}
	}
	for _, port := range []int{a.cfg.EncryptionPort, a.cfg.EncryptionPort + 1} {
		err := listen.CheckUDP("WireGuard", netip.AddrPortFrom(at, uint16(port)), "--encryption-port") //nolint:gosec // it is validated
		if err != nil {
			return err
		}
	}
	return nil
}

// cantInitEncrypted is the error of an init on a node that can't encrypt.
func cantInitEncrypted(why error) error {
	return apierr.Precondition("this node can't encrypt: %w; if you trust the network between the nodes, use 'shoal init --encrypt=false'", why)
}

// cantJoinEncrypted is the error of a join that would leave the node without the cluster's networks.
func cantJoinEncrypted(why error) error {
	return apierr.Precondition("this node has not joined, because it can't use the cluster's encrypted networks: %w", why)
}

// prove waits until encrypted packets pass, and lets the tasks begin.
func (m *member) prove(ctx context.Context) (warning string, err error) {
	warning, err = m.encryption.Prove(ctx, func(id string) *spec.Node {
		if a := m.assigned.Get(); a != nil {
			return a.Node(id)
		}
		return nil
	})
	if err == nil && m.proven != nil {
		close(m.proven)
	}
	return warning, err
}

// runTasks runs the node's tasks. A node that may still fail to join starts none, and leaves its own containers alone.
func (m *member) runTasks() {
	if m.proven != nil {
		select {
		case <-m.proven:
		case <-m.ctx.Done():
			return
		}
	}
	m.tasks.Run(m.ctx, m.self.Get().NodeID, m.assigned.Latest)
}
