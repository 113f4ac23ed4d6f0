// What whoever is signed in may do. The page only hides the rest: the cluster refuses it.
import type { Service } from "./types";

export interface Rights {
  scope?: "full" | "read-only";
  user?: string;
  role?: string;
  stacks?: string[];
}

const owns = ({ role, stacks = [] }: Rights, { stack = "" }: Service) =>
  !role || role === "admin" || (role === "deploy" && stacks.includes(stack));

export const mayReadLogs = owns;
export const mayChange = (rights: Rights, service: Service) =>
  rights.scope === "full" && owns(rights, service);
export const mayDrain = ({ scope, role = "admin" }: Rights) => scope === "full" && role === "admin";
export const mayReadAudit = ({ scope, role }: Rights) => scope === "full" || Boolean(role);
