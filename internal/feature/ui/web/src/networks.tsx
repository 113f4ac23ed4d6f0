// The page of all networks.
import { byName, facts, few, number, search } from "./format";
import { Section, Table, useSearch } from "./parts";
import { cluster, servicesOnNetwork } from "./store";
import { Trace } from "./trace";
import { Drops, Flows, useTraffic } from "./traffic";
import type { Network } from "./types";

const MOST_SERVICES = 20;

function reach(network: Network): string {
  if (network.driver === "null") return "No network at all";
  if (network.driver === "host") return "Like programs of the node";
  if (network.isolated) return "Tasks don't reach each other";
  if (network.deny) return "Only what a rule allows";
  const all = network.driver === "bridge" ? "All on one node reach each other" : "All reach each other";
  const guarded = servicesOnNetwork(network.id)
    .filter((service) => service.guarded)
    .map((service) => service.name);
  return guarded.length > 0 ? `${all}, but rules limit ${few(guarded, 5)}` : all;
}

function networkRow(network: Network) {
  const services = servicesOnNetwork(network.id);
  return (
    <tr key={network.id}>
      <th scope="row">
        <b>{network.name}</b>
        <p class="note">
          {facts(
            network.subnets?.join(", "),
            network.internal && "internal",
            network.encrypted && "encrypted",
            network.multicast && "multicast",
            network.parent && `${network.driver} on ${network.parent}`,
          )}
        </p>
      </th>
      <td>
        <p class="links">
          {services.slice(0, MOST_SERVICES).map((service) => (
            <a href={`#/services/${service.id}`}>{service.name}</a>
          ))}
          {services.length > MOST_SERVICES && `and ${number(services.length - MOST_SERVICES)} more`}
        </p>
      </td>
      <td>{network.fault ? <span class="tag error">{network.fault}</span> : reach(network)}</td>
    </tr>
  );
}

export function NetworksPage() {
  const [query, field] = useSearch("networks, services");
  const traffic = useTraffic({ find: query.trim() });
  const inUse = (network: Network) =>
    network.driver === "overlay" || servicesOnNetwork(network.id).length > 0;
  const texts = (network: Network) => [
    network.name,
    ...servicesOnNetwork(network.id).map((service) => service.name),
  ];
  const networks = search([...cluster.networks.values()].filter(inUse), query, texts).sort(byName);
  return (
    <>
      <div class="bar">
        <h1>Networks</h1>
        {field(Math.max(networks.length, traffic.value?.flows.length ?? 0, traffic.value?.drops.length ?? 0))}
      </div>
      <Section title="Who can reach whom">
        <Table
          key={query}
          head={["Network", "Services", "Connections"]}
          rows={networks}
          row={networkRow}
          size={10}
          empty="No networks."
        />
      </Section>
      <Trace />
      <Flows traffic={traffic} />
      <Drops traffic={traffic} />
    </>
  );
}
