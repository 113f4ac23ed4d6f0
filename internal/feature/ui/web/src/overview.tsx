// The first page: what is wrong, and what runs where.
import { few, search } from "./format";
import { useEventValue } from "./hooks";
import { NodeLabel, NodeTiles } from "./nodes";
import { Section, Table, useSearch, WithCommands } from "./parts";
import { severity, Verdict } from "./problems";
import { NO_SERVICES, Ratio } from "./services";
import { allNodes, allServices, nodeName, tasksOfService } from "./store";
import { Legend, placeOf, Squares, TaskTable, trouble } from "./tasks";
import type { Node, Service } from "./types";
import { updateWords } from "./update";

/** The grid has a column for each node if the window has room for them. */
function useColumns(): Node[] {
  const [NAMES_PX, NODE_PX, PAGE_PX] = [520, 90, 1500];
  const width = useEventValue(window, "resize", () => Math.min(innerWidth, PAGE_PX));
  return NAMES_PX + allNodes().length * NODE_PX <= width ? allNodes() : [];
}

function ServiceRow({ service, columns }: { service: Service; columns: Node[] }) {
  const tasks = tasksOfService(service.id);
  const elsewhere = tasks.filter((task) => !columns.some((node) => node.id === placeOf(task)));
  const hosts = new Set(tasks.map((task) => nodeName(placeOf(task))));
  const why = trouble(tasks);
  const rolling = service.update?.state.endsWith("completed") ? "" : updateWords(service);
  const update = service.canary?.active ? `canary ${service.canary.percent}%` : rolling;
  return (
    <tr class={service.problem?.level}>
      <th scope="row">
        <p class="clip">
          <a href={`#/services/${service.id}`}>{service.name}</a> {update && <b class="tag">{update}</b>}{" "}
          <small class="dim">{service.image}</small>
        </p>
        {why && <p class="note">{why}</p>}
      </th>
      <td>
        <Ratio service={service} /> <Squares tasks={elsewhere} />{" "}
        {columns.length === 0 && <small class="dim">{few([...hosts], 5)}</small>}
      </td>
      {columns.map((node) => (
        <td key={node.id} class={node.status === "down" ? "down" : ""}>
          <Squares tasks={tasks.filter((task) => placeOf(task) === node.id)} most={12} />
        </td>
      ))}
    </tr>
  );
}

function Grid({ columns }: { columns: Node[] }) {
  const [query, field] = useSearch("services, images, nodes");
  const texts = (service: Service) => [
    service.name,
    service.image,
    ...tasksOfService(service.id).map((task) => nodeName(task.node)),
  ];
  const rank = (service: Service) => (service.name === query.trim() ? 3 : severity(service.problem));
  const services = [...search(allServices(), query, texts)].sort((a, b) => rank(b) - rank(a));
  const empty = query ? "No service matches." : <WithCommands text={NO_SERVICES} />;
  return (
    <Section title="What runs where" tools={field(allServices().length)}>
      <Table
        key={query}
        class="grid"
        size={20}
        head={["Service", "Replicas", ...columns.map((node) => <NodeLabel node={node} />)]}
        rows={services}
        row={(service) => <ServiceRow key={service.id} service={service} columns={columns} />}
        empty={empty}
      />
      <Legend />
    </Section>
  );
}

export function Overview({ stale }: { stale: boolean }) {
  const columns = useColumns();
  const loose = tasksOfService("");
  const known = allNodes().length > 0;
  return (
    <>
      <Verdict stale={stale} />
      {known && <Grid columns={columns} />}
      {known && (columns.length === 0 || allServices().length === 0) && <NodeTiles size={12} />}
      {loose.length > 0 && <TaskTable title="Tasks without a service" tasks={loose} />}
    </>
  );
}
