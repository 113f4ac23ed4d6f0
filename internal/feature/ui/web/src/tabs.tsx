// Tabs within a page.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";

/** Shows one of some panels, by their names. Only that one asks the server. A panel that is false has no tab. */
export function Tabs({ label, panels }: { label: string; panels: Record<string, ComponentChildren> }) {
  const names = Object.keys(panels).filter((name) => panels[name] !== false);
  const [chosen, choose] = useState("");
  const current = names.includes(chosen) ? chosen : names[0]!;
  const onKeyDown = (event: KeyboardEvent) => {
    const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (!step) return;
    const next = (names.indexOf(current) + step + names.length) % names.length;
    choose(names[next]!);
    (event.currentTarget as HTMLElement).querySelectorAll("button")[next]?.focus();
  };
  return (
    <div class="tabs">
      <div role="tablist" aria-label={label} onKeyDown={onKeyDown}>
        {names.map((name) => (
          <button
            role="tab"
            aria-selected={name === current}
            tabIndex={name === current ? 0 : -1}
            onClick={() => choose(name)}
          >
            {name}
          </button>
        ))}
      </div>
      <div key={current} role="tabpanel" aria-label={current} tabIndex={0}>
        {panels[current]}
      </div>
    </div>
  );
}
