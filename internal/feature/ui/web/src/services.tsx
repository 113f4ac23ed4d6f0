// The list of services.
import { few, search } from "./format";
import { Table, useSearch, WithCommands } from "./parts";
import { allServices, isJob, networkName, tasksOfService } from "./store";
import { Legend, Squares } from "./tasks";
import { jobState } from "./runs";
import type { Service } from "./types";

export const NO_SERVICES = "No services. Create one with 'shoal svc create --name web nginx'";

/** How many of a service's replicas run, or are done. */
export function Ratio({ service }: { service: Service }) {
  if (service.stopped) return <span>stopped</span>;
  if (service.nextRun && service.runs?.[0]?.result !== "failed")
    return <span>next run at {service.nextRun}</span>;
  return (
    <span class={service.running < service.want ? "ratio short" : "ratio"}>
      {isJob(service) ? jobState(service) : `${service.running} of ${service.want}`}
    </span>
  );
}

const networksOf = (service: Service) => (service.networks ?? []).map(networkName);

function serviceRow(service: Service) {
  return (
    <tr key={service.id} class={service.problem?.level}>
      <th scope="row">
        <a href={`#/services/${service.id}`}>{service.name}</a>
        {service.problem && <p class="note">{service.problem.title}</p>}
      </th>
      <td>
        <Ratio service={service} /> <Squares tasks={tasksOfService(service.id)} most={10} />
      </td>
      <td class="text">{service.image}</td>
      <td>{service.stack}</td>
      <td>{networksOf(service).join(", ")}</td>
      <td class="text">{few([...(service.routes ?? []), ...(service.ports ?? [])], 5)}</td>
    </tr>
  );
}

export function ServicesPage() {
  const [query, field] = useSearch("services, images, stacks, networks, routes");
  const texts = (service: Service) => [
    service.name,
    service.image,
    service.stack,
    ...networksOf(service),
    ...(service.routes ?? []),
  ];
  return (
    <section aria-label="Services">
      <div class="bar">
        <h1>Services</h1>
        {field(allServices().length)}
      </div>
      <Table
        key={query}
        head={["Service", "Replicas", "Image or program", "Stack", "Networks", "Routes and published ports"]}
        rows={search(allServices(), query, texts)}
        row={serviceRow}
        empty={query ? "No service matches." : <WithCommands text={NO_SERVICES} />}
      />
      <Legend />
    </section>
  );
}
