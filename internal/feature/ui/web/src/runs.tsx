// The runs of a job.
import { ago, facts } from "./format";
import type { Service } from "./types";

/** How far a job is, or how its last run has ended. */
export function jobState({ runs, schedulePaused, done = 0, want }: Service): string {
  const last = runs?.[0]?.result;
  const ended = last && last !== "running" && `last run ${last}`;
  const state = ended || (schedulePaused && !last ? "no run yet" : `${done} of ${want} done`);
  return facts(schedulePaused && "schedule paused", state);
}

export function Runs({ service }: { service: Service }) {
  if (!service.runs) return null;
  return (
    <section class="card" aria-label="Runs">
      {service.runs.map(({ at, result, message }) => (
        <p>
          <b class="tag">{result}</b> <span class="dim">{ago(at)}</span> {message}
        </p>
      ))}
    </section>
  );
}
