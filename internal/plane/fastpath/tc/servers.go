package tc

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/fastpath"
)

// shared are the maps of bpf/servers.h, by their names there.
type shared map[string]*ebpf.Map

// openShared returns the maps of a node. An earlier agent's maps are still there while the programs
// on its tasks' devices are, and tell which sockets it has balanced.
func openShared(node string) (shared, error) {
	object, err := loadSocket()
	if err != nil {
		return nil, err
	}
	s := shared{}
	for _, name := range []string{socketMapServers, socketMapCalls} {
		m := object.Maps[name]
		sum := sha256.Sum256(fmt.Appendln(nil, node, name, m.ValueSize))
		m.Name = fmt.Sprintf("%s%x", reserved.SocketMaps, sum[:4])
		if s[name], err = findMap(m); s[name] == nil && err == nil {
			s[name], err = ebpf.NewMap(m)
		}
		if err != nil {
			return nil, errors.Join(fmt.Errorf("eBPF map %s: %w", name, err), s.close())
		}
	}
	return s, nil
}

// findMap returns the kernel's map that has a spec's name and form, or nil.
func findMap(want *ebpf.MapSpec) (*ebpf.Map, error) {
	id, err := ebpf.MapGetNextID(0)
	for ; err == nil; id, err = ebpf.MapGetNextID(id) {
		m, err := ebpf.NewMapFromID(id)
		if err != nil {
			continue // gone, or not for us to see
		}
		if info, err := m.Info(); err == nil && info.Name == want.Name && want.Compatible(m) == nil {
			return m, nil
		}
		_ = m.Close()
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return nil, err
}

// ids tell the maps from others of the same names.
func (s shared) ids() (ids [2]ebpf.MapID, err error) {
	for i, name := range []string{socketMapServers, socketMapCalls} {
		info, err := s[name].Info()
		if err != nil {
			return ids, fmt.Errorf("eBPF map %s: %w", name, err)
		}
		ids[i], _ = info.ID()
	}
	return ids, nil
}

func (s shared) close() (err error) {
	for _, m := range s {
		err = errors.Join(err, m.Close())
	}
	return err
}

// word is an IPv4 address as the programs have it; 0 for none.
func word(a netip.Addr) uint32 {
	if !a.Is4() {
		return 0
	}
	return binary.NativeEndian.Uint32(a.AsSlice())
}

func addrOf(word uint32) netip.Addr {
	if word == 0 {
		return netip.Addr{}
	}
	return netip.AddrFrom4([4]byte(binary.NativeEndian.AppendUint32(nil, word)))
}

// setServer replaces or removes a server. If it can't be replaced it is removed, so that the rules take over.
func (s shared) setServer(w fastpath.Server) error {
	servers, v := s[socketMapServers], socketServer{Key: socketServerKey{Vni: w.VNI, Vip: word(w.VIP)}}
	var takers []nft.Share
	var drains []netip.Addr
	for _, b := range w.Backends {
		if b.Weight > 0 {
			takers = append(takers, nft.Share{Addr: b.Addr, Weight: b.Weight})
		} else {
			drains = append(drains, b.Addr)
		}
	}
	// Otherwise the first connections of all nodes would meet at one replica.
	rand.Shuffle(len(takers), func(i, j int) { takers[i], takers[j] = takers[j], takers[i] })
	slots := append(nft.Slots(nft.InTurn, takers), drains...)
	var err error
	if len(slots) > len(v.Slots) {
		err = fmt.Errorf("%d slots are more than %d", len(slots), len(v.Slots))
	} else if len(slots) > 0 {
		for i, a := range slots {
			v.Slots[i] = word(a)
		}
		v.Takers, v.Used, v.Turn = uint16(len(slots)-len(drains)), uint16(len(slots)), rand.Uint32N(fastpath.MaxSlots)
		if w.Random {
			v.Random = 1
		}
		if err = servers.Put(v.Key, &v); err == nil {
			return nil
		}
	}
	if derr := servers.Delete(v.Key); !errors.Is(derr, ebpf.ErrKeyNotExist) {
		err = errors.Join(err, derr)
	}
	return err
}

// readServers returns all servers, in order.
func (s shared) readServers() (out []fastpath.Server, err error) {
	var key socketServerKey
	var v socketServer
	all := s[socketMapServers].Iterate()
	for all.Next(&key, &v) {
		weights := map[netip.Addr]int{}
		for i, slot := range v.Slots[:min(int(v.Used), len(v.Slots))] {
			share := 0
			if i < int(v.Takers) {
				share = 1
			}
			weights[addrOf(slot)] += share
		}
		server := fastpath.Server{VNI: key.Vni, VIP: addrOf(key.Vip), Random: v.Random != 0}
		for _, a := range slices.SortedFunc(maps.Keys(weights), netip.Addr.Compare) {
			server.Backends = append(server.Backends, fastpath.Backend{Addr: a, Weight: weights[a]})
		}
		out = append(out, server)
	}
	if err := all.Err(); err != nil {
		return nil, fmt.Errorf("list the virtual IPs of sockets: %w", err)
	}
	slices.SortFunc(out, fastpath.Server.Compare)
	return out, nil
}
