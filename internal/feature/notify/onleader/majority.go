package onleader

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/feature/notify/incidents"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
	"github.com/shoalnet/shoal/internal/model/managerfiles"
	"github.com/shoalnet/shoal/internal/model/notice"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// electionTime is how long the managers may lack a leader without a message. After its own start a manager waits
	// for bootTime, because the others may boot, too.
	electionTime = 8 * time.Second
	bootTime     = time.Minute
	doctorWait   = 10 * time.Second
	majorityKey  = "majority"
)

// WatchMajority reports that the managers have no leader, and that they have one again. It runs on every manager until
// ctx ends.
func (n *Notifier) WatchMajority(ctx context.Context) {
	patient := time.Now().Add(bootTime)
	if !n.awaitReceivers(ctx) {
		return
	}
	d := n.newDesk()
	d.inOffice = func() error { return nil }
	d.load, d.save = n.ownLedger()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { d.deliver(ctx) })
	for n.beat(ctx) {
		var found incidents.Survey
		switch id, _ := n.cfg.Leader(); {
		case id != "" || !n.hasReaders():
			patient = time.Now().Add(electionTime)
		case slices.ContainsFunc(d.load().Incidents, func(i notice.Incident) bool { return i.Ended == 0 }):
			found.Problems = []incidents.Problem{{Key: majorityKey}} // it was told
		case time.Now().After(patient):
			found.Problems = n.lostMajority(ctx)
			patient = time.Now().Add(electionTime)
		}
		if ctx.Err() == nil { // a manager that stops has no leader either
			_ = d.note(ctx, found) // ownLedger never fails
		}
	}
}

// lostMajority returns what doctor says of the managers, if this manager is the one to report it.
func (n *Notifier) lostMajority(ctx context.Context) []incidents.Problem {
	ctx, cancel := context.WithTimeout(ctx, doctorWait)
	defer cancel()
	p := incidents.Problem{
		Key: majorityKey, Title: "The managers have no leader", Text: "Nothing can be changed.", Hint: "run 'shoal doctor' on a manager",
	}
	var self spec.Node
	var nodes []spec.Node
	n.h.Read(func(st *state.State) {
		self, _ = st.NodeByID(n.cfg.Self)
		nodes = st.Nodes()
	})
	var unreached []string
	answer, _ := n.cfg.Agent.Node.Examine(rpc.OnNode(ctx, n.cfg.Self), &shoalv1.DoctorRequest{}) // without one, p stays
	for _, c := range answer.GetChecks() {
		if c.GetName() != "managers" {
			continue
		}
		unreached = append(unreached, cause.NodesOf(causeof.Check(c))...)
		if c.GetStatus() == problems.LevelError {
			p.Text, p.Hint = prose.Sentence(c.GetMessage()), c.GetHint()
		}
	}
	if id, _ := n.cfg.Leader(); id != "" || !firstOfRest(self, nodes, unreached) {
		return nil
	}
	return []incidents.Problem{p}
}

// firstOfRest reports whether a manager has the lowest ID among those that it still reaches.
func firstOfRest(self spec.Node, nodes []spec.Node, unreached []string) bool {
	return !slices.ContainsFunc(nodes, func(o spec.Node) bool {
		return o.Role == spec.RoleManager && o.ID < self.ID && !slices.Contains(unreached, o.Name)
	})
}

// ownLedger returns the access to a ledger in memory. Its copy on the disk is for the next agent. A disk that fails may
// be why there is no leader, so that holds no message up.
func (n *Notifier) ownLedger() (load func() notice.Ledger, save func(context.Context, notice.Ledger) error) {
	path, first := managerfiles.Notices(n.cfg.Dir), &notice.Ledger{}
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, first)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.h.Log.Warn("can't read which notifications were sent; one may be repeated", "file", path, "error", err)
	}
	var current atomic.Pointer[notice.Ledger]
	current.Store(first)
	load = func() notice.Ledger { return *current.Load() }
	return load, func(_ context.Context, l notice.Ledger) error {
		current.Store(&l)
		data, err := json.Marshal(l)
		if err == nil {
			err = durable.Replace(path, data)
		}
		if err != nil {
			n.h.Log.Warn("can't save which notifications were sent; one may be repeated", "file", path, "error", err)
		}
		return nil
	}
}
