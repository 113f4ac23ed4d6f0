package claims

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/checksum"
	"github.com/shoalnet/shoal/spec"
)

// keptGiven is given.json: claims that the managers said to be right, and who asked.
type keptGiven struct {
	Cluster string      `json:"cluster"`
	Node    string      `json:"node"`
	Given   []keptClaim `json:"given"`
	Sum     string      `json:"sum,omitempty"` // see checksum.Compact
}

type keptClaim struct {
	On string `json:"on"` // node's ID
	spec.Endpoint
}

func encodeGiven(eps []spec.Endpoint, cluster, node string) ([]byte, error) {
	k := keptGiven{Cluster: cluster, Node: node, Given: []keptClaim{}}
	for _, e := range eps {
		k.Given = append(k.Given, keptClaim{e.Node, e})
	}
	b, err := json.Marshal(k)
	if err != nil {
		return nil, err
	}
	return checksum.Compact.Add(b), nil
}

func decodeGiven(b []byte, cluster, node string) ([]spec.Endpoint, error) {
	var k keptGiven
	if err := json.Unmarshal(b, &k); err != nil {
		return nil, fmt.Errorf("damaged: %w", err)
	}
	if err := checksum.Compact.Check(b, k.Sum); err != nil {
		return nil, err
	}
	if k.Cluster != cluster || k.Node != node {
		return nil, fmt.Errorf("it belongs to node %s in cluster %s", k.Node, k.Cluster)
	}
	var out []spec.Endpoint
	for _, c := range k.Given {
		c.Endpoint.Node = c.On
		out = append(out, c.Endpoint)
	}
	return out, nil
}

// Path returns the path of given.json.
func Path(dataDir string) string { return filepath.Join(dataDir, "given.json") }

// loadGiven takes what an agent before this one was told of claims. Without it nobody is
// known to have what he says, until a manager answers.
func (v *Verifier) loadGiven() {
	b, err := os.ReadFile(Path(v.cfg.DataDir))
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	var eps []spec.Endpoint
	if err == nil {
		eps, err = decodeGiven(b, v.cfg.Cluster, v.cfg.Node)
	}
	if err != nil {
		v.cfg.Log.Warn("no valid cache of address owners; using none until a manager responds", "file", Path(v.cfg.DataDir), "error", err)
		return
	}
	v.claims.remember(eps)
}

// Keep keeps what the managers said of claims, and at the end what they said last. It
// costs what there is, not what changed: less than a twentieth of the time goes into it.
func (v *Verifier) Keep(ctx context.Context) {
	const every, share = 2 * time.Second, 20
	defer v.saveGiven()
	for wait := sleep.UntilBeat(every); sleep.For(ctx, wait); {
		began := time.Now()
		v.saveGiven()
		wait = max(sleep.UntilBeat(every), share*time.Since(began))
	}
}

func (v *Verifier) saveGiven() {
	eps, news := v.claims.given()
	if !news {
		return
	}
	b, err := encodeGiven(eps, v.cfg.Cluster, v.cfg.Node)
	if err == nil {
		err = durable.WriteFile(Path(v.cfg.DataDir), b)
	}
	if v.cfg.Saved(err); err != nil {
		v.claims.keepAgain()
	}
}
