// The frame around all pages, and which page an address leads to.
import { render } from "preact";
import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { AuditPage } from "./audit";
import { DoorPage } from "./door";
import { EventsPage } from "./events";
import { clock, facts, number } from "./format";
import { useEventValue, usePoll } from "./hooks";
import { MapPage } from "./map";
import { NetworksPage } from "./networks";
import { NodePage, NodesPage } from "./nodes";
import { Overview } from "./overview";
import { Empty, Failure } from "./parts";
import type { Rights } from "./rights";
import { ServicePage } from "./service";
import { ServicesPage } from "./services";
import { SignIn, useSession } from "./signin";
import { StacksPage } from "./stacks";
import { cluster, useLiveCluster } from "./store";
import { VolumesPage } from "./volumes";

const PAGES = {
  "": "Overview",
  services: "Services",
  stacks: "Stacks",
  nodes: "Nodes",
  volumes: "Volumes",
  networks: "Networks",
  map: "Map",
  door: "Routes",
  events: "Events",
  audit: "Audit",
};

function Theme() {
  const [theme, setTheme] = useState(localStorage.getItem("shoal-theme") ?? "auto");
  useLayoutEffect(() => {
    localStorage.setItem("shoal-theme", theme);
    document.documentElement.dataset.theme = theme;
  }, [theme]);
  return (
    <label class="theme">
      Colours:
      <select value={theme} onChange={(event) => setTheme(event.currentTarget.value)}>
        <option value="auto">system</option>
        <option value="light">light</option>
        <option value="dark">dark</option>
      </select>
    </label>
  );
}

function Page({ page, id, rights, stale }: { page: string; id?: string; rights: Rights; stale: boolean }) {
  if (!cluster.meta.managers) return <Empty>Reading the cluster…</Empty>;
  if (page === "services" && id) {
    const service = cluster.services.get(id);
    return service ? (
      <ServicePage service={service} role={rights.role} />
    ) : (
      <Empty>There is no such service.</Empty>
    );
  }
  if (page === "nodes" && id) {
    const node = cluster.nodes.get(id);
    return node ? (
      <NodePage node={node} mayChange={rights.mayDrain ?? false} />
    ) : (
      <Empty>There is no such node.</Empty>
    );
  }
  if (page === "services") return <ServicesPage />;
  if (page === "nodes") return <NodesPage />;
  if (page === "networks") return <NetworksPage />;
  if (page === "stacks") return <StacksPage />;
  if (page === "volumes") return <VolumesPage />;
  if (page === "map") return <MapPage />;
  if (page === "audit") return <AuditPage />;
  if (page === "door") return <DoorPage />;
  if (page === "events") return <EventsPage />;
  return <Overview stale={stale} />;
}

/** Says why the page is out of date, if it is. */
function staleness(offline: string): string {
  const since = cluster.meta.managers?.since;
  if (offline) return `${offline} This page is out of date, and keeps trying.`;
  return since ? `No leader has responded since ${clock(since)}. Nodes and services are out of date.` : "";
}

const focusContent = () => document.querySelector("main")?.focus({ preventScroll: true });

function App({ session, signOut }: { session: Rights; signOut: () => void }) {
  const rights = usePoll<Rights>("/api/session", session).value ?? session; // a role can change
  const who = rights.user ? `${rights.user} (${rights.role})` : rights.scope !== "full" && "read-only";
  const pages = Object.entries(PAGES).filter(([path]) => path !== "audit" || rights.mayReadAudit);
  const stale = staleness(useLiveCluster());
  const address = useEventValue(window, "hashchange", () => location.hash);
  const [, page = "", id] = address.split("/");
  const wrong = cluster.meta.problems?.total ?? 0;
  const node = cluster.meta.cluster?.node;
  useEffect(() => {
    document.title = facts("Shoal", node);
  }, [node]);
  useLayoutEffect(() => {
    scrollTo(0, 0);
    focusContent();
  }, [address]);

  return (
    <>
      <header class="top">
        <a class="brand" href="#/">
          <img src="/icon.svg" alt="" width="22" height="22" />
          Shoal
        </a>
        <nav>
          {pages.map(([path, name]) => (
            <a href={`#/${path}`} aria-current={page === path && "page"}>
              {name} {path === "" && wrong > 0 && <b class="tag error">{number(wrong)}</b>}
            </a>
          ))}
        </nav>
        <small class="dim">{facts(stale ? "not live" : "live", node, who)}</small>
        <Theme />
        <button onClick={signOut}>Sign out</button>
      </header>
      <main tabIndex={-1} class={stale && "stale"}>
        <Failure text={stale} />
        <Page key={address} page={page} id={id} rights={rights} stale={stale !== ""} />
      </main>
    </>
  );
}

function Root() {
  const { session, signIn, signOut } = useSession();
  if (!session) return null;
  if (!session.scope) return <SignIn signIn={signIn} why={session.why} />;
  return <App session={session} signOut={signOut} />;
}

addEventListener("keydown", (event) => {
  if (event.key !== "/" || (event.target as Element).closest("input, select, dialog")) return;
  event.preventDefault();
  document.querySelector<HTMLElement>("input[type=search]")?.focus();
});

render(<Root />, document.getElementById("app")!);
