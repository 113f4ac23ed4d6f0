// Floating addresses, and routes with their requests.
import { few, number } from "./format";
import { usePoll } from "./hooks";
import { Empty, Failure, FromNodes, Section, Table, WithCommands, useSearch } from "./parts";
import { cluster } from "./store";

interface Address {
  name: string;
  addrs: string[];
  announce: string;
  holders?: string[];
  standbys?: string[];
  obstacles?: string;
  services?: string[];
}

interface Route {
  url: string;
  service: string;
  port: number;
  certificate?: { state: string; issuedBy?: string; until?: number; message?: string };
  requests: Record<string, number>;
  median?: number;
  p99?: number;
}

interface RouteList {
  routes: Route[];
  cut?: boolean;
  missing?: string[];
}

function addressRow({ name, addrs, announce, holders, standbys, obstacles, services }: Address) {
  return (
    <tr key={name} class={holders ? "" : "error"}>
      <th scope="row">
        <b>{name}</b>
        <p class="note">{`${addrs.join(", ")} · ${announce}`}</p>
      </th>
      <td>{holders ? `held by ${few(holders, 5)}` : <span class="tag error">no holder</span>}</td>
      <td class="text">
        {standbys && `${few(standbys, 5)} can take over`}
        {obstacles && <p class="note">{obstacles}</p>}
      </td>
      <td>{services && few(services, 5)}</td>
    </tr>
  );
}

function Addresses() {
  const lastEvent = cluster.versions.events;
  const { value, error } = usePoll<Address[]>("/api/addresses", lastEvent);
  return (
    <Section title="Floating addresses">
      <Failure text={error} />
      {value ? (
        <Table
          head={["Address", "Holder", "Other nodes", "Named by"]}
          rows={value}
          row={addressRow}
          size={10}
          empty={<WithCommands text="No addresses. Create one with 'shoal address create NAME IP'" />}
        />
      ) : (
        !error && <Empty>Asking the managers…</Empty>
      )}
    </Section>
  );
}

/** Words a bound in microseconds. A negative one is a lower bound. */
function latency(bound: number): string {
  const size = Math.abs(bound);
  return `${bound < 0 ? ">" : "≤"} ${size < 1e6 ? `${size / 1e3} ms` : `${size / 1e6} s`}`;
}

function Certificate({ certificate }: Pick<Route, "certificate">) {
  if (!certificate) return <span class="dim">no TLS</span>;
  const { state, issuedBy, until, message } = certificate;
  return (
    <>
      {state === "valid" ? state : <span class={state === "pending" ? "tag" : "tag error"}>{state}</span>}
      {until && ` until ${new Date(until).toISOString().slice(0, "yyyy-mm-dd".length)}`}
      <p class="note">{message ?? issuedBy}</p>
    </>
  );
}

function routeRow(route: Route) {
  const codes = Object.entries(route.requests);
  return (
    <tr key={route.url}>
      <th scope="row">
        <b>{route.url}</b>
        <p class="note">
          <a href={`#/services/${route.service}`}>{cluster.services.get(route.service)?.name ?? "service"}</a>
          , port {route.port}
        </p>
      </th>
      <td class="text">
        <Certificate certificate={route.certificate} />
      </td>
      <td data-unit="requests">{number(codes.reduce((sum, [, n]) => sum + n, 0))}</td>
      <td>
        <p class="links">
          {codes.map(([code, n]) => (
            <span class={code >= "500" ? "tag error" : "nowrap"}>{`${code} × ${number(n)}`}</span>
          ))}
        </p>
      </td>
      <td>{route.median && route.p99 && `median ${latency(route.median)}, p99 ${latency(route.p99)}`}</td>
    </tr>
  );
}

/** The routes of a service, or all routes. */
export function Routes({ service, version }: { service?: string; version?: number }) {
  const [query, field] = useSearch("routes");
  const filter = new URLSearchParams({ service: service ?? "", find: query.trim() });
  const answer = usePoll<RouteList>(`/api/routes?${filter}`, version);
  const none = "No routes. Add one with 'shoal svc update --route-add shop.example.com:8000 shop'";
  return (
    <Section title="Routes" tools={field(answer.value?.routes.length)}>
      <FromNodes answer={answer}>
        {({ routes, cut }) => (
          <>
            <Table
              key={query}
              head={["Route", "Certificate", "Requests", "Status codes", "Latency"]}
              rows={routes}
              row={routeRow}
              empty={query ? "No route matches." : <WithCommands text={none} />}
            />
            {cut && <p class="note">Search to see more routes.</p>}
            {routes.length > 0 && <p class="note">Each node counts since its agent started.</p>}
          </>
        )}
      </FromNodes>
    </Section>
  );
}

export function DoorPage() {
  return (
    <>
      <h1>Routes and addresses</h1>
      <Addresses />
      <Routes />
    </>
  );
}
