package days

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/internal/testkit/records"
)

// manual returns the commands of the reference, like "svc.scale", and the flags of 'svc create' and 'svc update'.
// TestReference keeps that page true. The flags --label, --label-add and --label-rm count as one setting.
func manual(t *testing.T) map[string]bool {
	text, err := os.ReadFile("../../docs/reference/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	all, command := map[string]bool{}, ""
	for _, m := range regexp.MustCompile(`(?m)^##+ shoal (.*)|^  (?:-\w,|   ) (--[\w-]+)`).FindAllStringSubmatch(string(text), -1) {
		if m[1] != "" {
			command = strings.ReplaceAll(m[1], " ", ".")
			delete(all, strings.Fields(m[1])[0]) // a group is no command
			all[command] = true
		} else if command == "svc.create" || command == "svc.update" {
			all[setting(m[2])] = true
		}
	}
	return all
}

func setting(flag string) string {
	flag, _, _ = strings.Cut(flag, "=")
	return strings.TrimSuffix(strings.TrimSuffix(flag, "-add"), "-rm")
}

// used returns the commands, faults and settings in a seed's day.
func used(seed uint64) map[string]bool {
	all := map[string]bool{}
	for _, s := range plan.Generate(seed, steps).Steps {
		action, _ := s.Action()
		if action == "wait" && s.Fault() {
			continue // it isn't the command of that name
		}
		all[strings.ReplaceAll(action, " ", ".")] = true
		for _, word := range s.Words {
			if strings.HasPrefix(word, "--") && (action == "svc create" || action == "svc update") {
				all[setting(word)] = true
			}
		}
	}
	return all
}

func TestEveryCommandAndSetting(t *testing.T) {
	open, played := manual(t), map[string]bool{}
	for seed := range uint64(2000) {
		maps.Copy(played, used(seed))
		maps.Copy(played, used(plan.FirstRough+seed))
		maps.Copy(played, used(plan.FirstData+seed))
		maps.Copy(played, used(plan.FirstStandby+seed))
	}
	maps.DeleteFunc(open, func(name string, _ bool) bool { return played[name] })
	reason := ""
	for _, line := range lines(t, "testdata/left-out.txt") {
		if line[0] != ' ' {
			reason = line
			continue
		}
		for _, name := range strings.Fields(line) {
			if !open[name] || reason == "" {
				t.Errorf("left-out.txt: %s is a step, is listed twice, doesn't exist, or has no reason", name)
			}
			delete(open, name)
		}
	}
	if len(open) > 0 {
		t.Errorf("no step has %s: add one in integration/internal/days/plan, or a reason to testdata/left-out.txt", slices.Sorted(maps.Keys(open)))
	}
}

// A change of the generator changes the days of all seeds.
func TestFixedSeedsHaveTheMainSteps(t *testing.T) {
	played := map[string]bool{}
	for _, seed := range fixedSeeds {
		maps.Copy(played, used(seed))
	}
	for name := range strings.FieldsSeq(`stack.deploy stack.rm svc.scale svc.update svc.rollback svc.promote --canary --image
		image.load image.tag volume.move volume.export volume.prune node.update node.rm user.update
		--route route.renew route.config address.create address.move address.update address.rm --egress --backend
		net.create --network --ip net.rm net.update net.rotate-keys cluster.update --mode --reserve-cpu volume.import
		--stable-addresses node.promote crash sicken poweroff boot restart-agent powercut stop-server`) {
		if !played[name] {
			t.Errorf("no fixed seed has %s: choose other fixedSeeds", name)
		}
	}
}

func TestFixedSeedsHaveEachKindOfMount(t *testing.T) {
	var text string
	var mounts []string
	for _, seed := range fixedDataSeeds {
		day := plan.Generate(seed, steps)
		text, mounts = text+day.Scenario(""), append(mounts, day.Mounts()...)
	}
	for _, m := range records.Mounts {
		if !slices.Contains(mounts, string(m)) {
			t.Errorf("no fixed seed has a mount of the kind %s: choose other fixedDataSeeds", m)
		}
	}
	for _, words := range []string{"--compose", "step crash", "step cut", "step poweroff", "=drain @ops_report", "stack rollback", "secret update",
		"name: shop_externa}", "--name=ops_visit", "scale "} {
		if !strings.Contains(text, words) {
			t.Errorf("no fixed seed has %q: choose other fixedDataSeeds", words)
		}
	}
}
