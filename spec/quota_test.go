package spec

import "testing"

func FuzzQuota(f *testing.F) {
	for text, want := range map[string]string{
		"cpus=1.5": "1.5", " Memory = 8G": "8GiB", "memory=1536m": "1.5GiB", "ports=0": "0", "replicas=20": "20",
		"replicas": "", "replicas=-1": "", "replicas=1.5": "", "cpus=": "", "memory=much": "", "disks=1": "",
	} {
		kind, amount, err := ParseQuota(text)
		if (err == nil) != (want != "") || err == nil && (Quota{kind: amount}).Amount(kind) != want {
			f.Errorf("%q: got %d, %v; want %q", text, amount, err, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if kind, amount, err := ParseQuota(text); err == nil && (amount < 0 || Quota{kind: amount}.Amount(kind) == "") {
			t.Errorf("%q is %d", text, amount)
		}
	})
}

func TestStackOfName(t *testing.T) {
	stacks := []string{"Shop", "shop", "shop_admin", "pr-*", "*-ci"}
	for name, want := range map[string]string{
		"shop_web": "Shop", "SHOP_admin_db": "shop_admin", "shop": "", "shopping_web": "", "_web": "",
		"pr-12_web_1": "pr-12", "pr-12": "", "shop_x-ci_web": "shop_x-ci",
	} {
		if got := StackOfName(name, "_", stacks); got != want {
			t.Errorf("%s is of stack %q, want %q", name, got, want)
		}
	}
	if (User{Stacks: []string{"*"}}).Deploys("") {
		t.Error("the pattern * has the objects of no stack")
	}
}
