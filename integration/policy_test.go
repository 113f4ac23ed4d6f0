package integration

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

// TestPolicy: on a network that denies by default, a service is reached only by whom its rules
// name, also when its tasks are replaced. Who is refused learns it at once.
func TestPolicy(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create --policy deny shop")
	s.ok("node1", "shoal run -d --name stranger --network shop -- sleep 1000")
	s.ok("node1", "shoal svc create --name web --network shop --constraint node.name==node2 --listen-timeout 0 -- sleep 1000")
	s.whoami("db", 2, "--network shop --publish 8070:80 --allow-from web:80 --allow-from later")
	if got := s.ok("node1", "shoal svc inspect -f '{{json .Spec.AllowFrom}}' db"); got != `["service=web:80","service=later"]` {
		t.Errorf("the rules are %s", got)
	}
	web := s.running("web")[0].Name
	get := func(task, to string) error {
		begun := time.Now()
		r := s.on("node1", words("shoal exec "+task+" curl -sS -m 20 http://"+to+"/")...)
		if r.code != 0 && (time.Since(begun) > slow(4*time.Second) || !strings.Contains(r.err, "efused") && !strings.Contains(r.err, "onnect to")) {
			t.Errorf("%s to %s: neither allowed nor refused at once: %s", task, to, r.err)
		}
		if r.code != 0 {
			return fmt.Errorf("%s to %s: %s", task, to, r.err)
		}
		return nil
	}
	addrs := []string{"db"}
	for _, x := range s.running("db") {
		addrs = append(addrs, x.Attachments[0].Addrs[0])
	}
	for _, to := range addrs {
		if err := get(web, to); err != nil {
			t.Error(err)
		}
		if get("stranger", to) == nil {
			t.Errorf("a task that no rule names reaches db at %s", to)
		}
	}
	if r := s.on("node3", "curl", "-s", "-m", "20", "http://172.30.0.1:8070/"); r.code == 0 || r.code == 28 {
		t.Errorf("a client that no rule names at the published port: exit status %d", r.code)
	}
	if r := s.on("node1", "shoal", "trace", "stranger", "db:80"); !strings.Contains(r.out, "service db accepts connections only from service=web:80, service=later (--allow-from)") {
		t.Errorf("trace says: %s%s", r.out, r.err)
	}
	for want, line := range map[string]string{
		`(?m)^shop +web +db +80/tcp +[1-9][0-9]* +0$`:                    "shoal flows db",
		`(?m)^shop +stranger +db +80/tcp +[0-9]+ +[1-9]`:                 "shoal flows --refused shop",
		`"source": ?"web.1",\s+"destination": ?"db.[12]",\s+"port": ?80`: "shoal flows --tasks -o json",
	} {
		if r := s.on("node1", words(line)...); r.code != 0 || !regexp.MustCompile(want).MatchString(r.out) {
			t.Errorf("%s: exit status %d, want %s\n%s%s", line, r.code, want, r.out, r.err)
		}
	}
	// Other tasks of the same services, and a service that is created later.
	s.ok("node1", "shoal svc update --force db")
	s.ok("node1", "shoal svc update --allow-from-add 172.30.0.0/24:80 db")
	s.ok("node1", "shoal svc create --name later --network shop --listen-timeout 0 -- sleep 1000")
	for _, task := range []string{web, s.running("later")[0].Name} {
		if err := get(task, "db"); err != nil {
			t.Error(err)
		}
	}
	if get("stranger", "db") == nil {
		t.Error("a task that no rule names reaches the new tasks of db")
	}
	if r := s.on("node3", "curl", "-s", "-m", "20", "http://172.30.0.1:8070/"); r.code != 0 {
		t.Errorf("a client that a rule names at the published port: exit status %d", r.code)
	}
	for want, line := range map[string]string{
		`policy "closed": use allow or deny`: "shoal net create --policy closed x",
		"1 to 65535":                         "shoal svc update --allow-from-add web:http db",
		"brackets":                           "shoal svc update --allow-from-add 2001:db8::/32:80 db",
		"can't stand beside other rules":     "shoal svc update --allow-from-add none db",
	} {
		s.fails("node1", want, "%s", line)
	}
}
