package cni

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
	types100 "github.com/containernetworking/cni/pkg/types/100"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

// Bounds of the commands. Runtimes wait for a plugin without a bound of their own.
const (
	addTimeout   = 30 * time.Second
	delTimeout   = 20 * time.Second
	checkTimeout = 10 * time.Second
	undoTimeout  = 5 * time.Second // to take back an ADD that has failed
)

// Error codes of CNI for STATUS.
const errNotAvailable = 50

// Dispatch runs the plugin if this process was started by its name. It returns the exit status.
func Dispatch(args []string, build, socket string) (handled bool, code int) {
	if len(args) == 0 || filepath.Base(args[0]) != Plugin {
		return false, 0
	}
	p := plugin{socket}
	err := skel.PluginMainFuncsWithError(skel.CNIFuncs{
		Add:    p.with(addTimeout, p.add),
		Del:    p.with(delTimeout, p.del),
		Check:  p.with(checkTimeout, p.check),
		GC:     p.with(delTimeout, p.gc),
		Status: p.with(checkTimeout, p.status),
	}, version.All, "Shoal's CNI plugin "+build+": attaches containers to Shoal's networks")
	if err != nil {
		if perr := err.Print(); perr != nil {
			fmt.Fprintln(os.Stderr, perr)
		}
		return true, 1
	}
	return true, 0
}

type plugin struct{ socket string }

// call is one command for one container.
type call struct {
	request
	invalid error // why the request can't be decoded; only DEL goes on
	api     *client.Client
	node    *client.Attacher // set by dial
}

// with makes a command of fn: it decodes what the runtime gives, finds the agent, and bounds it all.
func (p plugin) with(timeout time.Duration, fn func(context.Context, *call) error) func(*skel.CmdArgs) error {
	return func(args *skel.CmdArgs) error {
		r, invalid := parse(args)
		socket := cmp.Or(r.Socket, p.socket)
		late, err := inTurn(filepath.Join(filepath.Dir(socket), "cni.lock"), timeout, args.ContainerID != "", func(ctx context.Context) error {
			return fn(ctx, &call{request: r, invalid: invalid, api: client.New(socket)})
		})
		if err == nil {
			return nil
		}
		var told *types.Error
		coded := errors.As(err, &told)
		if late {
			slow := types.NewError(types.ErrTryAgainLater, fmt.Sprintf("Shoal's agent or managers didn't finish within %s: check with 'shoal doctor' and 'shoal node ls'", timeout), client.Message(err))
			if coded {
				slow.Code = told.Code
			}
			return slow
		}
		if coded {
			return told
		}
		return types.NewError(codeOf(err), "network "+r.Network+": "+client.Message(err), "")
	}
}

// codeOf returns CNI's code for an error. Runtimes retry after "try again later", so only faults
// that pass by themselves get that code.
func codeOf(err error) uint {
	var called *connect.Error
	switch {
	case !errors.As(err, &called):
		return types.ErrInternal
	case client.IsRetryable(err), called.Code() == connect.CodeAborted, causeof.Error(err).Code == cause.TryAgain:
		return types.ErrTryAgainLater
	case slices.Contains([]connect.Code{connect.CodeInvalidArgument, connect.CodeNotFound}, called.Code()):
		return types.ErrInvalidNetworkConfig
	}
	return types.ErrInternal
}

// dial sets c.node.
func (c *call) dial(ctx context.Context) (err error) {
	if c.node == nil {
		c.node, err = c.api.Attacher(ctx)
	}
	return err
}

// network returns the network of the configuration.
func (c *call) network(ctx context.Context) (spec.Network, error) {
	if err := c.dial(ctx); err != nil {
		return spec.Network{}, err
	}
	n, err := c.node.Network(ctx, c.Network)
	if err != nil {
		return spec.Network{}, err
	}
	return api.ToNetwork(n)
}

// find returns the container's task, or nil.
func (c *call) find(ctx context.Context) (*shoalv1.Task, error) {
	if err := c.dial(ctx); err != nil {
		return nil, err
	}
	all, err := c.node.Tasks(ctx, spec.Owner{Kind: spec.OwnerCNI, ID: c.owner.ID})
	if len(all) == 0 {
		return nil, err
	}
	return all[0], nil
}

// add attaches the container.
func (p plugin) add(ctx context.Context, c *call) error {
	if c.invalid != nil {
		return c.invalid
	}
	prev, err := c.previous()
	if err != nil {
		return err
	}
	if err := (spec.NetworkAttachment{Iface: c.at.Iface}).ValidateLink(); err != nil {
		return types.NewError(types.ErrInvalidEnvironmentVariables, "CNI_IFNAME: "+err.Error(), "")
	}
	network, err := c.network(ctx)
	if err != nil {
		return err
	}
	t, err := c.attach(ctx, network)
	if err != nil {
		return err
	}
	wired, err := c.node.AwaitWired(ctx, t.GetId(), network.ID)
	var res *types100.Result
	if err == nil {
		res, err = c.result(wired, network, prev)
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
		defer cancel()
		_ = c.node.Detach(ctx, t, network.ID) // what stays ends with the container's namespace
		return err
	}
	return types.PrintResult(res, c.CNIVersion)
}

