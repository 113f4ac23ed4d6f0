// A service's update, as it goes on.
import { ago } from "./format";
import type { Service } from "./types";

const WORDS: Record<string, string> = {
  updating: "updating",
  paused: "update paused",
  completed: "update completed",
  rollback_started: "rolling back",
  rollback_paused: "rollback paused",
  rollback_completed: "rollback completed",
};

export const updateWords = ({ update }: Service) => (update ? (WORDS[update.state] ?? update.state) : "");

export function UpdateProgress({ service }: { service: Service }) {
  const { update, want, stale = 0 } = service;
  if (!update) return null;
  const replaced = Math.max(0, want - stale);
  return (
    <section class="card" aria-label="Update">
      <p>
        <b class="tag">{updateWords(service)}</b> <span class="dim">{ago(update.at)}</span>
      </p>
      {!update.state.endsWith("completed") && (
        <label>
          {replaced} of {want} replicas replaced
          <progress max={want} value={replaced} />
        </label>
      )}
      {update.message !== updateWords(service) && <p class="note">{update.message}</p>}
    </section>
  );
}
