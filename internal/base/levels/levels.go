// Package levels lists all feature levels. A new level is due when the log may hold what an older build can't read, or
// would judge otherwise: a kind of command, a stored field, or another rule for a command. CONTRIBUTING.md says how.
package levels

// Current is this build's level.
const Current = V1_2

// Code asks for a level by one of these names. A level has a name for each thing that depends on it.
const (
	Stored          = 1  // the log has each node's level
	Names           = 1  // names ignore case, and a full ID goes before a name
	Updates         = 2  // policies of updates and rollbacks, and the times that they need
	Capacity        = 2  // nodes' CPUs, memory and labels of their agents
	Starts          = 3  // tasks that start again; fixed addresses
	Health          = 4  // results of health checks
	Swarm           = 5  // values and rules of placement that a swarm has
	Learners        = 5  // new managers get the log before they vote
	Posted          = 5  // what clients of Docker's API posted
	Subnet6         = 5  // a task's IPv6 address has its subnet's length; older agents would take it away for a moment
	Encryption      = 6  // encrypted networks
	Policy          = 6  // rules of who may connect, and ports at one address
	Owners          = 6  // containers that others own, but no calls for them
	Attach          = 7  // containers of Docker Engine, their services, and attaching on workers
	Large           = 7  // nodes gossip only with those on their networks
	StatelessDNS    = 7  // DNS queries are redirected without NAT; older agents would lose the answers
	Volumes         = 8  // the ledger of volumes, and moves
	Deploy          = 8  // only noticeable changes replace tasks; networks go while a node is down
	Versions        = 8  // new versions of secrets and configs
	EvenOut         = 9  // a rebalance evens out nested preferences
	Containers      = 10 // containers as Docker has them; volume plugins; log drivers
	Addresses       = 11 // floating addresses
	Routes          = 11 // routes and their certificates
	Canary          = 11 // canaries
	Users           = 12 // users, roles and the audit log
	Causes          = 13 // causes as codes
	Data            = 14 // replicas wait for lost data; one budget
	SingleWriter    = 14 // leases of single writers
	Once            = 14 // the managers remember the IDs of calls
	Strict          = 14 // some lines of stack files that were ignored are errors
	Paths           = 15 // nodes that are cut off; addresses that change or rest
	Teams           = 16 // short names of stacks, quotas and credentials
	RouteOptions    = 17 // options of routes, and DNS challenges
	StableAddresses = 18 // addresses that stay with their slots
	Multicast       = 18 // networks with multicast
	LAN             = 19 // networks on the LAN
	Backends        = 19 // backends outside of the cluster
	Mesh            = 20 // the mesh
	Conversion      = 20 // encryption for networks that exist
	Recall          = 21 // a recalled replica keeps the cause
	Boot            = 21 // nodes keep configs for a boot without managers
	Rules           = 22 // services and users keep what their version gave them
	Quiet           = 23 // a calm leader sends few heartbeats
	Patience        = 23 // nodes whose replicas are replaced later; services that spread again
	PlainTCP        = 23 // busy connections leave the tunnel
	Isolation       = 23 // tasks in the mesh reach no programs of other hosts
	Surroundings    = 23 // networks avoid the nodes' addresses; IPv6 from a LAN's router; a replica's MAC address
	Parking         = 23 // a slot that returns gets its addresses back
	BackendOptions  = 23 // backends with several ports, other checks, or for some nodes
	Door            = 23 // app-root; hosts with underscores; a resolver for challenges; the time of an address's command; canaries' answers
	Engines         = 24 // containers and bridges belong to their nodes; workers create them
	Successor       = 24 // a service can have the name of one whose tasks are ending
	Outcome         = 25 // an update keeps its way back; waits outlast steps of the clock; services of one replica spread again
	Inferred        = 25 // an end that a node infers from its boot frees no lease
	Disks           = 25 // nodes whose disks stall get no replicas; expired certificates are renewed
	ClientCAs       = 26 // the options client-ca and reject-encoded of routes
	TLSChallenge    = 26 // the challenge TLS-ALPN-01
	Variants        = 27 // the managers know which platforms an image is for
	BareSubnets     = 28 // a bridge shows only the gateways that were asked for
	Schedules       = 28 // jobs that run at a time of day
	Deploys         = 28 // the managers keep what a stack was before its last deploy
	Sharing         = 28 // containers share PID and IPC namespaces, and need the other container only at their start
	ServicesFirst   = 28 // a service can have the name of a worker's container, which DNS then hides
	Locations       = 29 // the option rewrite-location of routes
	Preflights      = 29 // the option pass-preflight of routes
	FarGateways     = 29 // the gateway of a network on the LAN may lie outside its subnet
	V1_2            = 30 // all of version 1.2
)

