// The audit log: who did what, the newest first.
import { facts } from "./format";
import { Listing } from "./listing";

interface Entry {
  at: number;
  user: string;
  source?: string;
  via?: string;
  node?: string;
  action: string;
  object?: string;
  stack?: string;
  detail?: string;
  result: string;
  reason?: string;
}

const TONES: Record<string, string> = { refused: "error", failed: "warn" };

function entryRow({ at, user, source, via, node, action, object, stack, detail, result, reason }: Entry) {
  return (
    <tr class={TONES[result]}>
      <td class="nowrap">{new Date(at).toLocaleString("en-GB")}</td>
      <td>
        <b>{user}</b> <small class="dim">{facts(source, via)}</small>
      </td>
      <td class="text">
        {action} <b>{object}</b>
        <p class="note">{facts(stack && `stack ${stack}`, node && `on ${node}`, detail)}</p>
      </td>
      <td class="text">
        {result}
        <p class="note">{reason}</p>
      </td>
    </tr>
  );
}

export function AuditPage() {
  return (
    <Listing
      title="Audit log"
      path="/api/audit"
      head={["Time", "Who", "What", "Result"]}
      row={entryRow}
      empty="No entries."
    />
  );
}
