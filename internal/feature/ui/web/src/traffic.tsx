// Who connects to whom, and which packets were dropped.
import { number } from "./format";
import { usePoll, type Polled } from "./hooks";
import { FromNodes, Section, Table } from "./parts";

export interface Flow {
  source: string;
  destination: string;
  port?: number;
  protocol: string;
  network: string;
  connections: number;
  refused: number;
  failed?: number;
  failure?: string;
  failing?: boolean;
}

interface Drop {
  node: string;
  network: string;
  reason: string;
  packets: number;
}

interface Traffic {
  flows: Flow[];
  drops: Drop[];
  cut?: boolean;
  missing?: string[];
}

export const useTraffic = (filter: { service: string } | { find: string }) =>
  usePoll<Traffic>(`/api/traffic?${new URLSearchParams(filter)}`);

function flowRow(flow: Flow) {
  return (
    <tr class={flow.refused || flow.failing ? "warn" : ""}>
      <th scope="row">{flow.source}</th>
      <td>
        {flow.destination}
        {flow.port && `:${flow.port}`} <small class="dim">{flow.protocol}</small>
      </td>
      <td>{flow.network}</td>
      <td data-unit="recent connections">{number(flow.connections)}</td>
      <td data-unit="packets refused">{number(flow.refused)}</td>
      <td class="text">
        {flow.failed &&
          `${flow.failing ? "All fail" : `${number(flow.failed)} failed`}: ${flow.failure ?? ""}`}
      </td>
    </tr>
  );
}

export function Flows({ traffic }: { traffic: Polled<Traffic> }) {
  const head = [
    "From",
    "To",
    "Network",
    "Recent connections",
    "Packets refused by a rule",
    "Failed connections",
  ];
  return (
    <Section title="Who connects to whom">
      <FromNodes answer={traffic}>
        {({ flows }) => <Table head={head} rows={flows} row={flowRow} empty="No connections." />}
      </FromNodes>
      {traffic.value?.cut && <p class="note">There are more than the page lists.</p>}
    </Section>
  );
}

const REASONS: Record<string, string> = {
  "spoofed-source": "The source address isn't the task's.",
  "link-local": "A task used a link-local IPv6 address.",
  policy: "No rule allows the connection.",
  "icc-off": "The network keeps its tasks apart (icc=false).",
  "multicast-rate": "A task sent more multicast or broadcast than its network allows.",
  "foreign-source": "Another node sent an address outside of the network.",
  "between-networks": "The packet went from one network to another.",
  "not-forwarded": "Networks don't forward this kind of packet.",
  "not-a-reply": "The packet came from outside, and wasn't a reply.",
  "no-router": "The host doesn't route between these devices.",
  "packet-too-big": "An ICMP “packet too big” went to the network itself.",
  untranslated: "The packet would have left with a task's own address.",
  "vxlan-from-task": "A task sent VXLAN.",
  "vxlan-not-member": "VXLAN came from an address that is no node's.",
  "not-encrypted": "A packet of an encrypted network wasn't encrypted.",
  "wireguard-only": "A packet in WireGuard belonged to no encrypted network.",
  "agent-port": "A task connected to an agent's port.",
};

function dropRow(drop: Drop) {
  return (
    <tr>
      <th scope="row">{drop.node}</th>
      <td>{drop.network}</td>
      <td class="text">
        <code>{drop.reason}</code> {REASONS[drop.reason]}
      </td>
      <td data-unit="packets">{number(drop.packets)}</td>
    </tr>
  );
}

export function Drops({ traffic }: { traffic: Polled<Traffic> }) {
  return (
    <Section title="Dropped packets">
      <FromNodes answer={traffic}>
        {({ drops }) => (
          <Table
            head={["Node", "Network", "Reason", "Packets"]}
            rows={drops}
            row={dropRow}
            empty="No dropped packets."
          />
        )}
      </FromNodes>
    </Section>
  );
}
