// The output of all replicas of a service.
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { follow } from "./api";
import { moment, number } from "./format";
import { useWhileVisible } from "./hooks";
import { Failure, Section, useSearch } from "./parts";

interface Line {
  task?: string;
  at?: number;
  stderr?: boolean;
  note?: boolean;
  run?: string;
  text: string;
}

const MOST_LINES = 1000;
const TYPING_TIME = 300;

/** Adds lines in the order of their times. Each replica has its own stream, so older lines can come later. */
const merged = (old: Line[], more: Line[]) =>
  [...old, ...more].sort((a, b) => (a.at ?? 0) - (b.at ?? 0)).slice(-MOST_LINES);

function lineRow({ task, at, stderr, note, text, run }: Line, i: number, all: Line[]) {
  const begins = run && all.findIndex((line) => line.run === run) === i;
  return (
    <div class={note ? "dim" : ""}>
      {begins && <p class="note">Run of {at && new Date(at).toLocaleString("en-GB")}</p>}
      <span class="dim">
        {at && moment(at)} {task}
        {stderr && " stderr"}
      </span>{" "}
      <bdi>{text}</bdi>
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
  // The nodes search all output that they keep.
  const [sought, setSought] = useState("");
  useEffect(() => {
    const timer = setTimeout(setSought, TYPING_TIME, query.trim());
    return () => clearTimeout(timer);
  }, [query]);
  const path = `/api/services/${id}/logs${sought && `?search=${encodeURIComponent(sought)}`}`;
  useWhileVisible((signal) => follow(path, signal, listener), [path]);
  const rows = useMemo(() => lines.map(lineRow), [lines]);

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
    <Section title="Logs of all replicas" tools={field(Infinity)}>
      <Failure text={error} />
      {lines.length >= MOST_LINES && (
        <p class="note">These are the last {number(MOST_LINES)} lines. A search also finds older ones.</p>
      )}
      <div
        class="log"
        ref={box}
        tabIndex={0}
        role="log"
        aria-live="off"
        aria-label="Output"
        onScroll={onScroll}
      >
        {rows.length > 0 ? rows : <span class="dim">{sought ? "No line has that text." : "No output."}</span>}
      </div>
    </Section>
  );
}
