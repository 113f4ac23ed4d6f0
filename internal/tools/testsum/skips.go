package main

import (
	"regexp"
	"strings"
)

// allowedSkip says where a test may be skipped, and why.
type allowedSkip struct {
	suites  string // regular expression for the whole label of the run
	tests   string // regular expression for the start of "PACKAGE TEST"; the package is relative to the module
	message string // part of what the test says when it skips
	reason  string
	// optional is set if "make test-all" may end without having run the test.
	optional bool
}

// allowedSkips lists the skips that don't fail a run as root.
var allowedSkips = []allowedSkip{
	{suites: "e2e", tests: "integration ", message: "takes minutes", reason: "slow: runs in make test-long or test-vm-long"},
	{suites: "scenarios", message: "runs in make test-days", reason: "slow: runs in make test-days"},
	{suites: "scenarios|days", message: "runs in make test-behaviour", reason: "builds releases: runs in make test-behaviour"},
	{suites: "e2e|unit|race", message: "runs in make test-upgrade", reason: "builds old versions: runs in make test-upgrade"},
	{suites: "unit|race", message: "runs in make test-unit-long", reason: "slow: runs in make test-unit-long"},
	{suites: "e2e", tests: "integration Test(Clients|Compose|Ansible|LikeSwarm|Nerdctl)$", message: "test-clients",
		reason: "the clients take minutes to build: runs in make test-clients"},
	{suites: "e2e", tests: "integration TestWindows$", message: "test-windows",
		reason: "Wine is large: runs in make test-windows"},
	{suites: "clients", tests: "integration TestCompose$", message: "conda-forge", optional: true,
		reason: "Compose 2 comes from conda-forge, by micromamba, which this machine can't use"},
	{suites: "e2e", tests: "integration Test(Defaults|FullConntrack)$", message: "test-kernels",
		reason: "needs a machine of its own: runs in make test-kernels"},
	{suites: "e2e|long", tests: "integration ", message: "runs in the guest",
		reason: "needs IPVS or AppArmor: runs in the guest"},
	{suites: "unit(-long)?|race", tests: "vip/ipvs ", message: "needs IPVS", reason: "needs IPVS: runs in the guest"},
	{suites: "unit(-long)?|race", tests: `ingress/nft \w+/ipvs`, message: "no IPVS", reason: "needs IPVS: runs in the guest"},
	{suites: "unit(-long)?|race", tests: "(vip|ingress)/nft ", message: "SCTP", reason: "needs SCTP: runs in the guest"},
	{suites: "unit(-long)?|race", tests: "runtime/volume Test(NFS|CIFS)$", message: "needs a kernel with",
		reason: "needs the kernel's file servers: runs in the guest"},
	{suites: ".*", tests: "(fastpath/tc|integration) ", message: "the kernel has no host bypass", optional: true,
		reason: "the host bypass needs a newer kernel than this one"},
	{suites: "unit(-long)?|race", tests: "internal/kernel/nft ", message: "the kernel lacks these tables", optional: true,
		reason: "this kernel was built without a table of iptables-legacy"},
	{suites: "unit(-long)?|race", tests: "stack TestRecord$", message: "only with -record", optional: true,
		reason: "it checks nothing, and writes the recorded answers anew"},
	{suites: "unit(-long)?|race", tests: "stack Fuzz", message: "it could read any file", optional: true,
		reason: "the fuzzer's input names a file of the machine"},
}

// findAllowed returns the entry that allows a skip, or nil.
func findAllowed(label, test, message string) *allowedSkip {
	for i, a := range allowedSkips {
		if strings.Contains(message, a.message) && matches("^("+a.suites+")$", label) && matches("^"+a.tests, test) {
			return &allowedSkips[i]
		}
	}
	return nil
}

func matches(pattern, s string) bool { return regexp.MustCompile(pattern).MatchString(s) }
