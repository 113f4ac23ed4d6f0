// Numbers, times and names for people.

export const number = (n: number) => n.toLocaleString("en");

export const count = (n: number, noun: string) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

export const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" }).format;

/** Writes the timestamps of a message in the reader's time zone, and today's without the date. */
export function localTimes(text: string): string {
  return text.replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g, moment);
}

/** A time in the reader's zone, with its date unless that is today. */
export function moment(time: string | number): string {
  const at = new Date(time);
  return at.toDateString() === new Date().toDateString() ? clock(at) : at.toLocaleString("en-GB");
}

export function ago(at: number): string {
  const seconds = Math.round((Date.now() - at) / 1000);
  if (seconds < 5) return "just now";
  if (seconds < 90) return `${seconds} s ago`;
  if (seconds < 90 * 60) return `${Math.round(seconds / 60)} min ago`;
  if (seconds < 36 * 3600) return `${Math.round(seconds / 3600)} h ago`;
  return `${Math.round(seconds / 86400)} days ago`;
}

export function bytes(n: number): string {
  const units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
  const power = Math.floor(Math.log10(Math.max(n, 1)) / 3);
  return `${Number((n / 1000 ** power).toPrecision(3))} ${units[power]}`;
}

/** Memory has binary units, as in its limits. */
export function memoryBytes(n: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
  const power = Math.floor(Math.log2(Math.max(n, 1)) / 10);
  const value = n / 1024 ** power;
  return `${value < 100 ? Number(value.toPrecision(3)) : Math.round(value)} ${units[power]}`;
}

/** Lists the first names, and counts the others. */
export function few(names: string[], most: number): string {
  const more = names.length > most ? ` and ${number(names.length - most)} more` : "";
  return names.slice(0, most).join(", ") + more;
}

/** Joins the parts that aren't empty. */
export const facts = (...parts: unknown[]) => parts.filter(Boolean).join(" · ");

const collator = new Intl.Collator("en", { numeric: true });

/** Sorts node2 before node10. */
export const byName = (a: { name: string }, b: { name: string }) => collator.compare(a.name, b.name);

/** Returns the items that have all words of a query in their texts. */
export function search<T>(items: T[], query: string, texts: (item: T) => (string | undefined)[]): T[] {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  if (words.length === 0) return items;
  return items.filter((item) => {
    const text = texts(item).join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  });
}