// previous returns the result that the runtime has passed on, which may be empty.
func (c *call) previous() (*types100.Result, error) {
	res := &types100.Result{CNIVersion: types100.ImplementedSpecVersion}
	err := version.ParsePrevResult(&c.PluginConf)
	if err == nil && c.PrevResult != nil {
		res, err = types100.NewResultFromResult(c.PrevResult)
	}
	if err == nil && (slices.Contains(res.IPs, nil) || slices.Contains(res.Interfaces, nil)) {
		err = errors.New("an address or an interface is null")
	}
	if err != nil {
		return nil, types.NewError(types.ErrDecodingFailure, "can't decode prevResult", err.Error())
	}
	return res, nil
}

// attach makes the container's task, or connects it to a further network.
func (c *call) attach(ctx context.Context, network spec.Network) (*shoalv1.Task, error) {
	wanted, labels := c.name, c.labels(ctx)
	for try := 0; ; try++ {
		t, err := c.find(ctx)
		if t != nil && (client.Over(t) || t.GetSpec().GetOwner().GetNetns() != c.owner.Netns) {
			// Of an earlier run of the container, whose end nobody has told.
			t, err = nil, c.node.Remove(ctx, t.GetId())
		}
		if err == nil {
			err = c.nameIsFree()
		}
		if err != nil {
			return nil, err
		}
		if t != nil {
			return t, c.connect(ctx, t, network.ID, wanted)
		}
		if try > 0 { // its name is taken, by a container of another node for instance
			c.name = spec.SpareName(wanted, []string{c.owner.ID, spec.NewID()}[try-1]) // IDs may begin alike
		}
		at := c.at
		at.Aliases = c.aliases(c.name, wanted)
		t, err = c.node.Create(ctx, &shoalv1.CreateTaskRequest{Name: c.name, Ports: api.Ports(c.ports),
			Spec: api.TaskSpec(spec.TaskSpec{Owner: c.owner, Labels: labels, AutoRemove: true}), Networks: api.NetworkAttachments([]spec.NetworkAttachment{at})})
		// Runtimes may attach one container to two networks at once. Then find has it next time.
		if connect.CodeOf(err) != connect.CodeAlreadyExists || try == 2 {
			return t, err
		}
	}
}

// nameIsFree fails if the container has an interface of the wanted name, or no network namespace.
func (c *call) nameIsFree() error {
	_, _, err := nl.DeviceAt(c.owner.Netns, c.at.Iface)
	switch {
	case err == nil:
		return types.NewError(types.ErrInvalidEnvironmentVariables, fmt.Sprintf("CNI_IFNAME: container %s has an interface %s already: use another name", short(c.owner.ID), c.at.Iface), "")
	case !nl.IsNamespace(c.owner.Netns):
		return types.NewError(types.ErrInvalidEnvironmentVariables, fmt.Sprintf("CNI_NETNS: %s is no network namespace: check that the container still runs", c.owner.Netns), "")
	case nl.Absent(err):
		return nil
	}
	return err
}

// connect attaches a container that wants a name to a further network.
func (c *call) connect(ctx context.Context, t *shoalv1.Task, network, wanted string) error {
	if a := client.AttachmentOn(t, network); a != nil {
		return types.NewError(types.ErrInvalidNetworkConfig, fmt.Sprintf("container %s is on the network already, with interface %s: "+
			"a container has one interface on each of Shoal's networks, so use another network for %s", short(c.owner.ID), a.GetIface(), c.at.Iface), "")
	}
	return c.node.Connect(ctx, &shoalv1.ConnectNetworkRequest{Network: network, Target: t.GetId(),
		Aliases: c.aliases(t.GetName(), wanted), Addrs: texts(c.at.Addrs), Iface: c.at.Iface, Mac: c.at.MAC})
}

// aliases are those of a container whose task has a name. If that isn't the wanted one, the
// container shares the wanted name with others. Workers can't have names with dots at all.
func (c *call) aliases(name, wanted string) []string {
	if name == wanted || strings.Contains(wanted, ".") {
		return c.at.Aliases
	}
	return append(slices.Clone(c.at.Aliases), wanted)
}

