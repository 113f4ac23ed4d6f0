package differential

import "slices"

// AcceptedOfObjects lists the accepted differences of generated objects and of refusals, beyond [Accepted].
// docs/reference/docker.md shows it after [AcceptedOfSwarms].
var AcceptedOfObjects = []Known{
	{
		What: "some empty fields are there that Docker omits; empty `IPAM.Options` are `null`, and a container lacks " +
			"`KernelMemory` and `OomKillDisable`",
		Why: "they mean the same, and versions of Docker differ in this, too",
		pattern: match(`\|\|(zero|\[\])$|\.(Labels|Options|Containers|PortBindings|Volumes|Limits|Reservations)\|\|\{\}$|` +
			`\.IPAM\.Options\|\{\}\|$|\.(KernelMemory|KernelMemoryTCP|OomKillDisable)\|zero\|$`),
	},
	{
		What: "`insertDefaults` also adds `EndpointSpec`, `Networks` and the log driver's name; it gives a job " +
			"`on-failure`, and no settings of updates",
		Why: "it shows what takes effect",
		pattern: match(`\.defaults\.Spec\.(EndpointSpec|TaskTemplate\.(Networks\.0|LogDriver\.Name))[^|]*\|\||` +
			`^job\.defaults\.Spec\.((Update|Rollback)Config[^|]*\|[^|]+\|$|TaskTemplate\.RestartPolicy\.Condition\|any\|on-failure$)`),
	},
	{
		What:    "the `Order` of updates and rollbacks is empty unless a client has set it",
		Why:     "Shoal then [chooses one](../guides/updates.md), which isn't always `stop-first`",
		pattern: match(`\.(Update|Rollback)Config\.Order\|stop-first\|(zero)?$`),
	},
	{
		What:    "a service's `BindOptions` stay as they were posted",
		Why:     "an added `Propagation` would replace the tasks when a client posts it back",
		pattern: match(`^(service|job)\..*\.BindOptions(\|\|\{\}|\.Propagation\|rprivate\|)$`),
	},
	{
		What:    "an overlay lacks the options that a swarm adds, and a node's `Spec` has no `Name`",
		Why:     "they would have no effect",
		pattern: match(`\.Options\.com\.docker\.network\.(driver\.overlay\.vxlanid_list|ipam\.serial)\||^node\.\w+\.Spec\.Name\|first\|$`),
	},
	{
		What:    "the swarm keeps the settings that an update omits, and shows `TaskDefaults` and its default address pool",
		Why:     "Docker resets omitted settings to zero, which few clients mean",
		pattern: match(`^swarm\.\w+\.(DefaultAddrPool\.|Spec\.)[^|]*\|(|zero)\|.`),
	},
}

// acceptedExactly has differences of [Accepted] in the form that noteExactly gives them.
var acceptedExactly = Known{
	pattern: match(`^container\.new\.(GraphDriver|HostConfig\.(Masked|Readonly)Paths)\||\.RestartPolicy\.Name\|zero\|no$|` +
		`\.NetworkID\|zero\|set$`),
}

func acceptedOfAll() []Known {
	return slices.Concat(Accepted, AcceptedOfSwarms, AcceptedOfObjects, []Known{acceptedExactly})
}
