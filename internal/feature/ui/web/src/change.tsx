// Changes: what will happen is shown before it is done.
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { post } from "./api";
import { useSubmit } from "./hooks";
import { Command, Failure } from "./parts";

interface Change {
  action: "scale" | "update" | "restart" | "rollback" | "promote" | "drain" | "activate";
  id: string;
  replicas?: number;
  image?: string;
  args?: string;
}

interface Plan {
  title: string;
  lines: string[];
  warnings?: string[];
  command: string;
  version?: number;
  image?: string;
}

interface Props {
  label: string;
  change: (fields: Record<string, string>) => Change;
  /** Fields to fill in before the plan is made. */
  children?: ComponentChildren;
}

/** The second click of a double click confirms nothing, because the plan has only just appeared. */
function ignoreDoubleClick(event: MouseEvent) {
  if (event.detail > 1) event.preventDefault();
}

function PlanText({ plan }: { plan: Plan }) {
  return (
    <>
      <ul class="plan">
        {plan.lines.map((line) => (
          <li>{line}</li>
        ))}
      </ul>
      {plan.warnings?.map((warning) => (
        <p class="banner warn">{warning}</p>
      ))}
      <p class="dim">
        The same as <Command text={plan.command} />
      </p>
    </>
  );
}

function ChangeDialog({ label, change, children, onClose }: Props & { onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const form = useRef<HTMLFormElement>(null);
  const cancel = useRef<HTMLButtonElement>(null);
  const [planned, setPlanned] = useState<{ change: Change; plan: Plan }>();

  const { submit, busy, error } = useSubmit(async (fields) => {
    if (!planned) {
      const asked = change(fields);
      const plan = await post<Plan>("/api/plan", asked);
      cancel.current?.focus(); // a second Enter confirms nothing unread
      setPlanned({ change: asked, plan });
      return;
    }
    const { version, image = planned.change.image } = planned.plan;
    try {
      await post("/api/apply", { ...planned.change, version, image });
      dialog.current?.close();
    } finally {
      setPlanned(undefined); // another try needs a new plan
    }
  });

  useLayoutEffect(() => {
    dialog.current!.showModal();
    if (!children) form.current!.requestSubmit();
  }, []);

  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby="change-title">
      <form ref={form} onSubmit={submit} aria-live="polite">
        <h2 id="change-title">{planned?.plan.title ?? label}</h2>
        {planned ? <PlanText plan={planned.plan} /> : children}
        <Failure text={error} />
        <p class="buttons">
          <button ref={cancel} type="button" onClick={() => dialog.current!.close()}>
            Cancel
          </button>
          <button class="main" aria-disabled={busy} onClick={ignoreDoubleClick}>
            {planned ? label : "Show what will happen"}
          </button>
        </p>
      </form>
    </dialog>
  );
}

export function ChangeButton(props: Props) {
  const [open, setOpen] = useState(false);
  return (
    <>
      <button onClick={() => setOpen(true)}>{props.label}…</button>
      {open && <ChangeDialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}
