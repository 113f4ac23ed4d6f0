package attached

import (
	"slices"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

func TestListAttachable(t *testing.T) {
	inCluster(t, func(c *cluster) {
		for _, k := range []struct {
			node, ref, names string
			want             answer
		}{
			{worker, "", "app default mine posted-open", allowed},
			{manager, "", "app closed default posted posted-open", allowed},
			{worker, "app", "app", allowed},
			{worker, "closed", "", forbidden("not manually attachable")},
		} {
			var names []string
			for _, n := range ask(c, k.want, c.ListAttachable, &shoalv1.ListAttachableRequest{Node: k.node, Ref: k.ref}).GetNetworks() {
				names = append(names, n.GetName())
				if len(n.GetLabels()) > 0 {
					c.t.Errorf("%s sees the labels of network %s", k.node, n.GetName())
				}
			}
			slices.Sort(names)
			if got := strings.Join(names, " "); got != k.names {
				c.t.Errorf("%s asks for %q: got %s, want %s", k.node, k.ref, got, k.names)
			}
		}
	})
}

func TestListAttached(t *testing.T) {
	inCluster(t, func(c *cluster) {
		a, theirs, job := c.attach(worker, "a"), c.attach(other, "theirs"), c.addTask("job", worker, nil)
		c.attach(worker, "b")
		for r, want := range map[*shoalv1.ListAttachedRequest]string{
			{}: "a b", {Owner: &shoalv1.Owner{Id: "b"}}: "b", {Task: a}: "a", {Task: theirs}: "", {Task: job}: "",
		} {
			r.Node = worker
			var names []string
			began := time.Now()
			for _, t := range ask(c, allowed, c.ListAttached, r).GetTasks() {
				names = append(names, t.GetName())
			}
			if got := strings.Join(names, " "); got != want || time.Since(began) > 0 {
				c.t.Errorf("%v: got %q after %s, want %q at once", r, got, time.Since(began), want)
			}
		}
	})
}

func TestListsWaitForNews(t *testing.T) {
	inCluster(t, func(c *cluster) {
		const soon = 100 * time.Millisecond
		task := c.task(c.attach(worker, "c"))
		seen := ask(c, allowed, c.ListAttachable, &shoalv1.ListAttachableRequest{Node: worker}).GetVersion()
		networks := func() int {
			return len(ask(c, allowed, c.ListAttachable, &shoalv1.ListAttachableRequest{Node: worker, Seen: seen}).GetNetworks())
		}
		tasks := func() int {
			return len(ask(c, allowed, c.ListAttached, &shoalv1.ListAttachedRequest{Node: worker, Task: task.ID, Seen: task.Version}).GetTasks())
		}
		create := func(n spec.Network) state.Command {
			return state.Command{CreateNetwork: &state.CreateNetwork{Network: n}}
		}
		for i, k := range []struct {
			list   func() int
			change state.Command
			took   time.Duration
			length int
		}{
			{networks, create(spec.Network{ID: "hidden", Name: "hidden", Unattachable: true}), awaitNetworks, 4},
			{networks, create(spec.Network{ID: "open", Name: "open"}), soon, 5},
			{tasks, create(spec.Network{ID: "more", Name: "more"}), awaitTask, 1},
			{tasks, state.Command{RenameTask: &state.RenameTask{Ref: task.ID, Name: "new"}}, soon, 1},
		} {
			began := time.Now()
			time.AfterFunc(soon, func() { _, _ = c.Propose(c.t.Context(), k.change) })
			if length := k.list(); length != k.length || time.Since(began) != k.took {
				c.t.Errorf("list %d has %d entries after %s, want %d after %s", i, length, time.Since(began), k.length, k.took)
			}
		}
	})
}

func TestOfferAddress(t *testing.T) {
	inCluster(t, func(c *cluster) {
		for _, k := range []struct {
			node, network, subnet, addr string
			want                        answer
		}{
			{worker, "app", "10.0.8.0/24", "10.0.8.254", allowed},
			{other, "app", "10.0.8.0/24", "10.0.8.253", allowed},
			{worker, "app", "ten", "", invalid("subnet")},
			{worker, "app", "10.0.9.0/24", "", invalid("has no subnet")},
			{worker, "closed", "10.0.9.0/24", "", forbidden("not manually attachable")},
			{manager, "closed", "10.0.9.0/24", "10.0.9.254", allowed},
			{worker, "app", "10.0.8.0/24", "10.0.8.252", allowed},
		} {
			r := &shoalv1.OfferAddressRequest{Node: k.node, Network: k.network, Subnet: k.subnet}
			if got := ask(c, k.want, c.OfferAddress, r).GetAddr(); got != k.addr {
				c.t.Errorf("%v: got %q, want %q", r, got, k.addr)
			}
		}
	})
}
