// The specification of a service.
import { Section, Table } from "./parts";

export interface Setting {
  name: string;
  values: string[];
}

function settingRow({ name, values }: Setting) {
  return (
    <tr key={name}>
      <th scope="row" class="dim nowrap">
        {name}
      </th>
      <td class="text">
        <p class="links">
          {values.map((value) => (
            <code>{value}</code>
          ))}
        </p>
      </td>
    </tr>
  );
}

export function Specification({ settings }: { settings: Setting[] }) {
  return (
    <Section title="Specification">
      <Table head={["Setting", "Value"]} rows={settings} row={settingRow} size={50} empty="Nothing is set." />
    </Section>
  );
}
