// Volumes, with the nodes that hold them.
import { facts, few } from "./format";
import { Listing } from "./listing";

interface Volume {
  name: string;
  node: string;
  nodeName: string;
  stack?: string;
  empty?: boolean;
  mounted?: boolean;
  writers?: string[];
}

function volumeRow({ name, node, nodeName, stack, empty, mounted, writers }: Volume) {
  return (
    <tr key={`${name} ${node}`}>
      <th scope="row">
        <b>{name}</b>
      </th>
      <td>
        <a href={`#/nodes/${node}`}>{nodeName || node}</a>
      </td>
      <td class="text">
        {facts(
          stack && `stack ${stack}`,
          writers && `written by ${few(writers, 5)}`,
          empty && "empty",
          mounted && "on another file system",
        )}
      </td>
    </tr>
  );
}

export function VolumesPage() {
  return (
    <Listing
      title="Volumes"
      path="/api/volumes"
      head={["Volume", "Node", "Details"]}
      row={volumeRow}
      empty="No volumes."
    />
  );
}
