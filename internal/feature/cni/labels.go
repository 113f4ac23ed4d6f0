package cni

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	containers "github.com/containerd/containerd/api/services/containers/v1"
	"github.com/containerd/containerd/v2/defaults"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"go.etcd.io/bbolt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/shoalnet/shoal/spec"
)

// Neither podman nor nerdctl passes a container's labels to plugins, and their inspect commands
// wait until the plugin has ended. So the plugin reads the labels where the runtime stores them.

// labelsTimeout bounds that.
const labelsTimeout = 5 * time.Second

// labels returns the container's labels. Those of the configuration override the runtime's.
func (r request) labels(ctx context.Context) map[string]string {
	cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", os.Getppid())) // without it, the defaults apply
	caller := strings.Split(string(cmdline), "\x00")
	var stored map[string]string
	var err error
	switch namespace := r.bundle["nerdctl/namespace"]; {
	case namespace != "":
		address := cmp.Or(flagValue(caller, "--address"), os.Getenv("CONTAINERD_ADDRESS"), defaults.DefaultAddress)
		stored, err = containerdLabels(ctx, address, namespace, strings.TrimPrefix(r.owner.ID, namespace+"-"))
	case filepath.Base(caller[0]) == "podman":
		stored, err = podmanLabels(cmp.Or(r.PodmanRoot, flagValue(caller, "--root"), "/var/lib/containers/storage"), r.owner.ID)
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: can't read the container's labels, so only \"labels\" of the network's configuration count: %v\n", Plugin, err)
	}
	out := map[string]string{}
	maps.Copy(out, stored)
	maps.Copy(out, r.Labels)
	for _, l := range r.Args.CNI.Labels {
		out[l.Key] = l.Value
	}
	if name := r.ownName(); name != "" {
		out[labelConfig] = name
	}
	return spec.AttachedLabels(out)
}

// labelConfig has the ownName of a container's first configuration. Several configurations can
// lead to one network, and GC of one must leave the containers of the others.
const labelConfig = "shoal.cni.config"

// ownName returns the configuration's name, or "" if that is the network's.
func (r request) ownName() string {
	if r.Name == r.Network {
		return ""
	}
	return r.Name
}

// flagValue returns the value of a flag in a command line, or "".
func flagValue(args []string, flag string) string {
	for i, a := range args {
		if v, ok := strings.CutPrefix(a, flag+"="); ok {
			return v
		}
		if a == flag && i+1 < len(args) {
			return args[i+1]
		}
	}
	return ""
}

// containerdLabels asks containerd for a container's labels, without those that nerdctl adds.
func containerdLabels(ctx context.Context, address, namespace, id string) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(namespaces.WithNamespace(ctx, namespace), labelsTimeout)
	defer cancel()
	conn, err := grpc.NewClient("unix://"+strings.TrimPrefix(address, "unix://"), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	resp, err := containers.NewContainersClient(conn).Get(ctx, &containers.GetContainerRequest{ID: id})
	labels := resp.GetContainer().GetLabels()
	maps.DeleteFunc(labels, func(k, _ string) bool { return strings.HasPrefix(k, "nerdctl/") })
	return labels, err
}

// podmanLabels reads a container's labels from the BoltDB database below podman's storage root.
func podmanLabels(root, id string) (labels map[string]string, err error) {
	path := filepath.Join(root, "libpod", "bolt_state.db")
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil { // bbolt's way to report damage
			err = fmt.Errorf("%s is damaged: %v", path, p)
		}
	}()
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: labelsTimeout})
	if err != nil {
		return nil, err
	}
	defer db.Close()
	var config struct {
		Labels map[string]string `json:"labels"`
	}
	err = db.View(func(tx *bbolt.Tx) error {
		all := tx.Bucket([]byte("ctr"))
		if all == nil || all.Bucket([]byte(id)) == nil {
			return errors.New(path + " doesn't have the container")
		}
		return json.Unmarshal(all.Bucket([]byte(id)).Get([]byte("config")), &config)
	})
	return config.Labels, err
}
