// Reads the times that a person types. A time stands for all instants that have it: a date is a whole day.

/** The first and the last millisecond of a period, in RFC 3339. */
export interface Period {
  first: string;
  last: string;
  isDay: boolean;
}

const TIME = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?::(\d\d)(\.\d{1,3})?)?)?(?:Z| UTC|([+-]\d\d:\d\d))?$/;

/** Returns nothing unless the text is a time that exists. */
export function parsePeriod(typed: string): Period | undefined {
  const [, date, minute, second, fraction, zone = "Z"] = TIME.exec(typed.trim()) ?? [];
  if (date === undefined) return undefined;
  const start = `${date}T${minute ?? "00:00"}:${second ?? "00"}`;
  const first = `${start}${fraction ?? ""}${zone}`;
  // JavaScript reads February 30 as a day in March.
  if (Number.isNaN(Date.parse(first)) || !new Date(`${start}Z`).toISOString().startsWith(start)) return undefined;
  const last = `${date}T${minute ?? "23:59"}:${second ?? "59"}${fraction ?? ".999"}${zone}`;
  return { first, last, isDay: minute === undefined };
}
