package identity

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// errOldData is what an agent says of a data directory whose cluster had no
// certificates yet. Nothing in it is changed: the version that wrote it can go on.
type errOldData struct{ dir, cluster string }

func (e *errOldData) Error() string {
	return fmt.Sprintf("data directory %s is of cluster %s, which was made before nodes had certificates, and this version can't take part in it: "+
		"run 'shoal leave --force' on every node, then 'shoal init' on one and 'shoal join' on the others", e.dir, e.cluster)
}

// LoadCredentials reads what a node of a cluster shows to the others.
func LoadCredentials(dataDir string, id *Identity, log *slog.Logger) (*peer.Credentials, error) {
	path := peer.Path(dataDir)
	c, was, err := readCredentials(dataDir, func(i peer.Info) bool { return i.ID == id.NodeID && i.Cluster == id.Cluster.ID })
	if errors.Is(err, os.ErrNotExist) {
		if id.CA == "" {
			return nil, &errOldData{dataDir, id.Cluster.ID}
		}
		return nil, fmt.Errorf("the node's certificate %s is missing: restore it from a copy, or run 'shoal leave --force' and join again", path)
	}
	if err != nil {
		return nil, err
	}
	if info, ok := c.Info(); !ok || info.ID != id.NodeID || info.Cluster != id.Cluster.ID {
		return nil, fmt.Errorf("the certificate in %s is of node %s in cluster %s, and this is node %s in cluster %s: restore the right one from a copy, or run 'shoal leave --force' and join again",
			path, info.ID, info.Cluster, id.NodeID, id.Cluster.ID)
	}
	if was != nil {
		log.Warn("using the second copy of the node's certificate", "error", was)
	}
	if was != nil || !sameFiles(path, durable.CopyOf(path)) {
		if err := c.Save(path); err != nil {
			log.Warn("can't save the node's certificate; continuing without it on disk", "error", err)
		}
	}
	return c, nil
}

// readCredentials reads the node's certificate, or its second copy when the first
// can't be read or is not right; was is then why. When neither is right, it is the
// first that can be read.
func readCredentials(dataDir string, right func(peer.Info) bool) (c *peer.Credentials, was, err error) {
	path := peer.Path(dataDir)
	if c, err = peer.Load(path); err == nil {
		info, _ := c.Info()
		if right(info) {
			return c, nil, nil
		}
		was = fmt.Errorf("%s is of node %s in cluster %s", path, info.ID, info.Cluster)
	} else {
		was = err
	}
	second, serr := peer.Load(durable.CopyOf(path))
	if serr != nil {
		return c, nil, err
	}
	if info, _ := second.Info(); right(info) || c == nil {
		return second, was, nil
	}
	return c, nil, nil
}

// sameFiles tells whether two files can be read and have the same content.
func sameFiles(a, b string) bool {
	x, errX := os.ReadFile(a)
	y, errY := os.ReadFile(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}

// Certify signs the first node's own certificate.
func Certify(creds *peer.Credentials, root *peer.Root, id *Identity, serial uint64) error {
	der, err := root.Sign(creds.Signer().Public(), peer.Subject{ID: id.NodeID, Role: spec.RoleManager, Cluster: id.Cluster.ID, Serial: serial})
	if err != nil {
		return err
	}
	return creds.Set(append([][]byte{der}, root.Chain()...), [][]byte{root.Cert.Raw})
}
