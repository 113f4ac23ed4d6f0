// Processors and memory that tasks and nodes use.
import { facts, memoryBytes } from "./format";
import { usePoll } from "./hooks";

interface Load {
  cpu?: number;
  memory?: number;
  limit?: number;
}

export interface Usage {
  nodes: Record<string, Load>;
  tasks: Record<string, Load>;
  missing?: string[];
}

export const useUsage = (of: Partial<Record<"service" | "node", string>> = {}) =>
  usePoll<Usage>(`/api/usage?${new URLSearchParams(of)}`).value;

export const loadText = ({ cpu, memory, limit }: Load = {}) =>
  facts(
    cpu !== undefined && `CPU ${cpu.toFixed(cpu < 10 ? 1 : 0)}%`,
    memory !== undefined && memoryBytes(memory) + (limit ? ` of ${memoryBytes(limit)}` : ""),
  );
