// A service's requests and errors in the last hour.
import { bytes, clock, number } from "./format";
import { usePoll } from "./hooks";
import { Empty, Figure, FromNodes, Section } from "./parts";

type Counter = "accepted" | "refused" | "reset" | "dropped" | "received" | "sent";

interface LastHour {
  at: number;
  minutes: Partial<Record<Counter, number>>[];
  missing?: string[];
}

const sum = (values: number[]) => values.reduce((a, b) => a + b, 0);

interface ChartProps {
  label: string;
  values: number[];
  until: number;
  note: string;
  format?: (n: number) => string;
  bad?: boolean;
}

/** A bar for each minute. */
function Chart({ label, values, until, note, format = number, bad }: ChartProps) {
  const peak = Math.max(...values);
  const bar = (value: number, i: number) => {
    const percent = value && Math.max(3, (100 * value) / peak);
    const minute = clock(until - (values.length - 1 - i) * 60_000).slice(0, "hh:mm".length);
    return (
      <rect x={i} y={100 - percent} width={0.8} height={percent}>
        <title>{`${minute}: ${format(value)}`}</title>
      </rect>
    );
  };
  return (
    <div class={bad ? "card chart errors" : "card chart"}>
      <Figure value={format(sum(values))} label={label} bad={bad && peak > 0} />
      <svg
        viewBox={`0 0 ${values.length} 100`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${label} by minute`}
      >
        {values.map(bar)}
      </svg>
      <p class="bar note">
        <span>1 h ago</span>
        <span>peak {format(peak)} a minute</span>
        <span>now</span>
      </p>
      <p class="note">{note}</p>
    </div>
  );
}

function Charts({ hour }: { hour: LastHour }) {
  const series = (...counters: Counter[]) =>
    hour.minutes.map((minute) => sum(counters.map((counter) => minute[counter] ?? 0)));
  const total = (counter: Counter, format = number) => `${format(sum(series(counter)))} ${counter}`;
  if (!hour.minutes.some((minute) => Object.values(minute).some(Boolean))) {
    return <Empty>No connections to its virtual IP or ports. Routes count their requests themselves.</Empty>;
  }
  return (
    <div class="charts">
      <Chart
        label="connections"
        values={series("accepted")}
        until={hour.at}
        note="TCP connections that replicas accepted. Each can carry many requests."
      />
      <Chart
        label="errors"
        values={series("refused", "reset", "dropped")}
        until={hour.at}
        bad
        note={`${total("refused")} (no ready replica), ${total("reset")} by a replica, ${total("dropped")} (queue full)`}
      />
      <Chart
        label="traffic"
        values={series("received", "sent")}
        until={hour.at}
        format={bytes}
        note={`${total("received", bytes)}, ${total("sent", bytes)}`}
      />
    </div>
  );
}

export function Requests({ id }: { id: string }) {
  const answer = usePoll<LastHour>(`/api/services/${id}/requests`);
  return (
    <Section title="Requests and errors in the last hour">
      <FromNodes answer={answer}>{(hour) => <Charts hour={hour} />}</FromNodes>
    </Section>
  );
}
