// Calls to the server. Each carries the key of this origin: the cookie alone signs nobody in.

export const sessionKey = {
  get: () => localStorage.getItem("shoal-key") ?? "",
  set: (key: string) => localStorage.setItem("shoal-key", key),
};

/** The window gets this event when the server rejects the session. */
export const SIGNED_OUT = "shoal-signed-out";

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

interface Options {
  method?: "POST" | "DELETE";
  body?: unknown;
  signal?: AbortSignal;
}

async function request(path: string, { method, body, signal }: Options): Promise<Response> {
  const headers = { "Shoal-Key": sessionKey.get(), "Content-Type": "application/json" };
  const response = await fetch(path, { method, headers, signal, body: JSON.stringify(body) }).catch(() => {
    throw new Error("The manager that serves this page doesn't respond.");
  });
  if (response.ok) return response;
  if (response.status === 401 && path !== "/api/session") dispatchEvent(new Event(SIGNED_OUT));
  const answer = await response.json().catch(() => ({})); // a proxy's error is no JSON
  throw new Error(answer.error ?? `The server answered with status ${response.status}.`);
}

export async function call<T>(path: string, options: Options = {}): Promise<T> {
  return (await request(path, options)).json();
}

export const post = <T>(path: string, body: unknown) => call<T>(path, { method: "POST", body });

export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** The server sends a sign of life every 10 seconds. */
const SILENCE_MS = 25_000;

export interface Listener<T> {
  /** A stream begins, from its start. */
  opened(): void;
  message(message: T): void;
  lost(why: string): void;
}

/** Reads server-sent events until the stream ends. EventSource can't send the key. */
async function readStream<T>(path: string, signal: AbortSignal, listener: Listener<T>) {
  const silent = new AbortController();
  const watch = () => setTimeout(() => silent.abort(), SILENCE_MS);
  let timer = watch();
  const response = await request(path, { signal: AbortSignal.any([signal, silent.signal]) });
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  listener.opened();
  let unfinished = "";
  for (;;) {
    const chunk = await reader.read().catch(() => undefined);
    clearTimeout(timer);
    if (!chunk || chunk.done || signal.aborted) return;
    timer = watch();
    const lines = chunk.value.split("\n");
    lines[0] = unfinished + lines[0];
    unfinished = lines.pop()!;
    for (const line of lines) {
      if (line.startsWith("data: ")) listener.message(JSON.parse(line.slice("data: ".length)));
    }
  }
}

/** Follows a stream until the signal aborts, and opens it again whenever it ends. */
export async function follow<T>(path: string, signal: AbortSignal, listener: Listener<T>) {
  while (!signal.aborted) {
    const why = await readStream(path, signal, listener).then(
      () => "The connection to the manager was lost.",
      messageOf,
    );
    if (!signal.aborted) listener.lost(why);
    await sleep(2000);
  }
}
