// The path between two services, in the words of 'shoal trace'.
import { useState } from "preact/hooks";
import { call } from "./api";
import { search } from "./format";
import { useSubmit } from "./hooks";
import { Failure, Section, Table, usePage, WithCommands } from "./parts";
import { allServices } from "./store";

interface Step {
  node: string;
  where: string;
  at: string;
  text: string;
  rule?: string;
}

interface Path {
  reaches: boolean;
  verdict: string;
  steps?: Step[];
  seen?: { name: string; steps: Step[] }[];
  doubts?: string[];
}

interface Result {
  reaches: boolean;
  verdict: string;
  warning?: string;
  hint?: string;
  paths?: Path[];
  evidence?: string;
  unseen?: string[];
}

const EVIDENCE: Record<string, string> = { seen: "seen", "partly-seen": "partly seen, partly computed" };

function stepRow(step: Step) {
  return (
    <tr>
      <td>{step.node}</td>
      <td>{step.where}</td>
      <td>{step.at}</td>
      <td class="text">
        {step.text} {step.rule && <code>{step.rule}</code>}
      </td>
    </tr>
  );
}

function Paths({ result }: { result: Result }) {
  const brokenFirst = [...(result.paths ?? [])].sort((a, b) => Number(a.reaches) - Number(b.reaches));
  const [paths, pager] = usePage(brokenFirst, 10);
  const tone = !result.reaches ? "error" : result.warning ? "warn" : "fine";
  return (
    <>
      <p class={`banner ${tone}`} role="status">
        {result.verdict} [{EVIDENCE[result.evidence ?? ""] ?? "computed only"}]
      </p>
      {result.hint && (
        <p>
          Fix: <WithCommands text={result.hint} />
        </p>
      )}
      {paths.map((path, i) => (
        <details open={i === 0}>
          <summary>
            {path.reaches ? "✓" : "×"} {path.verdict}
          </summary>
          <Table
            head={["Node", "Where", "At", "What happens"]}
            rows={path.steps ?? []}
            row={stepRow}
            size={50}
            empty="No packet is sent."
          />
          {path.seen?.map((packet) => (
            <Table
              head={["Node", "Where", "At", `Seen: ${packet.name}`]}
              rows={packet.steps}
              row={stepRow}
              size={50}
              empty=""
            />
          ))}
          {path.doubts?.map((doubt) => (
            <p class="note">{doubt}</p>
          ))}
        </details>
      ))}
      {pager}
      {result.unseen?.map((text) => (
        <p class="note">{text}</p>
      ))}
    </>
  );
}

function ServiceField({ label, name, example }: { label: string; name: string; example: string }) {
  const [text, setText] = useState("");
  const proposals = search(allServices(), text, (service) => [service.name]).slice(0, 20);
  return (
    <>
      <label>
        {label}
        <input
          name={name}
          list={name}
          required
          placeholder={example}
          autocapitalize="off"
          spellcheck={false}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </label>
      <datalist id={name}>
        {proposals.map((service) => (
          <option value={service.name} />
        ))}
      </datalist>
    </>
  );
}

export function Trace() {
  const [result, setResult] = useState<Result>();
  const { submit, busy, error } = useSubmit(async (fields) => {
    setResult(undefined);
    setResult(await call<Result>(`/api/trace?${new URLSearchParams(fields)}`));
  });
  return (
    <Section title="The path between two services">
      <form class="buttons" onSubmit={submit}>
        <ServiceField label="From" name="from" example="web" />
        <ServiceField label="To" name="to" example="db:5432" />
        <button class="main" aria-disabled={busy}>
          Trace
        </button>
      </form>
      <Failure text={error} />
      {result && <Paths result={result} />}
    </Section>
  );
}
