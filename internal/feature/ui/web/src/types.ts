// The rows of the live state. rows.go, doctor.go and feed.go of package ui define them.

export interface Node {
  id: string;
  name: string;
  role: string;
  leader?: boolean;
  status: string;
  availability: string;
  message?: string;
  addr?: string;
  cpus?: number;
  memory?: number;
  build?: string;
  labels?: string[];
  relay?: string;
  ways?: Way[];
}

export interface Way {
  node: string;
  text: string;
  lost?: boolean;
  why?: string;
}

export interface Service {
  id: string;
  name: string;
  mode: string;
  want: number;
  running: number;
  stale?: number;
  done?: number;
  nextRun?: string;
  schedule?: string;
  schedulePaused?: boolean;
  runs?: { at: number; result: string; message?: string }[];
  stopped?: boolean;
  image?: string;
  ports?: string[];
  networks?: string[];
  update?: { state: string; message?: string; at: number };
  canary?: Canary;
  routes?: string[];
  problem?: Problem;
  guarded?: boolean;
  stack?: string;
  version: number;
}

export interface Canary {
  state: string;
  active?: boolean;
  percent: number;
  image?: string;
  summary: string;
  old?: string;
  new?: string;
}

export interface Task {
  id: string;
  name: string;
  service?: string;
  slot?: number;
  node?: string;
  state: string;
  want?: string;
  message?: string;
  at: number;
  health?: string;
  paused?: boolean;
  canary?: boolean;
  deaf?: boolean;
  failed?: { count: number; at: number; node?: string; state: string; message?: string };
  restart?: { number: number; at: number };
}

export interface Network {
  id: string;
  name: string;
  driver: string;
  subnets?: string[];
  internal?: boolean;
  encrypted?: boolean;
  multicast?: boolean;
  parent?: string;
  deny?: boolean;
  isolated?: boolean;
  fault?: string;
}

export interface ClusterEvent {
  id: string;
  at: number;
  order: number;
  type: string;
  action: string;
  name: string;
  attributes?: Record<string, string>;
}

export interface Problem {
  level: "error" | "warn";
  title: string;
  text?: string;
  hint?: string;
  hintAtLogs?: string;
  output?: string;
  service?: string;
  nodes?: string[];
}

export interface Meta {
  cluster?: { node: string };
  managers?: { error?: string; since?: number };
  problems?: { total: number; list: Problem[] };
  examined?: number;
}
