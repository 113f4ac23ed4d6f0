// Stacks, with what belongs to them.
import { few, number } from "./format";
import { Listing } from "./listing";
import { WithCommands } from "./parts";
import { severity } from "./problems";
import { isJob, servicesOfStack } from "./store";
import { jobState } from "./runs";
import type { Service } from "./types";

interface Stack {
  name: string;
  objects: Record<string, string[] | undefined>;
}

const MOST = 20;

function serviceLine(service: Service) {
  const { id, name, running, want, problem } = service;
  return (
    <p key={id}>
      <a href={`#/services/${id}`}>{name}</a>{" "}
      <span class="ratio">{isJob(service) ? jobState(service) : `${running} of ${want}`}</span>
      {problem && <small class="dim"> {problem.title}</small>}
    </p>
  );
}

function stackRow({ name, objects }: Stack) {
  const services = [...servicesOfStack(name)].sort((a, b) => severity(b.problem) - severity(a.problem));
  return (
    <tr key={name} class={services[0]?.problem?.level}>
      <th scope="row">
        <b>{name}</b>
      </th>
      <td class="text">
        {services.slice(0, MOST).map(serviceLine)}
        {services.length > MOST && `and ${number(services.length - MOST)} more`}
      </td>
      <td class="text">
        {["networks", "volumes", "secrets", "configs"].map(
          (kind) =>
            objects[kind] && (
              <p>
                <span class="dim">{kind}:</span> {few(objects[kind], MOST)}
              </p>
            ),
        )}
      </td>
    </tr>
  );
}

export function StacksPage() {
  const empty = <WithCommands text="No stacks. Create one with 'shoal stack deploy -c compose.yaml NAME'" />;
  return (
    <Listing
      title="Stacks"
      path="/api/stacks"
      head={["Stack", "Services", "Other objects"]}
      row={stackRow}
      empty={empty}
    />
  );
}
