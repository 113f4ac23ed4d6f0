package nft

import (
	"errors"
	"fmt"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const tableOwner = 2 // NFT_TABLE_F_OWNER

// ownedSuffix ends the name of an owned table. The kernel rejects a whole file that names another process's table. But
// nft(8) prints names without quotes, so a saved copy names the table without this space. That second table belongs to
// nft's process, and ends with it.
const ownedSuffix = " "

// Owned is a table that only its socket can change. It outlasts 'nft flush ruleset', and ends with the process. It is
// for one goroutine at a time.
type Owned struct {
	family nftables.TableFamily
	name   string
	conn   *netlink.Conn
}

// Own creates the rule set as an owned table, in place of an ordinary one with its name.
func (r Ruleset) Own() (*Owned, error) {
	c, err := netlink.Dial(unix.NETLINK_NETFILTER, nil)
	if err != nil {
		return nil, fmt.Errorf("write nftables table %s: %w", r.Name, err)
	}
	o := &Owned{r.Family, r.Name + ownedSuffix, c}
	err = o.Change(func(t *Tx) {
		t.table = r.Name
		t.AddTable()
		t.DelTable()
		t.table = o.name
		t.addTable(tableOwner)
		r.addOver(t, &Table{}, func() {})
	})
	if err != nil {
		return nil, err
	}
	return o, nil
}

// Change commits what fill adds to a transaction. A failure ends the table, because the socket may have further answers.
func (o *Owned) Change(fill func(*Tx)) error {
	if o.Ended() {
		return fmt.Errorf("nftables table %s has ended", o.name)
	}
	t := Begin(o.family, o.name)
	fill(t)
	if err := t.commit(func() error { return t.sendBy(o.conn) }); err != nil {
		return errors.Join(err, o.Close())
	}
	return nil
}

// Rewrite makes the table like a rule set in one step, or ends it. Call it in the table's namespace.
func (o *Owned) Rewrite(r Ruleset) error {
	if o.Ended() {
		return fmt.Errorf("nftables table %s has ended", r.Name)
	}
	have, err := Read(o.family, o.name)
	if err != nil || have == nil {
		return errors.Join(fmt.Errorf("can't read nftables table %s", r.Name), err, o.Close())
	}
	return o.Change(func(t *Tx) { r.addOver(t, have, func() {}) })
}

// Has reports whether a set of the table has a key. Call it in the table's namespace.
func (o *Owned) Has(set string, key []byte) (bool, error) { return Has(o.family, o.name, set, key) }

// Ended reports whether the table is gone.
func (o *Owned) Ended() bool { return o.conn == nil }

// Close ends the table.
func (o *Owned) Close() (err error) {
	if o.conn != nil {
		err, o.conn = o.conn.Close(), nil
	}
	return err
}
