// A service's virtual IPs, as the nodes' kernels have them.
import { count, few } from "./format";
import { usePoll } from "./hooks";
import { FromNodes, Section, Table, useSearch } from "./parts";
import { networkName } from "./store";
import type { Service } from "./types";

interface Balancer {
  nodes: string[];
  network: string;
  vip: string;
  open: boolean;
  backends: { addr: string; task?: string; weight: number }[];
}

interface Kernels {
  balancers: Balancer[];
  listens: boolean;
  unasked: number;
  missing?: string[];
}

/** A closed virtual IP is a fault only if the service is meant to take connections. */
function balancerRow({ nodes, network, vip, open, backends }: Balancer, serves: boolean) {
  const names = backends.map(
    ({ task = "another task", addr, weight }) => `${task} (${addr}${weight ? "" : ", draining"})`,
  );
  return (
    <tr class={!open && serves ? "error" : ""}>
      <th scope="row">
        {vip} <small class="dim">{networkName(network)}</small>
      </th>
      <td>{few(nodes, 10)}</td>
      <td class="text">
        {!open &&
          (serves ? (
            <b>Refuses connections. </b>
          ) : (
            <span class="dim">None: no replica listens for connections. </span>
          ))}
        {few(names, 50)}
      </td>
    </tr>
  );
}

export function Backends({ service }: { service: Service }) {
  const [node, field] = useSearch("nodes");
  const answer = usePoll<Kernels>(
    `/api/services/${service.id}/backends?${new URLSearchParams({ node })}`,
    `${service.running} ${service.stale}`,
  );
  const meantToServe = service.want > 0 && Boolean(service.ports || service.problem);
  const unasked = answer.value?.unasked ?? 0;
  const asked = new Set(answer.value?.balancers.flatMap(({ nodes }) => nodes)).size;
  return (
    <Section title="Load balancers in each node's kernel" tools={field(asked + unasked)}>
      <FromNodes answer={answer}>
        {({ balancers, listens }) => (
          <Table
            head={["Virtual IP", "Nodes that agree", "Targets"]}
            rows={balancers}
            row={(balancer) => balancerRow(balancer, listens || meantToServe)}
            empty="None of these nodes has a virtual IP of this service."
          />
        )}
      </FromNodes>
      {unasked > 0 && <p class="note">Search to see {count(unasked, "more node")}.</p>}
    </Section>
  );
}
