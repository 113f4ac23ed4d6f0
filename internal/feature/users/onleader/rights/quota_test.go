package rights

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/spec"
)

func (w *world) quota(kind string, most int64) *world {
	w.user.Quota = spec.Quota{kind: most}
	return w
}

func resources(text string) string { return "task {resources {" + text + "}}" }

func TestWhatCountsAsUsage(t *testing.T) {
	fresh := worlds(t)
	usage := func(rule string, w *world) { w.golden.Check(rule, goldentest.Fields(w.scope().Usage().Amounts)) }
	usage("own networks count with their IPv4 addresses", fresh().service("blog_web").apply(state.Command{CreateNetwork: &state.CreateNetwork{
		Network: spec.Network{ID: "id-dual", Name: "shop_dual", Labels: of("shop"), Subnets: prefixes("10.9.0.0/28", "fd00::/64")}}}))
	usage("limits count for each replica, and ports once", fresh().service("shop_web", `replicas: 3 ports {target: 80 protocol: "tcp" mode: "ingress"} ports {target: 81 protocol: "tcp" mode: "ingress"}`,
		resources("nano_cpus: 2000000000 memory: 10000000")).service("shop_db"))
	usage("reservations count without a limit", fresh().service("shop_web", "replicas: 2", resources("reserve_nano_cpus: 1000000000 reserve_memory: 10000000")))
	usage("a guest takes an address for each replica and its VIP", fresh().service("shop_web", "replicas: 3", on("proxy"), on("blog_net"), on("shop_net")))
	usage("the host's network has no addresses", fresh().service("shop_web", on("host")))
	usage("a global service runs on the nodes that it fits", fresh().node(spec.Node{Name: "n2"}).node(spec.Node{Name: "n3"}).
		service("shop_web", `mode: "global" constraints: "node.hostname!=n2"`))
	usage("a job runs as many as it may at a time", fresh().service("shop_a", `mode: "replicated-job" replicas: 9 max_concurrent: 2`).
		service("shop_b", `mode: "replicated-job" replicas: 30`))
	usage("a canary counts with the greater of each amount", fresh().service("shop_web", "replicas: 2", resources("nano_cpus: 3000000000 memory: 10000000")).
		canary("shop_web", "replicas: 2", resources("nano_cpus: 1000000000 memory: 20000000")))
}

func TestQuota(t *testing.T) {
	fresh := worlds(t)
	type update = shoalv1.UpdateServiceRequest
	small, large := resources("memory: 10485760"), resources("memory: 31457280")
	const limit = 20 << 20

	fresh().service("shop_web", "replicas: 2").quota(spec.QuotaReplicas, 4).
		create("a new service may fill the quota", "replicas: 2").
		create("but not exceed it", "replicas: 3").
		create("max_concurrent limits only jobs", "replicas: 3 max_concurrent: 1").
		ask("scaling replaces the service's own amount", &update{}, `ref: "shop_web" replicas: 4`).
		ask("and is limited", &update{}, `ref: "shop_web" replicas: 5`).
		ask("a spec without a name is still that service's", &update{Ref: "shop_web", Spec: fresh().specOf("", "replicas: 4")}).
		ask("other calls have no quota", &shoalv1.RemoveServiceRequest{Ref: "shop_web"}).
		quota(spec.QuotaReplicas, 1).
		ask("above the quota, all that adds nothing is allowed", &update{}, `ref: "shop_web" replicas: 2`)
	fresh("attach").quota(spec.QuotaReplicas, 1).create("a service that only selects containers has no replicas", `replicas: 3 attach: "label=x"`)

	fresh().service("shop_web", large).update("shop_web", small).quota(spec.QuotaMemory, limit).
		ask("a rollback counts as the previous spec", &update{}, `ref: "shop_web" rollback: true`).
		ask("which counts for no other request", &update{}, `ref: "shop_web" replicas: 2`).
		canary("shop_web", small, image("nginx:2")).
		ask("nor for the rollback of a canary", &update{}, `ref: "shop_web" rollback: true`)
	fresh().service("shop_web", small).update("shop_web", large).quota(spec.QuotaMemory, limit).
		ask("a rollback to a smaller spec makes room for replicas", &update{}, `ref: "shop_web" rollback: true replicas: 2`)
	fresh().service("shop_web", small).quota(spec.QuotaMemory, limit).
		ask("a rollback without a previous spec changes nothing", &update{}, `ref: "shop_web" rollback: true`)
	w := fresh().service("shop_web", large).quota(spec.QuotaMemory, 30<<20)
	w.change("a new spec replaces the old one", "shop_web", small, "replicas: 3").
		ask("but a canary runs beside it", &update{Spec: w.specOf("shop_web", small, "replicas: 3")}, `ref: "shop_web" canary {percent: 10}`).
		canary("shop_web", small).
		change("as does a spec that replaces a canary", "shop_web", small, "replicas: 3")

	fresh().service("shop_old").quota(spec.QuotaCPUs, 2e9).
		create("with a quota of CPUs, a new service needs a limit").
		create("a limit of CPUs is enough", resources("nano_cpus: 2000000000")).
		change("an old service without a limit may change", "shop_old", image("nginx:2")).
		ask("but not grow", &update{}, `ref: "shop_old" replicas: 2`).
		create("huge numbers don't wrap around", "replicas: 4", resources(fmt.Sprint("nano_cpus: ", math.MaxInt64/2+1))).
		quota(spec.QuotaMemory, limit).create("the same goes for memory")
	fresh().service("shop_old", resources("nano_cpus: 2000000000")).quota(spec.QuotaCPUs, 1e9).
		create("nor does a sum", resources(fmt.Sprint("nano_cpus: ", math.MaxInt64-1))).
		create("a negative number frees nothing", "replicas: -1", resources("nano_cpus: 1000000000"))

	fresh("network=*").service("shop_web").quota(spec.QuotaAddresses, 257).
		ask("a new network takes a subnet of the cluster's size", &shoalv1.CreateNetworkRequest{Name: "shop_new"}).
		ask("or the one that it names", &shoalv1.CreateNetworkRequest{Name: "shop_new", Subnets: []string{"10.9.0.0/28"}}).
		ask("a connection to another's network takes addresses", &shoalv1.ConnectNetworkRequest{Target: "shop_web", Network: "proxy"}).
		ask("so does the default network", &shoalv1.CreateServiceRequest{}, `spec {name: "shop_new" replicas: 2 `+image("nginx")+`}`)
	fresh().quota(spec.QuotaPorts, 1).create("ports have a quota", "ports {target: 80} ports {target: 81}")
}

func TestTurnsAreForEachUser(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		var turns Turns
		take := func(user string) (func(), error) {
			ctx, cancel := context.WithTimeout(t.Context(), 1)
			defer cancel()
			return turns.Take(ctx, user)
		}
		done, _ := take("ann")
		if _, err := take("bob"); err != nil {
			t.Errorf("another user waits: %v", err)
		}
		if _, err := take("ann"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a second turn of one user: %v", err)
		}
		done()
		if _, err := take("ann"); err != nil {
			t.Errorf("a turn after the last has ended: %v", err)
		}
	})
}
