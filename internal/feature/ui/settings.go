package ui

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	shellquote "github.com/kballard/go-shellquote"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
)

// setting is a part of a service's specification, in words.
type setting struct {
	Name   string   `json:"name"`
	Values []string `json:"values"`
}

// settings lists what a service sets. It picks each field by name, so that values of variables, logins and
// options of drivers stay out.
func settings(svc *shoalv1.Service) []setting {
	sp, out := svc.GetSpec(), []setting{}
	task := sp.GetTask()
	ct, res := task.GetContainer(), task.GetResources()
	add := func(name string, values ...string) {
		if values = filled(values...); len(values) > 0 {
			out = append(out, setting{name, values})
		}
	}
	add("Backends", each(client.Backends(svc), backendText)...)
	add("Image", familiar(ct.GetImage()))
	add("Entry point", shellquote.Join(ct.GetEntrypoint()...))
	add("Command", shellquote.Join(task.GetCommand()...))
	add("User", task.GetUser())
	add("Directory", task.GetDir())
	add("Variables", each(task.GetEnv(), variableName)...)
	add("Ports", each(svc.GetPorts(), func(p *shoalv1.Port) string { return portText(p) + " " + p.GetMode() })...)
	add("Stable addresses", slotTexts(svc)...)
	add("Mounts", each(ct.GetMounts(), mountText)...)
	add("Secrets", each(task.GetSecrets(), blobText)...)
	add("Configs", each(task.GetConfigs(), blobText)...)
	add("Constraints", sp.GetConstraints()...)
	add("Spread", append(filled(sp.GetSpread()...), amount("at most %v on a node", sp.GetMaxPerNode()))...)
	add("Limits", cpus(res.GetNanoCpus()), memory(res.GetMemory()), amount("%v processes", res.GetPids()))
	add("Reserved", cpus(res.GetReserveNanoCpus()), memory(res.GetReserveMemory()))
	add("Health check", healthTexts(task.GetHealth())...)
	add("Restart", sp.GetRestartCondition(), period("after", sp.GetRestartDelayMs()),
		amount("at most %v times", sp.GetRestartMax()))
	add("Allowed from", sp.GetAllowFrom()...)
	add("Allowed to", sp.GetAllowTo()...)
	add("Container", when(ct.GetPrivileged(), "privileged"), when(ct.GetReadOnly(), "read-only"),
		when(ct.GetInit(), "init"), when(ct.GetApi() != "", "API "+ct.GetApi()))
	add("Added capabilities", ct.GetCapAdd()...)
	add("Dropped capabilities", ct.GetCapDrop()...)
	add("Devices", ct.GetDevices()...)
	add("Labels", pairs(sp.GetLabels())...)
	add("Labels of tasks", pairs(task.GetLabels())...)
	return out
}

func backendText(b client.Backend) string {
	return strings.TrimSuffix(b.String()+", "+b.State+": "+b.Message, ": ")
}

// maxSlots bounds the stable addresses that the page lists.
const maxSlots = 100

// slotTexts returns the addresses that a service's slots keep.
func slotTexts(svc *shoalv1.Service) []string {
	all := svc.GetSlotAddrs()
	if len(all) == 0 {
		return []string{when(svc.GetStable(), "none yet")}
	}
	texts := each(all[:min(len(all), maxSlots)], func(k *shoalv1.SlotAddrs) string {
		return amount("slot %v: ", k.GetSlot()) + strings.Join(k.GetAddrs(), ", ")
	})
	return append(texts, amount("and %v more", int64(len(all)-maxSlots)))
}

func variableName(variable string) string {
	name, _, _ := strings.Cut(variable, "=")
	return name
}

func mountText(m *shoalv1.Mount) string {
	words := filled(m.GetType(), m.GetSource(), "at", m.GetTarget(), when(m.GetReadOnly(), "(read-only)"))
	return strings.Join(words, " ")
}

func blobText(b *shoalv1.BlobRef) string {
	return b.GetName() + when(b.GetTarget() != "" && b.GetTarget() != b.GetName(), " at "+b.GetTarget())
}

func healthTexts(h *shoalv1.HealthCheck) []string {
	if h.GetDisabled() {
		return []string{"disabled"}
	}
	return []string{
		cmp.Or(h.GetCommand(), shellquote.Join(h.GetExec()...)), period("every", h.GetIntervalMs()),
		period("timeout", h.GetTimeoutMs()), amount("%v retries", h.GetRetries()),
	}
}

// pairs returns labels as KEY=VALUE, sorted.
func pairs(labels map[string]string) []string {
	return each(slices.Sorted(maps.Keys(labels)), func(k string) string { return prose.Short(k + "=" + labels[k]) })
}

func each[T any](items []T, text func(T) string) (out []string) {
	for _, item := range items {
		out = append(out, text(item))
	}
	return out
}

// filled returns the texts that aren't empty.
func filled(texts ...string) []string {
	return slices.DeleteFunc(slices.Clone(texts), func(text string) bool { return text == "" })
}

func when(is bool, text string) string {
	if is {
		return text
	}
	return ""
}

// amount words a number, or returns "" if it isn't set.
func amount[N int32 | int64 | float64](format string, n N) string {
	return when(n > 0, fmt.Sprintf(format, n))
}

func cpus(nano int64) string { return amount("%v CPUs", float64(nano)/1e9) }

func memory(bytes int64) string { return amount("%.0f MiB of memory", float64(bytes)/(1<<20)) }

func period(word string, ms int64) string {
	return when(ms > 0, word+" "+(time.Duration(ms)*time.Millisecond).String())
}
