// The output of all replicas of a service.
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { follow } from "./api";
import { clock, search } from "./format";
import { useWhileVisible } from "./hooks";
import { Failure, Section, useSearch } from "./parts";

interface Line {
  task?: string;
  at?: number;
  stderr?: boolean;
  note?: boolean;
  text: string;
}

const MOST_LINES = 1000;
const TERMINAL_COLOURS = /\x1b\[[0-9;]*m/g;

/** Adds lines in the order of their times. Each replica has its own stream, so older lines can come later. */
const merged = (old: Line[], more: Line[]) =>
  [...old, ...more].sort((a, b) => (a.at ?? 0) - (b.at ?? 0)).slice(-MOST_LINES);

function lineRow({ task, at, stderr, note, text }: Line) {
  return (
    <div class={note ? "dim" : ""}>
      <span class="dim">
        {at && clock(at)} {task}
        {stderr && " stderr"}
      </span>{" "}
      <bdi>{text.replace(TERMINAL_COLOURS, "")}</bdi>
    </div>
  );
}

export function Logs({ id }: { id: string }) {
  const [lines, setLines] = useState<Line[]>([]);
  const [error, setError] = useState("");
  const [query, field] = useSearch("logs");
  const listener = {
    opened() {
      setLines([]);
      setError("");
    },
    message: (more: Line[]) => setLines((old) => merged(old, more)),
    lost: setError,
  };
  useWhileVisible((signal) => follow(`/api/services/${id}/logs`, signal, listener), [id]);
  const rows = useMemo(
    () => search(lines, query, (line) => [line.task, line.text]).map(lineRow),
    [lines, query],
  );

  // The box follows new lines, unless its reader has scrolled up.
  const box = useRef<HTMLDivElement>(null);
  const atEnd = useRef(true);
  const onScroll = () => {
    const { scrollTop, clientHeight, scrollHeight } = box.current!;
    atEnd.current = scrollTop + clientHeight > scrollHeight - 30;
  };
  useLayoutEffect(() => {
    if (atEnd.current) box.current!.scrollTop = box.current!.scrollHeight;
  }, [rows]);

  return (
    <Section title="Logs of all replicas" tools={field(lines.length)}>
      <Failure text={error} />
      <div
        class="log"
        ref={box}
        tabIndex={0}
        role="log"
        aria-live="off"
        aria-label="Output"
        onScroll={onScroll}
      >
        {rows.length > 0 ? rows : <span class="dim">No output.</span>}
      </div>
    </Section>
  );
}
