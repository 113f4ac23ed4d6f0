// Parts that several pages use.
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { number } from "./format";
import type { Polled } from "./hooks";

export function Section(props: { title: string; tools?: ComponentChildren; children: ComponentChildren }) {
  return (
    <section aria-label={props.title}>
      <div class="bar">
        <h2>{props.title}</h2>
        {props.tools}
      </div>
      {props.children}
    </section>
  );
}

export function Empty({ children }: { children: ComponentChildren }) {
  return <p class="card dim">{children}</p>;
}

export function Failure({ text }: { text?: string }) {
  return text ? (
    <p class="banner error" role="alert">
      {text}
    </p>
  ) : null;
}

export function Figure({ value, label, bad }: { value: string; label: string; bad?: boolean }) {
  return (
    <p class={bad ? "figure error" : "figure"}>
      <b>{value}</b> <span class="dim">{label}</span>
    </p>
  );
}

/** Shows what the nodes answered, and which of them didn't. */
export function FromNodes<T extends { missing?: string[] }>(props: {
  answer: Polled<T>;
  children: (value: T) => ComponentChildren;
}) {
  const { value, error } = props.answer;
  return (
    <>
      <Failure text={error} />
      {value ? props.children(value) : !error && <Empty>Asking the nodes…</Empty>}
      {value?.missing && <p class="note">Incomplete: {value.missing.join("; ")}</p>}
    </>
  );
}

/** A command that a click copies. */
export function Command({ text }: { text: string }) {
  const [note, setNote] = useState("");
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      setNote(" copied");
    } catch {
      setNote(" can't copy: select it");
    }
    setTimeout(() => setNote(""), 1500);
  };
  return (
    <button type="button" class="command" title="Copy" onClick={copy}>
      <code>{text}</code>
      <small aria-live="polite">{note}</small>
    </button>
  );
}

const QUOTED_COMMAND =
  /'((?:shoal|systemctl|ip|nft|ip6?tables(?:-nft|-legacy)?|firewall-cmd|journalctl|timedatectl) [^']*)'/;

/** A text whose commands stand in quotes. */
export function WithCommands({ text }: { text: string }) {
  return <>{text.split(QUOTED_COMMAND).map((part, i) => (i % 2 ? <Command text={part} /> : part))}</>;
}

/** A list with more items than this gets a search field. */
const SHORT_LIST = 10;

/** Returns a query, and a function that gives the field for a list's length. A field that was used stays. */
export function useSearch(what: string) {
  const [query, setQuery] = useState<string>();
  const field = (length = 0) =>
    (length > SHORT_LIST || query !== undefined) && (
      <input
        type="search"
        value={query}
        placeholder={`Search ${what}`}
        aria-label={`Search ${what}`}
        spellcheck={false}
        onInput={(event) => setQuery(event.currentTarget.value)}
      />
    );
  return [query ?? "", field] as const;
}

/** Returns one page of a list, and the buttons that lead to the others. */
export function usePage<T>(items: T[], size: number) {
  const [wanted, setPage] = useState(0);
  const last = Math.max(0, Math.ceil(items.length / size) - 1);
  const page = Math.max(0, Math.min(wanted, last));
  const shown = items.slice(page * size, (page + 1) * size);
  // A button that is disabled for real would lose the keyboard's focus.
  const pager = last > 0 && (
    <p class="pager">
      <button aria-disabled={page === 0} onClick={() => setPage(page - 1)}>
        Previous
      </button>
      <span>
        {number(page * size + 1)}–{number(page * size + shown.length)} of {number(items.length)}
      </span>
      <button aria-disabled={page === last} onClick={() => setPage(page + 1)}>
        Next
      </button>
    </p>
  );
  return [shown, pager] as const;
}

interface TableProps<T> {
  head: ComponentChildren[];
  rows: T[];
  row: (item: T) => ComponentChildren;
  empty: ComponentChildren;
  size?: number;
  class?: string;
}

/** A table with pages. Give it the query as its key, so that a new search starts on the first page. */
export function Table<T>({ head, rows, row, empty, size = 20, class: className }: TableProps<T>) {
  const [shown, pager] = usePage(rows, size);
  if (rows.length === 0) return <Empty>{empty}</Empty>;
  return (
    <>
      <div class="scroll" tabIndex={0}>
        <table class={className}>
          <thead>
            <tr>
              {head.map((title) => (
                <th scope="col">{title}</th>
              ))}
            </tr>
          </thead>
          <tbody>{shown.map(row)}</tbody>
        </table>
      </div>
      {pager}
    </>
  );
}
