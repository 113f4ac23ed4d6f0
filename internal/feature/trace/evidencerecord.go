package trace

import (
	"fmt"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/evidence"
)

// fresh is how long the last connection of a way decides. After that, a failure is only a warning.
const fresh = time.Minute

func ago(ms int64) time.Duration { return (time.Duration(ms) * time.Millisecond).Round(time.Second) }

// memory is what the nodes of a path remember of its connections.
type memory struct {
	failing, working     story
	failedAgo, workedAgo int64 // the latest, in milliseconds; 0: never
	mixed, others        *shoalv1.SeenWay
}

// sooner returns the shorter of two ages, where 0 is never.
func sooner(a, b int64) int64 {
	if a == 0 || b != 0 && b < a {
		return b
	}
	return a
}

// memoryOf returns the latest failure and success of a path at each of its nodes.
func (t testimony) memoryOf(p *Path) (m memory) {
	for i, h := range p.hops {
		var failing, working *shoalv1.SeenWay
		for _, w := range t[h.node].GetWays() {
			e := w.GetLast().GetEnds()
			switch {
			case !p.leadsTo(e):
			case !p.startsAt(i, e):
				if i == 0 && h.req.GetOutside() && e.GetKind() == evidence.FromOutside && e.GetFrom() == "" && w.GetBroken() {
					m.others = w
				}
			case w.GetFailing():
				if failing == nil || w.GetFailedAgoMs() < failing.GetFailedAgoMs() {
					failing = w
				}
			case w.GetWorkedAgoMs() != 0 && (working == nil || e.GetServerTask() != ""):
				working = w
				fallthrough
			default:
				if w.GetMixed() && ago(w.GetFailedAgoMs()) < fresh/4 {
					m.mixed = w
				}
			}
		}
		// A later node may have left out the success that the first one has seen.
		noSuccessSince := m.workedAgo == 0 || failing.GetFailedAgoMs() < m.workedAgo+evidence.AnswerTimeout.Milliseconds()
		if failing != nil && (m.failing != nil || noSuccessSince) {
			m.failing, m.failedAgo = append(m.failing, view{h.node, failing.GetLast()}), sooner(m.failedAgo, failing.GetFailedAgoMs())
		}
		if i == 0 {
			m.workedAgo = working.GetWorkedAgoMs()
		}
		if working != nil && working.GetFailed() == 0 {
			m.working = append(m.working, view{h.node, working.GetLast()})
		}
	}
	return m
}

// refusedByClient reports whether the client's kernel has dropped the first answer. A trace takes that answer before TCP checks it.
func (v view) refusedByClient() bool {
	first, answer := v.GetSteps(), v.GetLater()
	return v.GetStage() == uint32(evidence.FirstAnswer) && v.GetEnd() == evidence.EndDropped && len(first) > 0 && len(answer) > 0 &&
		v.GetEnds().GetKind() == evidence.FromTask && v.GetEnds().GetFrom() == "" && answer[len(answer)-1].GetWhere() == first[0].GetWhere()
}

// byRecord judges a path by its real connections of the last minutes. answered says that a first packet has just passed.
func (c Cluster) byRecord(p *Path, answered bool, told testimony) {
	if p.Evidence == Seen && !p.Reaches {
		return
	}
	m := told.memoryOf(p)
	v := m.failing.culprit()
	handshake := func(conn *shoalv1.SeenConnection) bool { return conn.GetStage() <= uint32(evidence.FirstAnswer) }
	// The computed way knows better whether a program listens now, and what another node refuses.
	computable := v.GetEnd() == evidence.EndClosed || v.GetEnd() == evidence.EndRefused && v.GetPeer() != ""
	outdated := p.Reaches && handshake(v.SeenConnection) && (answered && !v.refusedByClient() || computable)
	switch {
	case v.GetStage() > 0 && !outdated && ago(m.failedAgo) <= fresh:
		computed := p.Verdict
		c.blame(p, m.failing, func(string) bool { return false })
		if p.Verdict != computed {
			p.Verdict += fmt.Sprintf(" (the last connection, %s ago)", ago(m.failedAgo))
			p.Hint += ". After a repair, connect again"
		}
		return
	case outdated && v.GetStage() > 0 && !computable && ago(m.failedAgo) < fresh/4:
		c.inquiry.miss("the last connection failed, %s ago: %s. Unless that has been repaired, use --live", ago(m.failedAgo), v.GetVerdict())
	case v.GetStage() > 0 && !outdated:
		p.warn(fmt.Sprintf("the last connection failed, %s ago: %s", ago(m.failedAgo), v.GetVerdict()), v.GetHint())
	case m.mixed != nil && (!answered || !handshake(m.mixed.GetLast())):
		p.warn("some connections fail: "+m.mixed.GetLast().GetVerdict(), m.mixed.GetLast().GetHint())
	case m.others != nil:
		p.warn("all connections of other clients fail: "+m.others.GetLast().GetVerdict(), m.others.GetLast().GetHint())
	}
	if p.Reaches && p.Evidence == "" && v.GetStage() == 0 && m.workedAgo != 0 && ago(m.workedAgo) <= fresh/6 && !told[p.hops[0].node].GetBusy() {
		c.confirm(p, m.working)
		if p.hops[0].req.GetOutside() { // the way to the node may have broken since
			p.Evidence = PartlySeen
		}
		c.inquiry.miss("what was seen is a connection of the last %s; later ones may not have come to the node", fresh/6)
	}
}
