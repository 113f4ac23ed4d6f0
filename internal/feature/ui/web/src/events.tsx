// What happened lately.
import { clock, facts, search } from "./format";
import { Section, Table, useSearch } from "./parts";
import { cluster } from "./store";
import type { ClusterEvent } from "./types";

const FAILURES = ["failed", "rejected", "lost", "down"];

const details = ({ attributes = {} }: ClusterEvent) =>
  facts(...Object.entries(attributes).map(([key, value]) => `${key}: ${value}`));

function eventRow(event: ClusterEvent) {
  return (
    <tr key={event.order} class={FAILURES.includes(event.action) ? "error" : ""}>
      <td class="nowrap">{clock(event.at)}</td>
      <td>
        {event.type} {event.name}
      </td>
      <td>
        <b>{event.action}</b>
      </td>
      <td class="text dim">{details(event)}</td>
    </tr>
  );
}

export function Events({ about }: { about?: { type: "service" | "node"; name: string } }) {
  const [query, field] = useSearch("events");
  const concerns = (event: ClusterEvent) =>
    !about || about.name === (event.type === about.type ? event.name : event.attributes?.[about.type]);
  const events = [...cluster.events.values()].filter(concerns).sort((a, b) => b.order - a.order);
  const found = search(events, query, (event) => [event.type, event.name, event.action, details(event)]);
  return (
    <Section title="Latest events" tools={field(events.length)}>
      <Table
        key={query}
        head={["Time", "Object", "Event", "Details"]}
        rows={found}
        row={eventRow}
        size={about ? 10 : 50}
        empty="No events."
      />
    </Section>
  );
}

export function EventsPage() {
  return (
    <>
      <h1>Events</h1>
      <Events />
    </>
  );
}
