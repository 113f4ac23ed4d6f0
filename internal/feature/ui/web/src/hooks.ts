import { useEffect, useState } from "preact/hooks";
import { call, messageOf, sleep } from "./api";

/** Returns what read returns, and reads again after each event of a type. */
export function useEventValue<T>(target: EventTarget, type: string, read: () => T): T {
  const [value, setValue] = useState(read);
  useEffect(() => {
    const update = () => setValue(read());
    update();
    target.addEventListener(type, update);
    return () => target.removeEventListener(type, update);
  }, [target, type]);
  return value;
}

/**
 * Runs work while the tab is visible. Hidden tabs cost the cluster nothing, and leave the browser's
 * six connections to the visible ones.
 */
export function useWhileVisible(work: (signal: AbortSignal) => unknown, inputs: unknown[]) {
  const hidden = useEventValue(document, "visibilitychange", () => document.hidden);
  useEffect(() => {
    const controller = new AbortController();
    if (!hidden) work(controller.signal);
    return () => controller.abort();
  }, [hidden, ...inputs]);
}

export interface Polled<T> {
  value?: T;
  error?: string;
}

/** Asks the server every few seconds, and soon after the path or the version changes. */
export function usePoll<T>(path: string, version?: unknown): Polled<T> {
  const [polled, setPolled] = useState<Polled<T>>({});
  const poll = async (signal: AbortSignal) => {
    if (polled.value) await sleep(300); // somebody may be typing
    while (!signal.aborted) {
      try {
        setPolled({ value: await call<T>(path, { signal }) });
      } catch (error) {
        if (!signal.aborted) setPolled(({ value }) => ({ value, error: messageOf(error) }));
      }
      await sleep(5000);
    }
  };
  useWhileVisible(poll, [path, version]);
  return polled;
}

/** Returns a submit handler that runs one action at a time, and how the last one went. */
export function useSubmit(action: (fields: Record<string, string>) => Promise<unknown>) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const submit = async (event: SubmitEvent) => {
    event.preventDefault();
    if (busy) return;
    const fields = Object.fromEntries(new FormData(event.target as HTMLFormElement));
    setBusy(true);
    setError("");
    await action(fields as Record<string, string>).catch((error) => setError(messageOf(error)));
    setBusy(false);
  };
  return { submit, busy, error };
}
