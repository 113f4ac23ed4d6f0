package stackcmd

import (
	"io"
	"regexp"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
)

// The managers and the nodes don't know how a service was made, so their advice names the flags of 'shoal svc' and
// 'shoal net'. This file names the keys of a stack file instead.

// flagKeys has the key of a stack file for each flag that such advice names.
var flagKeys = map[string]string{
	"allow-from": "x-allow-from", "allow-to": "x-allow-to", "attachable": "attachable", "dns": "dns",
	"auto-rebalance": "deploy.x-shoal.auto-rebalance", "backend": "deploy.x-shoal.backends",
	"backend-constraint": "deploy.x-shoal.backend-constraints", "canary": "deploy.x-shoal.canary",
	"canary-auto": "deploy.x-shoal.canary-auto", "constraint": "deploy.placement.constraints", "driver": "driver",
	"egress": "deploy.x-shoal.egress", "gateway": "ipam.config.gateway", "health-cmd": "healthcheck.test", "image": "image",
	"internal": "internal", "ip": "ipv4_address", "ip-range": "ipam.config.ip_range", "ipc": "ipc",
	"limit-memory": "deploy.resources.limits.memory", "mac-address": "mac_address", "memory": "deploy.resources.limits.memory",
	"network": "networks", "on-missing-volume": "deploy.x-shoal.on-missing-volume", "opt": "driver_opts", "pull": "pull_policy",
	"replicas-max-per-node": "deploy.placement.max_replicas_per_node", "reserve-cpu": "deploy.resources.reservations.cpus",
	"reserve-memory": "deploy.resources.reservations.memory", "route": "x-routes", "security-opt": "security_opt",
	"single-writer": "deploy.x-shoal.single-writer", "stable-addresses": "deploy.x-shoal.stable-addresses",
	"stop-signal": "stop_signal", "subnet": "ipam.config.subnet", "update-order": "deploy.update_config.order", "uts": "uts",
	"restart-condition": "deploy.restart_policy.condition", "restart-max-attempts": "deploy.restart_policy.max_attempts",
	"update-parallelism": "deploy.update_config.parallelism", "rollback-parallelism": "deploy.rollback_config.parallelism",
	"route-add": "x-routes",
}

// adviceRE finds, in this order: the command that updates a service, any other command of Shoal, the flag for an alias,
// a flag after a word of advice, and an option of --publish. A flag elsewhere is probably in a program's command or output.
var adviceRE = regexp.MustCompile(`(run )?'shoal svc update --([a-z-]+?)(?:-add|-rm)?( empty| wait)? [^']*'` +
	`|'shoal [^']*'` +
	`|\S+ may be an alias of it: --network name=NETWORK,alias=(\S+)` +
	`|((?:\b(?:with|give|like|use|add|omit|leave|out|and|or|an|further|larger|network's)|warning:|note:|\bservice \S+:) |\()--([a-z-]+)` +
	`(?:[= ](stop-first|never|none|on-failure|false|host|ipvlan|\d+)\b)?` +
	`|publish with mode=host`)

// inStackWords returns a message whose advice names keys of the named stack's file.
func inStackWords(stack, text string) string {
	return adviceRE.ReplaceAllStringFunc(text, func(found string) string {
		m := adviceRE.FindStringSubmatch(found)
		run, updated, choice, alias, before, flag, value := m[1], flagKeys[m[2]], m[3], m[4], m[5], flagKeys[m[6]], m[7]
		switch {
		case updated != "" && run != "":
			return "change '" + updated + ":" + choice + "' in the stack file"
		case updated != "":
			return "'" + updated + ":" + choice + "' in the stack file"
		case strings.HasPrefix(found, "publish"):
			return "give the port 'mode: host'"
		case alias != "":
			alias = strings.TrimPrefix(alias, stack+"_") // the stack's other services use the name in the file
			return alias + " may be an alias of it: write 'networks: {default: {aliases: [" + alias + "]}}', or add --compose"
		case flag != "" && value != "":
			return before + "'" + flag + ": " + value + "'"
		case flag != "":
			return before + "'" + flag + ":'"
		}
		return found
	})
}

// stackWriter applies inStackWords to each write, which must be a whole message.
type stackWriter struct {
	io.Writer
	stack string
}

func (w stackWriter) Unwrap() io.Writer { return w.Writer }

func (w stackWriter) Write(b []byte) (int, error) {
	_, err := io.WriteString(w.Writer, inStackWords(w.stack, string(b)))
	return len(b), err
}

// stackError is an error with the text of inStackWords.
type stackError struct {
	error
	stack string
}

func (e stackError) Error() string { return inStackWords(e.stack, client.Message(e.error)) }
func (e stackError) Unwrap() error { return e.error }

// withStackWords runs a command whose warnings, progress and error are about a stack.
func withStackWords(c *cli.Env, stack string, run func() error) error {
	plain := c.Err
	c.Err = stackWriter{plain, stack}
	defer func() { c.Err = plain }()
	err := run()
	if err == nil || (stackError{err, stack}).Error() == client.Message(err) {
		return err
	}
	// client.Message shows the outermost error of this type.
	return connect.NewError(connect.CodeOf(err), stackError{err, stack})
}
