// A service's canary, beside its old version.
import type { Service } from "./types";

export function CanaryCard({ service }: { service: Service }) {
  const { canary, image } = service;
  if (!canary) return null;
  return (
    <section class="card" aria-label="Canary">
      <p>
        <b class="tag">canary {canary.state.replace("_", " ")}</b> {canary.summary}
      </p>
      {canary.active && (
        <>
          <p class="note">{`New, ${canary.percent}%: ${canary.image} · ${canary.new}`}</p>
          <p class="note">{`Old, ${100 - canary.percent}%: ${image} · ${canary.old}`}</p>
        </>
      )}
    </section>
  );
}
