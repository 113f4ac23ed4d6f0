package nl

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// Logged are the kinds whose notices [Stamp.Events] lists, but for routes of the host.
const Logged = Links | Addrs | Routes | Qdiscs

// Event is what one notice says. It lets a reader of many objects read only those that have changed.
type Event struct {
	Kind     Kind // 0: it is of nftables
	Gone     bool
	Replaces bool // a route has taken the place of another, which gets no notice
	Down     bool // of a link
	Dev      int  // index; 0: none, or several

	Name  string // of a link
	Addr  *Addr
	Route *Route

	// Table is set for nftables. So is Chain for a chain or its rule, Set for a set or its element, and Key for an element.
	Table, Chain, Set string
	Key               []byte
	Family            uint8 // of the table
}

// journal has the last events of a namespace. A copy stays valid while more are added.
type journal struct {
	events  []Event
	dropped uint64 // before the first
}

// maxEvents is how many events a journal has at least. After more, it is cheaper to read everything.
const maxEvents = 1024

func (j *journal) add(e Event) {
	if len(j.events) == 2*maxEvents {
		j.events, j.dropped = slices.Clone(j.events[maxEvents:]), j.dropped+maxEvents
	}
	j.events = append(j.events, e)
}

// Events returns what has happened between an earlier stamp and s, or false if that isn't known.
func (s Stamp) Events(before Stamp) ([]Event, bool) {
	from := before.log.dropped + uint64(len(before.log.events))
	if !s.comparable(before) || from < s.log.dropped || from-s.log.dropped > uint64(len(s.log.events)) {
		return nil, false
	}
	return slices.Clip(s.log.events[from-s.log.dropped:]), true
}

// Rules tells whether the rules of a chain of the stamps' table may have changed.
func (s Stamp) Rules(before Stamp, chain string) bool {
	return s.inTable(before, func(e Event) bool { return e.Set == "" && (e.Chain == chain || e.Chain == "") })
}

// Elems tells whether the elements of a set of the stamps' table may have changed.
func (s Stamp) Elems(before Stamp, set string) bool {
	return s.inTable(before, func(e Event) bool { return e.Chain == "" && (e.Set == set || e.Set == "") })
}

func (s Stamp) inTable(before Stamp, is func(Event) bool) bool {
	events, logged := s.Events(before)
	return s.Table(before) && (!logged || slices.ContainsFunc(events, func(e Event) bool { return e.Table == s.tableName && is(e) }))
}

// NextSweep returns when so many objects are to be read again although no notice has come. That only guards against
// changes that the kernel doesn't report, and so takes about the same small share of the time for any number.
func NextSweep(now time.Time, objects int) time.Time {
	const least, each, most = 20 * time.Second, 10 * time.Millisecond, 10 * time.Minute
	period := min(least+time.Duration(objects)*each, most)
	return now.Add(period + rand.N(period/2)) // not all namespaces in one pass
}

// routeEvent reads a notice of rtnetlink. The messages of links and of traffic control have the device's index at
// the same place (ifinfomsg and tcmsg, rtnetlink(7)).
func routeEvent(k Kind, typ, flags uint16, body []byte) Event {
	e := Event{Kind: k, Gone: typ == unix.RTM_DELLINK || typ == unix.RTM_DELADDR || typ == unix.RTM_DELROUTE}
	switch {
	case k == Addrs:
		if a, ok := parseAddr(body); ok {
			e.Addr, e.Dev = &a, a.Dev
		}
	case k == Routes:
		if r, ok := parseRoute(bytes.Clone(body)); ok {
			e.Route, e.Dev, e.Replaces = &r, r.Dev, flags&unix.NLM_F_REPLACE != 0
		}
	case len(body) >= unix.SizeofIfInfomsg:
		e.Dev = max(0, int(int32(binary.NativeEndian.Uint32(body[4:]))))
		if k == Links {
			e.Name = attr(body[unix.SizeofIfInfomsg:], unix.IFLA_IFNAME)
			e.Down = binary.NativeEndian.Uint32(body[8:])&unix.IFF_UP == 0
		}
	}
	return e
}

// nftEvent reads the attributes of a notice of nf_tables. The first is always the table (linux/netfilter/nf_tables.h).
func nftEvent(msg uint16, family byte, attrs []byte) Event {
	e := Event{Family: family, Table: attr(attrs, unix.NFTA_TABLE_NAME)}
	switch msg {
	case unix.NFT_MSG_NEWCHAIN, unix.NFT_MSG_DELCHAIN:
		e.Chain = attr(attrs, unix.NFTA_CHAIN_NAME)
	case unix.NFT_MSG_NEWRULE, unix.NFT_MSG_DELRULE:
		e.Chain = attr(attrs, unix.NFTA_RULE_CHAIN)
	case unix.NFT_MSG_NEWSET, unix.NFT_MSG_DELSET:
		e.Set = attr(attrs, unix.NFTA_SET_NAME)
	case unix.NFT_MSG_NEWSETELEM, unix.NFT_MSG_DELSETELEM: // a notice has one element
		e.Set = attr(attrs, unix.NFTA_SET_ELEM_LIST_SET)
		for _, typ := range []uint16{unix.NFTA_SET_ELEM_LIST_ELEMENTS, unix.NFTA_LIST_ELEM, unix.NFTA_SET_ELEM_KEY, unix.NFTA_DATA_VALUE} {
			attrs = attrBytes(attrs, typ)
		}
		e.Key = bytes.Clone(attrs)
	}
	return e
}
