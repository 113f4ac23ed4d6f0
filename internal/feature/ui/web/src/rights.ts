// Who is signed in, and what the page offers them. The cluster refuses the rest.

export interface Rights {
  scope?: "full" | "read-only";
  user?: string;
  role?: string;
  mayDrain?: boolean;
  mayReadAudit?: boolean;
}
