// What is wrong: the first thing on the page.
import { count, localTimes, number } from "./format";
import { Figure, usePage, WithCommands } from "./parts";
import { allNodes, allProblems, allServices, cluster, isJob } from "./store";
import type { Problem } from "./types";

/** Sorts errors before warnings, and these before the rest. */
export const severity = (problem?: Problem) => (!problem ? 0 : problem.level === "warn" ? 1 : 2);

function linkOf({ service, nodes = [] }: Problem): string | undefined {
  if (service) return `#/services/${service}`;
  if (nodes.length > 1) return "#/nodes";
  const node = allNodes().find((node) => node.name === nodes[0]);
  return node && `#/nodes/${node.id}`;
}

function ProblemCard({ problem }: { problem: Problem }) {
  const isError = problem.level === "error";
  return (
    <li class={`problem ${problem.level}`}>
      <span class="sign" role="img" aria-label={isError ? "Problem" : "Warning"}>
        {isError ? "×" : "!"}
      </span>
      <h2>
        <a href={linkOf(problem)}>{problem.title}</a>
      </h2>
      <div>
        <p>{localTimes(problem.text ?? "")}</p>
        {problem.output && (
          <p class="output">
            Last output:{" "}
            <samp>
              <bdi>{problem.output}</bdi>
            </samp>
          </p>
        )}
        {problem.hint && (
          <p class="dim">
            Fix: <WithCommands text={problem.hint} />
          </p>
        )}
      </div>
    </li>
  );
}

export function Problems({ list }: { list: Problem[] }) {
  const [shown, pager] = usePage(list, 10);
  if (list.length === 0) return null;
  return (
    <>
      <ol class="problems">
        {shown.map((problem) => (
          <ProblemCard key={problem.service ?? problem.title + problem.hint} problem={problem} />
        ))}
      </ol>
      {pager}
    </>
  );
}

function Totals({ ready }: { ready: number }) {
  const services = allServices().filter((service) => !isJob(service));
  const wanted = services.reduce((sum, service) => sum + service.want, 0);
  const running = services.reduce((sum, service) => sum + Math.min(service.running, service.want), 0);
  const ill = allServices().filter((service) => service.problem).length;
  const share = (part: number, all: number, label: string) => (
    <Figure value={`${number(part)} of ${number(all)}`} label={label} bad={part < all} />
  );
  return (
    <div class="figures">
      {share(ready, cluster.nodes.size, "nodes up")}
      {ill > 0 ? (
        <Figure
          value={`${number(ill)} of ${number(cluster.services.size)}`}
          label={`services ${ill === 1 ? "has" : "have"} a problem`}
          bad
        />
      ) : (
        share(cluster.services.size, cluster.services.size, "services fine")
      )}
      {share(running, wanted, "replicas running")}
    </div>
  );
}

export function Verdict({ stale }: { stale: boolean }) {
  const { examined = 0, problems } = cluster.meta;
  const list = allProblems();
  const total = problems?.total ?? 0;
  const ready = allNodes().filter((node) => node.status === "ready").length;

  let title = "Nothing is wrong";
  if (total > 0) title = `${count(total, "thing")} ${total === 1 ? "is" : "are"} wrong`;
  else if (stale) title = "The cluster's state is unknown";
  else if (examined < ready) title = "Nothing found so far";

  return (
    <section aria-label="What is wrong">
      <div class="bar">
        <h1 class={list[0]?.level ?? (stale ? "warn" : "fine")} aria-live="polite">
          {title}
        </h1>
        {!stale && <Totals ready={ready} />}
      </div>
      <Problems list={list} />
      {total > list.length && <p class="note">The list has the worst {list.length}.</p>}
      {!stale && examined < ready && (
        <p class="note">
          Doctor has examined {number(examined)} of {count(ready, "node")}.
        </p>
      )}
    </section>
  );
}
