package differential

import "regexp"

// Known is a kind of difference that is accepted.
type Known struct {
	What, Why string
	// pattern matches "KEY|DOCKER'S VALUE|SHOAL'S VALUE". Without one, the sequences avoid the case.
	pattern *regexp.Regexp
}

func (d Difference) is(k Known) bool {
	return k.pattern != nil && k.pattern.MatchString(d.Key+"|"+d.Reference+"|"+d.Tested)
}

func match(pattern string) *regexp.Regexp { return regexp.MustCompile(pattern) }

// Accepted lists all accepted differences. docs/reference/docker.md shows it.
var Accepted = []Known{
	{
		What: "`GraphDriver`, `LogPath`, `HostsPath`, `HostnamePath`, `ResolvConfPath`, `SandboxID` and `SandboxKey` are " +
			"empty, and `Driver` is `overlayfs`",
		Why: "they name files of Docker's own; use `docker cp`, `docker logs` and `.State.Pid`",
		pattern: match(`^container\.\w+\.(Driver\||GraphDriver\.|(Log|Hosts|Hostname|ResolvConf)Path\||` +
			`NetworkSettings\.Sandbox)`),
	},
	{
		What:    "`MaskedPaths` and `ReadonlyPaths` are empty",
		Why:     "these paths are containerd's defaults, and can't be changed",
		pattern: match(`\.HostConfig\.(Masked|Readonly)Paths\.`),
	},
	{
		What: "a network has `EnableIPv4`, a container's network has `DNSNames`, its `Aliases` lack its ID and " +
			"host name, and the restart policy is `no` by default",
		Why: "Docker 27 answers so; the reference is Docker 20.10",
		pattern: match(`\.EnableIPv4\|\|true$|\.DNSNames\.\d+\|\||\.Aliases\.\d+\|(<container\d+>|box)\|$|` +
			`\.RestartPolicy\.Name\|\|no$`),
	},
	{
		What:    "a container shows a network's ID before its first start",
		Why:     "Shoal looks the network up when the container is created or connected",
		pattern: match(`\.NetworkID\|\|set$`),
	},
	{
		What:    "connecting a stopped container to its network again gives it the new aliases",
		Why:     "Docker 20.10 drops them silently",
		pattern: match(`\.Aliases\.0\|(<container\d+>)?\|also$`),
	},
	{
		What: "a container can't be created on a network that doesn't exist, or be connected to one; if a stopped " +
			"container's network is removed, it shows that network by its ID",
		Why: "in Docker such a container fails at its start",
	},
	{
		What: "a container with `AutoRemove` lasts through `restart`",
		Why:  "Docker 20.10 sometimes removes it",
	},
	{
		What: "the list of containers has their aliases and the paths of anonymous volumes, and no addresses or ports " +
			"after a failed start",
		Why:     "it shows the same as `inspect`",
		pattern: match(`^listed\..*\.(Aliases\.\d+|Mounts\.\d+\.Source)\|\|`),
	},
	{
		What: "a container on the network `host`, or on another container's, shows its exposed ports",
		Why:  "it can serve them",
	},
	{
		What: "a start that fails because a port is taken sets no `ExitCode` and no `Error`",
		Why:  "the managers refuse it before the node tries",
	},
	{
		What: "a paused container that is stopped or killed has no event `unpause`",
		Why:  "it doesn't serve again",
	},
	{
		What: "a copy and a start that fails have no events of networks and volumes",
		Why:  "no program has used them",
	},
	{
		What:    "a refusal has the status 400, 403, 404 or 409 where Docker has 500",
		Why:     "the request is wrong, not the server; newer versions of Docker have changed many of these, too",
		pattern: match(`\.status\|500\|40[0349]$`),
	},
	{
		What: "a running container that is taken off a network has one event `disconnect`",
		Why:  "Docker repeats it",
	},
	{
		What:    "a volume has one event `create`, and a pruned volume has the event `destroy`",
		Why:     "Docker 20.10 repeats the first whenever a volume is named, and lacks the second",
		pattern: match(`^events\.volume\.[^|]*\.(create\|.+\|.+|destroy\|)`),
	},
}
