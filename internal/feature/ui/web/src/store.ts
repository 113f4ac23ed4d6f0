// The state of the cluster, as the server tells it: all of it at first, then what changed.
import { useEffect, useState } from "preact/hooks";
import { follow } from "./api";
import { byName } from "./format";
import { useWhileVisible } from "./hooks";
import type { ClusterEvent, Meta, Network, Node, Service, Task } from "./types";

const KINDS = ["nodes", "services", "tasks", "networks", "events"] as const;
type Kind = (typeof KINDS)[number];

interface Update {
  set?: Partial<Record<Kind, Record<string, object>>> & { meta?: Meta };
  gone?: Partial<Record<Kind, string[]>>;
}

let lastVersion = 0;

class Cluster {
  nodes = new Map<string, Node>();
  services = new Map<string, Service>();
  tasks = new Map<string, Task>();
  networks = new Map<string, Network>();
  events = new Map<string, ClusterEvent>();
  meta: Meta = {};
  versions: Partial<Record<Kind | "meta", number>> = {};

  apply({ set = {}, gone = {} }: Update) {
    for (const kind of KINDS) {
      const rows: Map<string, object> = this[kind];
      for (const [id, row] of Object.entries(set[kind] ?? {})) rows.set(id, Object.assign(row, { id }));
      for (const id of gone[kind] ?? []) rows.delete(id);
      if (set[kind] || gone[kind]) this.versions[kind] = ++lastVersion;
    }
    Object.assign(this.meta, set.meta);
    if (set.meta) this.versions.meta = ++lastVersion;
  }
}

export let cluster = new Cluster();

/** Keeps `cluster` up to date, and draws the caller again. Returns why the page is offline, if it is. */
export function useLiveCluster(): string {
  const [offline, setOffline] = useState("");
  const [, setDrawn] = useState(0);
  const draw = () => setDrawn((n) => n + 1);

  useWhileVisible((signal) => {
    let next: Cluster;
    return follow<Update>("/api/live", signal, {
      opened: () => (next = new Cluster()),
      lost: setOffline,
      message(update) {
        next.apply(update);
        if (!next.meta.managers) return; // the previous state stays until the new one is complete
        cluster = next;
        setOffline("");
        draw();
      },
    });
  }, []);

  useEffect(() => {
    const ages = setInterval(draw, 5000);
    return () => {
      clearInterval(ages);
      cluster = new Cluster();
    };
  }, []);
  return offline;
}

/** Returns a function that computes a value only after rows of a kind have changed. */
function derived<T>(kind: Kind | "meta", compute: () => T): () => T {
  let last: { version?: number; value: T } | undefined;
  return () => {
    const version = cluster.versions[kind];
    if (!last || last.version !== version) last = { version, value: compute() };
    return last.value;
  };
}

/** Returns a function that finds the items with a key. */
function index<T>(kind: Kind | "meta", items: () => Iterable<T>, keys: (item: T) => string[] | undefined) {
  const groups = derived(kind, () => {
    const out = new Map<string, T[]>();
    for (const item of items()) {
      for (const key of keys(item) ?? []) {
        if (!out.has(key)) out.set(key, []);
        out.get(key)!.push(item);
      }
    }
    return out;
  });
  return (key: string) => groups().get(key) ?? [];
}

const allTasks = () => cluster.tasks.values();
export const allProblems = () => cluster.meta.problems?.list ?? [];
export const allNodes = derived("nodes", () => [...cluster.nodes.values()].sort(byName));
export const allServices = derived("services", () => [...cluster.services.values()].sort(byName));

export const tasksOfService = index("tasks", allTasks, (task) => [task.service ?? ""]);
export const tasksOnNode = index("tasks", allTasks, (task) => [task.node ?? ""]);
export const servicesOnNetwork = index("services", allServices, (service) => service.networks);
export const servicesOfStack = index("services", allServices, (service) => [service.stack ?? ""]);
export const problemsOfNode = index("meta", allProblems, (problem) => problem.nodes);

export const nodeName = (id?: string) => (id ? (cluster.nodes.get(id)?.name ?? id) : "no node");
export const networkName = (id: string) => cluster.networks.get(id)?.name ?? id;
export const isJob = (service: Service) => service.mode.endsWith("job");
