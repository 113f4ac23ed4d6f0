// A map of who connects to whom: callers on the left, those they call on the right.
import { count, facts } from "./format";
import { useEventValue } from "./hooks";
import { Empty, FromNodes, useSearch } from "./parts";
import { useTraffic, type Flow } from "./traffic";

const MOST_LINES = 40;
const [ROW_PX, BOX_PX, LETTER_PX] = [36, 26, 7.6];

type Line = Pick<Flow, "source" | "destination" | "connections" | "refused">;

/** Joins the flows of each pair. They keep the server's order: refused ones, then the busiest. */
function linesOf(flows: Flow[]): Line[] {
  const lines = new Map<string, Line>();
  for (const { source, destination, connections, refused } of flows) {
    const pair = JSON.stringify([source, destination]);
    const line = lines.get(pair) ?? { source, destination, connections: 0, refused: 0 };
    line.connections += connections;
    line.refused += refused;
    lines.set(pair, line);
  }
  return [...lines.values()];
}

function Drawing({ lines }: { lines: Line[] }) {
  const width = useEventValue(window, "resize", () => Math.min(innerWidth - 70, 900));
  const box = Math.min(220, width * 0.38);
  const letters = Math.floor((box - 12) / LETTER_PX);
  const sources = [...new Set(lines.map((line) => line.source))].sort();
  const destinations = [...new Set(lines.map((line) => line.destination))].sort();
  const height = Math.max(sources.length, destinations.length) * ROW_PX;
  const y = (names: string[], name: string) => ((names.indexOf(name) + 0.5) * height) / names.length;
  const column = (names: string[], x: number) =>
    names.map((name) => (
      <g transform={`translate(${x} ${y(names, name)})`}>
        <title>{name}</title>
        <rect y={-BOX_PX / 2} width={box} height={BOX_PX} rx={6} />
        <text x={6} y={4}>
          {name.length > letters ? `${name.slice(0, letters - 1)}…` : name}
        </text>
      </g>
    ));
  const curve = ({ source, destination, connections, refused }: Line) => {
    const [from, to, end] = [y(sources, source), y(destinations, destination), width - box];
    return (
      <path
        class={refused ? "refused" : ""}
        d={`M${box} ${from}C${width / 2} ${from} ${width / 2} ${to} ${end} ${to}m-7 -4l7 4l-7 4`}
        stroke-width={Math.min(4, 1.5 + Math.log10(1 + connections) / 2)}
      >
        <title>
          {facts(
            `${source} → ${destination}`,
            count(connections, "connection"),
            refused && `${count(refused, "packet")} refused`,
          )}
        </title>
      </path>
    );
  };
  return (
    <div class="card">
      <svg
        class="map"
        width={width}
        height={height}
        role="img"
        aria-label="Connections; Networks has them as a table"
      >
        {lines.map(curve)}
        {column(sources, 0)}
        {column(destinations, width - box)}
      </svg>
    </div>
  );
}

export function MapPage() {
  const [query, field] = useSearch("services, networks");
  const traffic = useTraffic({ find: query.trim() });
  const lines = linesOf(traffic.value?.flows ?? []);
  return (
    <section aria-label="Map">
      <div class="bar">
        <h1>Map</h1>
        {field(lines.length)}
      </div>
      <p class="note">Callers are on the left. A dashed red line has packets that a rule refused.</p>
      <FromNodes answer={traffic}>
        {() =>
          lines.length > 0 ? <Drawing lines={lines.slice(0, MOST_LINES)} /> : <Empty>No connections.</Empty>
        }
      </FromNodes>
      {(lines.length > MOST_LINES || traffic.value?.cut) && (
        <p class="note">Search to see more connections.</p>
      )}
    </section>
  );
}
