package onleader

import "testing"

func TestUpdateFailsByServerErrors(t *testing.T) {
	for name, c := range map[string]struct {
		oldFirst, oldLast, fresh rate
		fails                    bool
	}{
		"only errors":                    {rate{0, 100}, rate{0, 120}, rate{9, 9}, true},
		"the old ones have gone at once": {rate{0, 100}, rate{0, 100}, rate{9, 9}, true},
		"one good answer":                {rate{0, 100}, rate{0, 120}, rate{8, 9}, false},
		"too few":                        {rate{0, 100}, rate{0, 120}, rate{2, 2}, false},
		"the database is down for both":  {rate{0, 100}, rate{20, 120}, rate{9, 9}, false},
		"nothing is known of the old":    {rate{}, rate{}, rate{9, 9}, false},
	} {
		u := update{totals: map[[2]string]*totals{{"n", "old"}: {false, c.oldFirst, c.oldLast}, {"n", "new"}: {true, c.fresh, c.fresh}}}
		if why := u.failure(); (why != "") != c.fails {
			t.Errorf("%s: %q", name, why)
		}
	}
}
