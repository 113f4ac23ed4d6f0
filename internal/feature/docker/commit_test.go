package docker

import (
	"encoding/json"
	"strings"
	"testing"

	image "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/moby/moby/api/types/container"

	"github.com/shoalnet/shoal/spec"
)

func TestToCommit(t *testing.T) {
	var base image.DockerOCIImageConfig
	if err := json.Unmarshal([]byte(`{"Env":["PATH=/bin","A=1"],"Cmd":["serve"],"Entrypoint":["/app"],"Labels":{"of":"image"},"Healthcheck":{"Test":["CMD","true"]}}`), &base); err != nil {
		t.Fatal(err)
	}
	task := spec.TaskSpec{Env: []string{"A=2", "TERM=xterm"}, TTY: true, Command: []string{"run", "it"}, Expose: []string{"80/tcp"}}
	for _, c := range []struct {
		changes []string
		want    string
	}{
		{nil, `{"ExposedPorts":{"80/tcp":{}},"Env":["PATH=/bin","A=2"],"Entrypoint":["/app"],"Cmd":["run","it"],"Labels":{"of":"image"},"Healthcheck":{"Test":["CMD","true"]}}`},
		{[]string{`CMD ["a", "b c"]`, `ENTRYPOINT exec x`, "ENV A=3 B='x y' C=\"q\\\"\"", "ENV OLD form of it"},
			`{"ExposedPorts":{"80/tcp":{}},"Env":["PATH=/bin","A=3","B=x y","C=q\"","OLD=form of it"],"Entrypoint":["/bin/sh","-c","exec x"],"Cmd":["a","b c"],"Labels":{"of":"image"},"Healthcheck":{"Test":["CMD","true"]}}`},
		{[]string{`ENV PATH=/x:$PATH B="${A}0 ${NO:-d}${A:+p}" C='$A'\$A D=$`, "ENV E $PATH", "CMD echo $A"},
			`{"ExposedPorts":{"80/tcp":{}},"Env":["PATH=/x:/bin","A=2","B=20 dp","C=$A$A","D=$","E=/x:/bin"],` +
				`"Entrypoint":["/app"],"Cmd":["/bin/sh","-c","echo $A"],"Labels":{"of":"image"},` +
				`"Healthcheck":{"Test":["CMD","true"]}}`},
		{[]string{"user web\nworkdir /srv\nexpose 53/udp\nlabel a=b\nvolume /data\nstopsignal SIGINT\nonbuild RUN x", "HEALTHCHECK --interval=5s --retries=2 CMD curl localhost"},
			`{"User":"web","ExposedPorts":{"53/udp":{},"80/tcp":{}},"Env":["PATH=/bin","A=2"],"Entrypoint":["/app"],"Cmd":["run","it"],"Volumes":{"/data":{}},"WorkingDir":"/srv","Labels":{"a":"b","of":"image"},"StopSignal":"SIGINT","Healthcheck":{"Test":["CMD-SHELL","curl localhost"],"Interval":5000000000,"Retries":2},"OnBuild":["RUN x"]}`},
	} {
		got, err := ToCommit(base, task, nil, c.changes)
		b, _ := json.Marshal(got)
		if err != nil || string(b) != c.want {
			t.Errorf("%q: %v\n%s, want\n%s", c.changes, err, b, c.want)
		}
	}
	for change, want := range map[string]string{"RUN rm -rf /": "not a valid change", "ENV": "no argument", "ENV =x": "NAME=VALUE", "EXPOSE web": "exposed port", "WORKDIR here": "begins with /", "USER 'a": "quote",
		"STOPSIGNAL NONE": "signal", "HEALTHCHECK CMD": "want NONE", "HEALTHCHECK --often CMD x": "often"} {
		if _, err := ToCommit(base, task, nil, []string{change}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", change, err, want)
		}
	}
	if len(base.Labels) != 1 || base.ExposedPorts != nil {
		t.Errorf("the image's own configuration was changed: %+v", base)
	}
}

func TestToUpdate(t *testing.T) {
	had := spec.TaskSpec{Restart: "always"}
	had.Resources = spec.Resources{Memory: 64 << 20, MemorySwap: 128 << 20, Pids: 100, CPUShares: 512}
	with := func(fn func(*spec.Resources)) spec.Resources { r := had.Resources; fn(&r); return r }
	none := int64(-1)
	for _, c := range []struct {
		in      string
		want    spec.Resources
		restart string
	}{
		{`{}`, had.Resources, "always"},
		{`{"NanoCpus":500000000}`, with(func(r *spec.Resources) { r.NanoCPUs = 5e8 }), "always"},
		{`{"CpuQuota":50000,"RestartPolicy":{"Name":"on-failure","MaximumRetryCount":3}}`, with(func(r *spec.Resources) { r.NanoCPUs = 5e8 }), "on-failure:3"},
		{`{"Memory":268435456,"MemorySwap":-1,"PidsLimit":-1,"RestartPolicy":{"Name":"no"}}`, with(func(r *spec.Resources) { r.Memory, r.MemorySwap, r.Pids = 256<<20, none, none }), ""},
	} {
		var in container.UpdateConfig
		if err := json.Unmarshal([]byte(c.in), &in); err != nil {
			t.Fatal(err)
		}
		got, restart, _, err := ToUpdate(had, in)
		if err != nil || got != c.want || restart != c.restart {
			t.Errorf("%s: %+v %q %v, want %+v %q", c.in, got, restart, err, c.want, c.restart)
		}
	}
	for in, want := range map[string]string{`{"Memory":268435456}`: "smaller than already set memoryswap", `{"Memory":1000}`: "too small", `{"RestartPolicy":{"Name":"x"}}`: "restart policy", `{"CpusetMems":"0"}`: "not supported"} {
		var bad container.UpdateConfig
		if err := json.Unmarshal([]byte(in), &bad); err != nil {
			t.Fatal(err)
		}
		if _, _, _, err := ToUpdate(had, bad); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", in, err, want)
		}
	}
}
