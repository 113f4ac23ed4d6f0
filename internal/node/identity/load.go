package identity

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/model/managerfiles"
	"github.com/shoalnet/shoal/internal/node/checksum"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Spare is a copy of the identity inside another file, for the case that node.json and its copy are lost.
type Spare struct {
	Path     string
	Identity *Identity // nil: the file has no valid one
}

// LostError says that the node was in a cluster, and no longer knows who it is
// there. To begin as a new node would be to forget what it runs.
type LostError struct{ why string }

// Error says how to get the node back.
func (e *LostError) Error() string {
	return "this node was in a cluster and no longer knows who it is there: " + e.why + ": restore node.json from a backup and start the agent anew, " +
		"or run 'shoal leave --force', which ends the node's tasks, and join again; until then its tasks run without names and changes"
}

// NewerError says that node.json is of a version to come.
type NewerError struct {
	path   string
	format int
}

func (e *NewerError) Error() string {
	return fmt.Sprintf("%s has format %d, this version of shoal reads %d: use the version that wrote it", e.path, e.format, Format)
}

// goneError is the path of a file that is not there.
type goneError string

func (e goneError) Error() string { return string(e) + " is gone" }

// Is makes it an os.ErrNotExist.
func (e goneError) Is(target error) bool { return target == os.ErrNotExist }

// readIdentity reads one file that node.json may be.
func readIdentity(path string) (*Identity, []byte, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil, goneError(path)
	} else if err != nil {
		return nil, nil, err
	}
	id := &Identity{}
	kept := struct {
		*Identity
		Sum *string `json:"sum"`
	}{Identity: id}
	switch err := json.Unmarshal(b, &kept); {
	case len(b) == 0:
		return nil, b, fmt.Errorf("%s is damaged: it is empty", path)
	case err != nil:
		return nil, b, fmt.Errorf("%s is damaged: %w", path, err)
	case kept.Sum != nil && checksum.Indented.Check(b, *kept.Sum) != nil: // versions of before write none
		return nil, b, fmt.Errorf("%s is damaged: wrong checksum", path)
	case id.Format > Format:
		return nil, b, &NewerError{path, id.Format}
	case id.Format != Format || id.NodeID == "" || id.Name == "":
		return nil, b, fmt.Errorf("%s is damaged: it has no node ID", path)
	}
	return id, b, nil
}

// Load finds out who this node is: by node.json, by its second copy, or by
// its spare; the certificate tells which of them are the
// node's. What can't be this node's node.json is put aside and replaced. A node that
// never was in a cluster is made anew when there is nothing.
//
// The error is a *LostError or *NewerError when the node was in a cluster and
// nothing says who it is there; the identity is then only what is known of it, and
// nothing is written.
//
// In a cluster a node keeps its name, whatever the host's or a flag's is by now:
// 'shoal node update --name' changes it. With an empty name fallback is asked for
// that of a new node.
func Load(dataDir, name string, fallback func() (string, error), spare Spare, log *slog.Logger) (*Identity, error) {
	path := Path(dataDir)
	creds, _, _ := readCredentials(dataDir, func(peer.Info) bool { return true })
	var info peer.Info
	if creds != nil {
		info, _ = creds.Info()
	}
	var best *Identity
	var rank int
	var from string
	offer := func(id *Identity, where string) {
		if r := id.fits(info); best == nil || r > rank {
			best, rank, from = id, r, where
		}
	}
	first, written, ferr := readIdentity(path)
	if first != nil {
		offer(first, path)
	}
	second, copied, serr := readIdentity(durable.CopyOf(path))
	if second != nil {
		offer(second, durable.CopyOf(path))
	}
	if spare.Identity != nil {
		offer(spare.Identity, spare.Path)
	}
	var newer *NewerError
	if errors.As(ferr, &newer) || best == nil && (creds != nil || wasMember(dataDir, spare)) {
		if newer == nil {
			ferr = &LostError{fmt.Sprintf("%v, %v, and %s says nothing of it", ferr, serr, spare.Path)}
		}
		id := &Identity{Format: Format, NodeID: info.ID, Name: name, Cluster: state.Cluster{ID: cmp.Or(info.Cluster, "unknown")}}
		if id.NodeID == "" {
			id.NodeID = spec.NewID()
		}
		if id.Name == "" {
			var err error
			if id.Name, err = fallback(); err != nil {
				return nil, err
			}
		}
		return id, ferr
	}
	if best == nil {
		host := ""
		if name == "" {
			var err error
			if name, err = fallback(); err != nil {
				return nil, err
			}
			if err := spec.ValidateName("node", name); err != nil {
				return nil, err
			}
			host = name
		}
		if !errors.Is(ferr, os.ErrNotExist) {
			log.Warn("can't read the node's identity; it was in no cluster, so creating a new one", "error", ferr)
		}
		id := &Identity{Format: Format, NodeID: spec.NewID(), Name: name, Host: host}
		if err := id.Save(dataDir); err != nil {
			return nil, fmt.Errorf("create the node's identity: %w", err)
		}
		return id, nil
	}
	save := false
	if best != first {
		if ferr == nil {
			ferr = fmt.Errorf("%s is of node %s in cluster %s, but the certificate belongs to another node", path, first.NodeID, cmp.Or(first.Cluster.ID, "none"))
		}
		log.Warn("can't read node.json; using another copy of the node's identity", "error", ferr, "from", from, "id", best.NodeID, "cluster", best.Cluster.ID)
		if !errors.Is(ferr, os.ErrNotExist) {
			if err := durable.PutAside(path); err != nil {
				log.Warn("can't rename the damaged node.json", "error", err)
			}
		}
		save = true
	}
	if name != "" && best.Name != name && best.Cluster.ID == "" {
		best.Name, save = name, true
	}
	if save {
		if err := best.Save(dataDir); err != nil {
			log.Warn("can't save the node's identity; continuing without it on disk", "error", err)
		}
	} else if !bytes.Equal(written, copied) {
		if err := durable.WriteCopy(path, written); err != nil {
			log.Warn("can't save the second copy of the node's identity; continuing without it", "error", err)
		}
	}
	return best, nil
}

// fits tells how well an identity goes with the node's certificate: 0 not at all, 1
// it may be the node's, 2 it is. Without a certificate any may be.
func (id *Identity) fits(info peer.Info) int {
	switch {
	case info.ID == "":
		return 1
	case id.NodeID != info.ID:
		return 0
	case id.Cluster.ID == info.Cluster:
		return 2
	case id.Cluster.ID == "": // a join that was cut short
		return 1
	}
	return 0
}

// wasMember tells that there are files of a node in a cluster.
func wasMember(dataDir string, spare Spare) bool {
	for _, p := range []string{peer.Path(dataDir), durable.CopyOf(peer.Path(dataDir)), managerfiles.Mark(dataDir), spare.Path} {
		if _, err := os.Lstat(p); err == nil {
			return true
		}
	}
	return false
}
