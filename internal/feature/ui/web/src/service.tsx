// The page of one service.
import { Backends } from "./backends";
import { CanaryCard } from "./canary";
import { ChangeButton } from "./change";
import { Routes } from "./door";
import { Events } from "./events";
import { facts } from "./format";
import { usePoll } from "./hooks";
import { Logs } from "./logs";
import { Problems } from "./problems";
import { Requests } from "./requests";
import { Runs, jobState } from "./runs";
import { Specification, type Setting } from "./settings";
import { isJob, networkName, tasksOfService } from "./store";
import { Tabs } from "./tabs";
import { TaskTable } from "./tasks";
import { Flows, useTraffic } from "./traffic";
import type { Service } from "./types";
import { UpdateProgress } from "./update";
import { useUsage } from "./usage";

interface Detail {
  vips: Record<string, string[]>;
  image?: string;
  args: string;
  previous: boolean;
  spec: Setting[];
  mayChange: boolean;
  mayReadLogs: boolean;
}

function Actions({ service, detail }: { service: Service; detail: Detail }) {
  const { id } = service;
  const update = ({ image, args }: Record<string, string>) => {
    const newArgs = args !== detail.args;
    // New arguments alone keep the image's digest.
    return {
      action: "update" as const,
      id,
      args: newArgs ? args : undefined,
      image: newArgs && image === detail.image ? undefined : image,
    };
  };
  return (
    <div class="buttons">
      {!service.mode.startsWith("global") && (
        <ChangeButton
          label="Scale"
          change={({ replicas }) => ({ action: "scale", id, replicas: Number(replicas) })}
        >
          <label>
            Replicas
            <input
              name="replicas"
              type="number"
              min={0}
              max={10000}
              required
              defaultValue={String(service.want)}
            />
          </label>
        </ChangeButton>
      )}
      {service.canary?.active && <ChangeButton label="Promote" change={() => ({ action: "promote", id })} />}
      <ChangeButton label="Update" change={update}>
        {detail.image && (
          <label>
            Image
            <input name="image" required defaultValue={detail.image} spellcheck={false} />
          </label>
        )}
        <label>
          Arguments
          <textarea name="args" rows={3} defaultValue={detail.args} spellcheck={false} />
        </label>
      </ChangeButton>
      <ChangeButton label="Restart" change={() => ({ action: "restart", id })} />
      {(detail.previous || service.canary?.active) && (
        <ChangeButton label="Roll back" change={() => ({ action: "rollback", id })} />
      )}
    </div>
  );
}

function summary(service: Service, detail?: Detail): string {
  const { running, want, mode, ports } = service;
  const vips = Object.entries(detail?.vips ?? {}).map(
    ([network, addrs]) => `virtual IP ${addrs.join(", ")} on ${networkName(network)}`,
  );
  return facts(
    isJob(service) ? jobState(service) : service.stopped ? "stopped" : `${running} of ${want} running`,
    mode,
    service.schedule && `schedule ${service.schedule}`,
    service.nextRun && `next run at ${service.nextRun}`,
    service.stack && `stack ${service.stack}`,
    ...vips,
    ports && `published ${ports.join(", ")}`,
  );
}

function Traffic({ service }: { service: Service }) {
  const traffic = useTraffic({ service: service.name });
  return (
    <>
      {service.routes && <Routes service={service.id} version={service.version} />}
      <Requests id={service.id} />
      <Flows traffic={traffic} />
    </>
  );
}

export function ServicePage({ service, role }: { service: Service; role?: string }) {
  const { id, name, problem } = service;
  const detail = usePoll<Detail>(`/api/services/${id}`, `${service.version} ${role}`).value;
  const usage = useUsage({ service: id });
  return (
    <div class="screen">
      <div class="bar">
        <div>
          <h1>{name}</h1>
          <p>{summary(service, detail)}</p>
          <p class="note">{service.image}</p>
        </div>
        {detail?.mayChange && <Actions service={service} detail={detail} />}
      </div>
      <div class="state" tabIndex={0}>
        <Problems list={problem ? [{ ...problem, hint: problem.hintAtLogs ?? problem.hint }] : []} />
        <CanaryCard service={service} />
        <UpdateProgress service={service} />
        <Runs service={service} />
        <TaskTable title="Replicas" tasks={tasksOfService(id)} usage={usage} size={5} />
      </div>
      <Tabs
        key={Boolean(detail)}
        label="More about this service"
        panels={{
          Logs: detail?.mayReadLogs && <Logs id={id} />,
          Traffic: <Traffic service={service} />,
          "Load balancers": <Backends service={service} />,
          Events: <Events about={{ type: "service", name }} />,
          Specification: detail && <Specification settings={detail.spec} />,
        }}
      />
    </div>
  );
}