// del takes the container off the network. One that isn't there is no error, and neither is a
// wrong configuration: DEL also follows an ADD that failed for it.
func (p plugin) del(ctx context.Context, c *call) error {
	t, err := c.find(ctx)
	if err != nil {
		if errors.Is(err, client.ErrNoCluster) || c.invalid != nil || !exists(c.owner.Netns) {
			return nil // the agent frees the addresses when it is back
		}
		return err
	}
	for _, a := range t.GetAttachments() {
		if a.GetIface() != c.at.Iface {
			continue
		}
		// ADD may have failed because the container has that interface on another network.
		if n, err := c.network(ctx); err == nil && n.ID != a.GetNetwork() || connect.CodeOf(err) == connect.CodeNotFound {
			return nil
		}
		return c.node.Detach(ctx, t, a.GetNetwork())
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// gc takes the containers off the network that the runtime doesn't know any more.
func (p plugin) gc(ctx context.Context, c *call) error {
	if c.invalid != nil {
		return c.invalid
	}
	network, err := c.network(ctx)
	if err != nil {
		return err
	}
	all, err := c.node.Tasks(ctx, spec.Owner{Kind: spec.OwnerCNI})
	errs := make([]error, len(all))
	var wg sync.WaitGroup // the agent limits how many calls are in progress
	for i, t := range all {
		a := client.AttachmentOn(t, network.ID)
		ours := a != nil && t.GetSpec().GetLabels()[labelConfig] == c.ownName()
		if ours && !slices.Contains(c.ValidAttachments, types.GCAttachment{ContainerID: t.GetSpec().GetOwner().GetId(), IfName: a.GetIface()}) {
			wg.Go(func() { errs[i] = c.node.Detach(ctx, t, network.ID) })
		}
	}
	wg.Wait()
	return cmp.Or(err, cmp.Or(errs...))
}

// status tells whether containers can be attached now.
func (p plugin) status(ctx context.Context, c *call) error {
	if c.invalid != nil {
		return c.invalid
	}
	if _, err := c.network(ctx); err != nil {
		return types.NewError(errNotAvailable, "network "+c.Network+" is not available: "+client.Message(err), "")
	}
	return nil
}

// check compares the container with what ADD has said.
func (p plugin) check(ctx context.Context, c *call) error {
	if c.invalid != nil {
		return c.invalid
	}
	if c.RawPrevResult == nil {
		return types.NewError(types.ErrInvalidNetworkConfig, "CHECK needs the result of ADD as prevResult", "")
	}
	prev, err := c.previous()
	if err != nil {
		return err
	}
	t, err := c.find(ctx)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(t.GetAttachments(), func(a *shoalv1.Attachment) bool { return a.Iface == c.at.Iface && a.Leaving == 0 })
	if i < 0 || t.GetStatus().GetState() != spec.TaskRunning.String() {
		return fmt.Errorf("container %s has no interface %s", short(c.owner.ID), c.at.Iface)
	}
	mac, have, err := nl.DeviceAt(c.owner.Netns, c.at.Iface)
	if err != nil {
		return err
	}
	for _, was := range prev.Interfaces {
		if was.Name == c.at.Iface && was.Sandbox != "" && was.Mac != "" && !strings.EqualFold(was.Mac, mac) {
			return fmt.Errorf("interface %s of container %s has the MAC address %s instead of %s", was.Name, short(c.owner.ID), mac, was.Mac)
		}
	}
	for _, ip := range prev.IPs {
		a, _ := netip.AddrFromSlice(ip.Address.IP)
		a = a.Unmap()
		if ip.Interface != nil && *ip.Interface >= 0 && *ip.Interface < len(prev.Interfaces) && prev.Interfaces[*ip.Interface].Name != c.at.Iface {
			continue // of another plugin
		}
		if !slices.Contains(t.Attachments[i].Addrs, a.String()) || !slices.Contains(have, a) {
			return fmt.Errorf("interface %s of container %s lacks address %s", c.at.Iface, short(c.owner.ID), a)
		}
	}
	return nil
}

// result is what ADD tells the runtime. It extends res, the result of the plugins before.
func (c *call) result(t *shoalv1.Task, network spec.Network, res *types100.Result) (*types100.Result, error) {
	a := client.AttachmentOn(t, network.ID)
	mac, _, err := nl.DeviceAt(c.owner.Netns, a.Iface)
	if err != nil {
		return nil, err
	}
	res.DNS.Nameservers = slices.Insert(res.DNS.Nameservers, 0, "127.0.0.11")
	res.Interfaces = append(res.Interfaces, &types100.Interface{Name: a.GetIface(), Mac: mac, Sandbox: c.owner.Netns})
	for _, s := range a.Addrs {
		addr, err := netip.ParseAddr(s)
		if err != nil {
			return nil, err
		}
		ip := &types100.IPConfig{Interface: types100.Int(len(res.Interfaces) - 1), Address: net.IPNet{IP: addr.AsSlice(), Mask: net.CIDRMask(addr.BitLen(), addr.BitLen())}}
		for _, p := range network.Subnets {
			if p.Contains(addr) {
				ip.Address.Mask = net.CIDRMask(p.Bits(), addr.BitLen())
			}
		}
		if addr.Is4() {
			ip.Gateway = spec.LinkGateway.AsSlice()
			if !network.Internal {
				res.Routes = append(res.Routes, &types.Route{Dst: net.IPNet{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)}, GW: ip.Gateway})
			}
		}
		res.IPs = append(res.IPs, ip)
	}
	return res, nil
}

func texts(in []netip.Addr) (out []string) {
	for _, a := range in {
		out = append(out, a.String())
	}
	return out
}
