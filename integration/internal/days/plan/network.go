package plan

import "fmt"

// This file has the habits that change how services are reached.

// Address is the name of a day's floating address.
const Address = "front"

// Servers are the ports of the LAN's router at which backends run. They are up at the start of a day.
var Servers = []uint16{5432, 5433}

// route gives a service a route for a while. Its team's services share a few hosts, so some routes are refused. No route
// uses a public CA.
func route(g *generator) {
	name, _ := g.service()
	host := fmt.Sprintf("%s.%s.test", pick(g, "www", "api"), Owner(name))
	path, secure := pick(g, "", "/v1"), g.oneIn(2)
	if secure {
		g.command(name, "svc update --route-add=%s%s:80,issuer=cluster %s", host, path, name)
	} else {
		g.command(name, "svc update --route-add=http://%s%s:80 %s", host, path, name)
	}
	if secure && g.oneIn(2) {
		g.command(name, "route renew %s", host)
	} else if g.oneIn(2) {
		g.admin("route config --access-log=%t", !g.oneIn(3))
	}
	g.maybeTrouble("@" + name + ".1")
	g.later(func() { g.command(name, "svc update --route-rm=%s%s %s", host, path, name) })
}

// float creates the floating address, or works with it.
func float(g *generator) {
	if !g.floats {
		g.floats = true
		g.admin("address create --failover-after=2s %s %s", Address, onLAN(100))
	}
	name, _ := g.service()
	switch g.IntN(5) {
	case 0:
		g.admin("address move %s @%[1]s+%d", Address, 1+g.IntN(2))
	case 1:
		g.admin("address update --constraint-add=node.name!=@%s %[1]s", Address)
	case 2:
		g.admin("svc update --publish-add=%s:9443:443 %s", Address, name)
		g.later(func() { g.admin("svc update --publish-rm=443 %s", name) })
	case 3:
		g.admin("svc update --egress=%s %s", Address, name)
		g.later(func() { g.admin("svc update --egress= %s", name) })
	}
	g.maybeTrouble("@" + Address)
	if g.oneIn(2) {
		g.later(func() {
			g.floats = false
			g.admin("address rm %s", Address)
		})
	}
}

// backends has a service lead to servers outside of the cluster for a while: a new service, or one that has run inside.
func backends(g *generator) {
	order := g.Perm(len(Servers))
	first, second := fmt.Sprint(onLAN(254), ":", Servers[order[0]]), fmt.Sprint(onLAN(254), ":", Servers[order[1]])
	name, s := g.service(Stateless)
	end := func() { g.admin("svc rollback %s", name) }
	if s.Role == Stateless && !g.oneIn(3) {
		g.admin("svc update --backend-add=%s --replicas=0 %s", first, name)
	} else {
		network := Owner(name) + "_default"
		name, end = fmt.Sprint("ops_outside", g.nextRelease()), func() { g.admin("svc rm %s", name) }
		g.admin("svc create --name=%s --network=%s --stop-grace-period=1s --backend=%s", name, network, first)
	}
	if g.oneIn(2) {
		g.admin("svc update --backend-add=%s %s %s", second, pick(g, "", "--backend-rm="+first), name)
	}
	if port := pick(g, Servers...); g.oneIn(2) {
		g.step("stop-server %d", port)
		g.later(func() { g.step("start-server %d", port) })
	}
	g.later(end)
}

// joinLAN puts a service on the nodes' own LAN for a while.
func joinLAN(g *generator) {
	if !g.lan {
		g.lan = true
		g.admin("net create --driver=macvlan --opt=encrypted=false --subnet=%s/24 --gateway=%s %s lan",
			onLAN(0), onLAN(254), pick(g, "", "--ip-range="+onLAN(192)+"/27"))
	}
	g.maybeTrouble(g.node())
	name, s := g.service()
	chosen := ""
	if s.Replicas == 1 && g.oneIn(2) {
		chosen = "--ip=lan=" + onLAN(pick(g, 200, 1+g.IntN(9)))
	}
	g.admin("svc update --network-add=lan %s %s", chosen, name)
	g.later(func() {
		g.admin("svc update --network-rm=lan %s", name)
		if g.oneIn(2) {
			g.lan = false
			g.admin("net rm lan")
		}
	})
}

// keepAddresses turns a service's stable addresses on, and then changes the service.
func keepAddresses(g *generator) {
	name, s := g.service(Stateless)
	g.command(name, "svc update --stable-addresses=true %s", name)
	g.maybeTrouble("@" + name + ".1")
	g.soon(func() { pick(g, g.scale, g.scale, g.update)(name, s) })
}

// encrypt turns encryption on, for a stack's network or for all.
func encrypt(g *generator) {
	if g.oneIn(2) {
		g.maybeTrouble(g.node())
	}
	s := &g.stacks[g.IntN(len(g.stacks))]
	switch s.Encrypted = true; g.IntN(4) {
	case 0:
		g.deploy(*s)
	case 1:
		g.admin("cluster update --encrypt=true %s", pick(g, "", "--detach"))
	default:
		g.command(s.Team, "net update --opt=encrypted %s %s_default", pick(g, "", "", "--detach"), s.Team)
	}
	if g.oneIn(3) {
		g.later(func() { g.admin("net rotate-keys") })
	}
}

// decrypt turns encryption on, and off again for the cluster and for a stack's network. A change may be reversed midway.
func decrypt(g *generator) {
	encrypt(g)
	s := g.stack()
	g.admin("cluster update --encrypt=true %s", pick(g, "", "--detach"))
	g.admin("cluster update --encrypt=false %s", pick(g, "", "--detach"))
	g.admin("net update --opt=encrypted=false %s %s_default", pick(g, "", "--detach"), s.Team)
	if g.oneIn(2) {
		g.deploy(s) // its file may ask for encryption
	}
}
