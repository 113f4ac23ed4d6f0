// Tasks as squares, and as a table.
import { useEffect, useState } from "preact/hooks";
import { ago, byName, facts, search } from "./format";
import { Section, Table, useSearch } from "./parts";
import { nodeName } from "./store";
import type { Task } from "./types";
import { loadText, type Usage } from "./usage";

/** How a task can look, the worst first. Each look has a sign, for those who don't see colours. */
const SIGNS = {
  failed: "×",
  "not ready": "!",
  waiting: "?",
  starting: "›",
  restarted: "↻",
  stopping: "–",
  ready: "",
  completed: "✓",
};
type Look = keyof typeof SIGNS;
const LOOKS = Object.keys(SIGNS) as Look[];

const RECENT_MS = 10 * 60_000;

const hasFailed = (task: Task) => ["failed", "rejected", "lost"].includes(task.state);

function look(task: Task): Look {
  const before = task.failed;
  const crashed = before && before.state !== "lost" && Date.now() - before.at < RECENT_MS;
  if (hasFailed(task)) return "failed";
  if (task.state === "complete") return "completed";
  if (task.want || task.state === "stopping" || task.state === "shutdown") return "stopping";
  if (task.paused || task.deaf || task.health === "unhealthy") return "not ready";
  if (task.state === "running") return crashed && before.at <= task.at ? "restarted" : "ready";
  if (task.state === "pending") return crashed ? "failed" : "waiting";
  return "starting";
}

/** The node to show a task on. One that waits for its restart is shown where it failed. */
export const placeOf = (task: Task) => task.node ?? (look(task) === "failed" ? task.failed?.node : undefined);

const worstFirst = (tasks: Task[]) =>
  [...tasks].sort((a, b) => LOOKS.indexOf(look(a)) - LOOKS.indexOf(look(b)) || byName(a, b));

function lastFailure({ failed }: Task): string {
  if (!failed) return "";
  const reason = failed.message ?? "no reason given";
  if (failed.state === "lost") return `was lost ${ago(failed.at)}: ${reason}`;
  const what = failed.state === "rejected" ? "was rejected" : failed.state;
  return `${what} on ${nodeName(failed.node)} ${ago(failed.at)}: ${reason}`;
}

/** Says what happened to the worst of some tasks, if that isn't ordinary. */
export function trouble(tasks: Task[]): string {
  const [task] = worstFirst(tasks.filter((task) => LOOKS.indexOf(look(task)) <= LOOKS.indexOf("restarted")));
  if (!task) return "";
  const ownFault = ["not ready", "waiting"].includes(look(task));
  if (task.failed && !ownFault) return `${task.name} ${lastFailure(task)}`;
  return task.message ? `${task.name}: ${task.message}` : "";
}

function Square({ look, label }: { look: Look; label?: string }) {
  return (
    <span class="square" data-look={look} title={label} role="img" aria-hidden={!label}>
      {SIGNS[look]}
    </span>
  );
}

export function Squares({ tasks, most = 30 }: { tasks: Task[]; most?: number }) {
  const label = (task: Task) =>
    facts(
      task.name,
      look(task),
      nodeName(task.node),
      task.message,
      task.failed && `an earlier task ${lastFailure(task)}`,
    );
  return (
    <span class="squares">
      {worstFirst(tasks)
        .slice(0, most)
        .map((task) => (
          <Square key={task.id} look={look(task)} label={label(task)} />
        ))}
      {tasks.length > most && <small>+{tasks.length - most}</small>}
    </span>
  );
}

export function Legend() {
  return (
    <p class="legend note">
      {[...LOOKS].reverse().map((look) => (
        <span>
          <Square look={look} /> {look}
        </span>
      ))}
    </p>
  );
}

/** Counts down to a restart. */
function Countdown({ restart }: { restart: NonNullable<Task["restart"]> }) {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const ticks = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(ticks);
  }, []);
  const seconds = Math.ceil((restart.at - now) / 1000);
  return (
    <>
      Restart {restart.number} {seconds > 0 ? `begins in ${seconds} s` : "is due"}.
    </>
  );
}

function taskRow(task: Task, usage?: Usage) {
  const node = placeOf(task);
  return (
    <tr key={task.id}>
      <th scope="row">
        {task.service ? <a href={`#/services/${task.service}`}>{task.name}</a> : task.name}
        {task.canary && (
          <>
            {" "}
            <b class="tag">canary</b>
          </>
        )}
      </th>
      <td class="nowrap">
        <Square look={look(task)} /> {look(task)} <small class="dim">{ago(task.at)}</small>
      </td>
      <td>{node ? <a href={`#/nodes/${node}`}>{nodeName(node)}</a> : <span class="dim">not placed</span>}</td>
      {usage && <td>{loadText(usage.tasks[task.id])}</td>}
      <td class="text">
        {task.restart ? <Countdown restart={task.restart} /> : (task.message ?? task.health)}
        {task.failed && !hasFailed(task) && <p class="note">An earlier task {lastFailure(task)}</p>}
      </td>
    </tr>
  );
}

interface TaskTableProps {
  title: string;
  tasks: Task[];
  usage?: Usage;
  size?: number;
}

export function TaskTable({ title, tasks, usage, size }: TaskTableProps) {
  const [query, field] = useSearch("tasks");
  const found = search(tasks, query, (task) => [task.name, nodeName(task.node), look(task)]);
  return (
    <Section title={title} tools={field(tasks.length)}>
      <Table
        key={query}
        head={["Task", "State", "Node", ...(usage ? ["CPU and memory"] : []), "Details"]}
        rows={worstFirst(found)}
        row={(task) => taskRow(task, usage)}
        size={size}
        empty="No tasks."
      />
    </Section>
  );
}
