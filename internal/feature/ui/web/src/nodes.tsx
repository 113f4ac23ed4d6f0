// All nodes, and one node.
import { ChangeButton } from "./change";
import { Events } from "./events";
import { count, facts, memoryBytes, search } from "./format";
import { Empty, Section, usePage, useSearch } from "./parts";
import { Problems, severity } from "./problems";
import { allNodes, cluster, problemsOfNode, tasksOnNode } from "./store";
import { Legend, Squares, TaskTable } from "./tasks";
import type { Node } from "./types";
import { loadText, useUsage, type Usage } from "./usage";
import { Ways } from "./ways";

const worstProblem = (node: Node) => problemsOfNode(node.name).at(0);

const roleOf = (node: Node) => (node.leader ? "leader" : node.role);

/** The most important fact about a node. */
function stateOf(node: Node): string {
  if (node.status !== "ready") return `× ${node.status}`;
  if (worstProblem(node)) return "! problem";
  if (node.availability === "drain") return "drained";
  if (node.availability === "pause") return "paused";
  return roleOf(node);
}

export function NodeLabel({ node }: { node: Node }) {
  const problem = worstProblem(node);
  return (
    <a class={`node ${problem?.level ?? ""}`} href={`#/nodes/${node.id}`} title={problem?.title}>
      <b>{node.name}</b> <small>{stateOf(node)}</small>
    </a>
  );
}

function Tiles({ nodes, size, usage }: { nodes: Node[]; size: number; usage?: Usage }) {
  const [shown, pager] = usePage(nodes, size);
  if (nodes.length === 0) return <Empty>No node matches.</Empty>;
  return (
    <>
      <ul class="tiles">
        {shown.map((node) => (
          <li key={node.id} class={`card ${worstProblem(node)?.level ?? ""}`}>
            <NodeLabel node={node} />
            <p class="note">{facts(node.addr, count(unfinished(node.id).length, "task"))}</p>
            {usage && <p class="note">{loadText(usage.nodes[node.id])}</p>}
            <Squares tasks={unfinished(node.id)} most={14} />
          </li>
        ))}
      </ul>
      {pager}
    </>
  );
}

export function NodeTiles({ size, usage }: { size: number; usage?: Usage }) {
  const [query, field] = useSearch("nodes");
  const found = search(allNodes(), query, (node) => [
    node.name,
    node.addr,
    node.role,
    node.status,
    stateOf(node),
    ...(node.labels ?? []),
  ]);
  const rank = (node: Node) => 2 * severity(worstProblem(node)) + Number(node.availability !== "active");
  const nodes = [...found].sort((a, b) => rank(b) - rank(a));
  return (
    <Section title={count(cluster.nodes.size, "node")} tools={field(cluster.nodes.size)}>
      <Tiles key={query} nodes={nodes} size={size} usage={usage} />
    </Section>
  );
}

export function NodesPage() {
  const usage = useUsage();
  return (
    <>
      <h1>Nodes</h1>
      <NodeTiles size={48} usage={usage} />
      <Legend />
    </>
  );
}

export function NodePage({ node, mayChange }: { node: Node; mayChange: boolean }) {
  const { id, name, availability } = node;
  const usage = useUsage({ node: id });
  return (
    <>
      <div class="bar">
        <div>
          <h1>{name}</h1>
          <p class="dim">
            {facts(
              roleOf(node),
              node.status,
              availability,
              node.addr,
              node.relay && `relay at ${node.relay}`,
              node.cpus && count(node.cpus, "CPU"),
              node.memory && memoryBytes(node.memory),
              node.build,
            )}
          </p>
          <p>{loadText(usage?.nodes[id])}</p>
          {node.labels && (
            <p class="links">
              <span class="dim">Labels</span>
              {node.labels.map((label) => (
                <code>{label}</code>
              ))}
            </p>
          )}
        </div>
        {mayChange && (
          <div class="buttons">
            {availability !== "drain" && (
              <ChangeButton label="Drain" change={() => ({ action: "drain", id })} />
            )}
            {availability !== "active" && (
              <ChangeButton label="Activate" change={() => ({ action: "activate", id })} />
            )}
          </div>
        )}
      </div>
      <Problems list={problemsOfNode(name)} />
      <TaskTable title="Tasks" tasks={tasksOnNode(id)} usage={usage} />
      {node.ways && <Ways ways={node.ways} />}
      <Events about={{ type: "node", name }} />
    </>
  );
}

function unfinished(node: string) {
  return tasksOnNode(node).filter((task) => task.state !== "complete");
}
