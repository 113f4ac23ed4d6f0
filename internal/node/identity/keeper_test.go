package identity

import "testing"

func TestKeeperSavesOnlyChanges(t *testing.T) {
	dir, writes := t.TempDir(), 0
	k := NewKeeper(&Identity{Format: Format, NodeID: "a", Name: "old"}, dir, func(err error) {
		if writes++; err != nil {
			t.Error(err)
		}
	})
	rename := func(id *Identity) { id.Name = "new" }
	if first, second := k.Update(rename), k.Update(rename); !first || second || writes != 1 {
		t.Errorf("changed %t, then %t, with %d writes; want true, false and 1", first, second, writes)
	}
	if id, _, err := readIdentity(Path(dir)); err != nil || id.Name != "new" || k.Get().Name != "new" {
		t.Errorf("saved %+v, %v; kept %+v", id, err, k.Get())
	}
}
