// A node's ways through the mesh, or else their ciphers.
import { Section, Table } from "./parts";
import type { Way } from "./types";

function wayRow({ node, text, lost, why }: Way) {
  return (
    <tr class={lost ? "error" : ""}>
      <th scope="row">{node}</th>
      <td>{text}</td>
      <td class="text">{why}</td>
    </tr>
  );
}

export function Ways({ ways }: { ways: Way[] }) {
  return (
    <Section title="Paths to other nodes">
      <Table head={["To", "Path", "Why no faster one"]} rows={ways} row={wayRow} empty="None." />
    </Section>
  );
}
