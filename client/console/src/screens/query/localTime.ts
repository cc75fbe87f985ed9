// The times of a chart, in the zone by which its query has grouped them.
import type { QuerySpec } from "./run.ts";

const ZONE = /"([A-Z][A-Za-z]+(?:\/[\w+-]+)+|[+-]\d\d:\d\d)"/g;

/** The only time zone that a query or its inputs name, or else UTC. */
export function zoneOf({ text, inputs }: Pick<QuerySpec, "text" | "inputs">): string {
  const named = [...[text, ...inputs].join(" ").matchAll(ZONE)].map(([, zone = ""]) => zone);
  const [zone = "UTC", another] = new Set(named.filter(isZone));
  return another === undefined ? zone : "UTC";
}

/** Labels for times in ascending order: each whole and with its zone, and as short as the axis allows. */
export function timeLabels(times: number[], zone: string): { label: string; axisLabel: string }[] {
  // Swedish has the format of ISO 8601, with a space before the time.
  const format = new Intl.DateTimeFormat("sv-SE", { timeZone: zone, dateStyle: "short", timeStyle: "medium" });
  const local = times.map((time) => format.format(time).split(" ") as [date: string, clock: string]);
  const areDays = local.every(([, clock]) => clock === "00:00:00");
  const isOneDay = local.length > 1 && local[0]?.[0] === local.at(-1)?.[0];
  return local.map(([date, clock]) => ({
    label: `${date} ${clock} ${zone}`,
    axisLabel: areDays ? date : isOneDay ? clock : `${date} ${clock.slice(0, 5)}`,
  }));
}

function isZone(timeZone: string): boolean {
  try {
    new Intl.DateTimeFormat("en", { timeZone });
    return true;
  } catch {
    return false;
  }
}
