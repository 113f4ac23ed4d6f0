// A page with one list, which the server searches.
import type { ComponentChildren } from "preact";
import { usePoll } from "./hooks";
import { Empty, Failure, Table, useSearch } from "./parts";

interface Props<T> {
  title: string;
  path: string;
  head: string[];
  row: (item: T) => ComponentChildren;
  empty: ComponentChildren;
}

export function Listing<T>({ title, path, head, row, empty }: Props<T>) {
  const [query, field] = useSearch(title.toLowerCase());
  const { value, error } = usePoll<{ rows: T[]; cut?: boolean; missing?: string[] }>(
    `${path}?${new URLSearchParams({ find: query.trim() })}`,
  );
  return (
    <section aria-label={title}>
      <div class="bar">
        <h1>{title}</h1>
        {field(value?.rows.length)}
      </div>
      <Failure text={error} />
      {value ? (
        <Table
          key={query}
          head={head}
          rows={value.rows}
          row={row}
          empty={query ? "Nothing matches." : empty}
        />
      ) : (
        !error && <Empty>Asking the managers…</Empty>
      )}
      {value?.cut && <p class="note">Search to see more.</p>}
      {value?.missing && <p class="note">Incomplete: {value.missing.join("; ")}</p>}
    </section>
  );
}