// Brings says, by level, what users get. docs/design/levels.md has the commit of each.
var Brings = []string{
	0: "clusters made before there were levels",
	1: "the feature level itself; node ls -o wide and inspect show each node's level and version",
	2: "secrets and configs; updates wait for a replica to listen; update and rollback policies, previous specs",
	3: "tasks that are started again, and renamed",
	4: "what a task's health check says is kept: ps --filter health, inspect, events",
	5: "a volume for each replica, volumes with options, and updates that never share a volume; node.ip in constraints, which ignore case; new managers get the log before they vote; what clients of Docker's API posted; templates in secrets and configs; health checks that only change the timings of the image's; variables without a value; nodes behind a NAT; tasks that share another's network, or have their node's PID, IPC or UTS namespace; real-time signals by name; paused and changed containers",
	6: "encrypted networks; who may connect to a service; how a service's connections are balanced; attachments that are no task's",
	7: "containers of Docker Engine; what is learned of an attached container later: its ID, labels and aliases; attaching on workers, with any interface name; services of attached containers; large clusters",
	8: "replicas that stay with their volumes; moves of volumes; new versions of secrets and configs; updates that keep tasks if these notice no change; removal of networks while a node is down; all forms of templates that a swarm accepts",
	9: "rebalancing that evens out nested preferences, also on nodes with limits",
	10: "containers that keep what Docker's clients posted, and take ports and addresses at their start; volume plugins; " +
		"the log drivers none, journald and syslog; settings of the cluster; reserved addresses",
	11: "floating addresses; routes and their certificates; canaries",
	12: "users and their roles; the audit log; read-only APIs of containers",
	13: "the causes of tasks' messages as codes",
	14: "replicas that wait for data that their node has lost; one budget for updates, drains and moves; " +
		"single writers; commands that take effect once",
	15: "no replicas on nodes that are cut off; all addresses of a node may change; addresses rest while a node is away; " +
		"published ports have a network for each IP version",
	16: "short names mean a task's own stack first; quotas, patterns of stacks and credentials; autolock can be changed; " +
		"nodes join with their own containers",
	17: "options of routes; trusted proxies; DNS challenges; orders that outlast a leader; routes that move in one step; " +
		"stack files end canaries; the time of a failover",
	18: "addresses that stay with their slots; networks with multicast",
	19: "networks on the LAN; backends outside of the cluster",
	20: "the mesh; encryption for networks and clusters that exist",
	21: "the cause of a replica's recall from a node that is cut off",
	22: "services and users keep what earlier versions gave them; jobs go to their data; restores in any order; " +
		"a replica stops when its successor's image is there",
	23: "fewer heartbeats between managers; nodes whose replicas are replaced later; services that spread again; " +
		"plain TCP for busy connections; tasks in the mesh reach no programs of other hosts; networks avoid the nodes' addresses; " +
		"slots get their addresses back; more options for backends, LANs, routes, DNS challenges and floating addresses; " +
		"canaries must answer their connections",
	24: "containers and bridge networks of Docker's socket belong to their nodes, and workers create them; networks show " +
		"what was asked for; a removed service's name is free at once",
	25: "updates keep their way back; single writers wait for the lease of a machine that has booted; " +
		"no replicas on nodes whose disks stall; services of one replica spread again; expired certificates are renewed",
	26: "routes that ask for client certificates, or reject encoded characters; challenges on port 443",
	27: "replicas go only to nodes for which their image has a variant; ACME profiles",
	28: "jobs with a schedule; rollbacks of whole stacks; bridges show only the gateways that were asked for; " +
		"containers that share PID or IPC namespaces, or take a port from a range; services go before workers' containers",
	29: "routes that rewrite the redirects of replicas, or pass CORS preflights without a login; gateways outside a LAN's subnet",
	30: "safe defaults for data, jobs, names, guards and drains",
}
