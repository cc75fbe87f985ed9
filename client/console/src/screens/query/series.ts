// Chooses the columns of a chart, and the marks of its value axis.
import { formatInstant } from "../../model/format.ts";
import { idOf, isNumeric, plain, typeOf, type Value } from "../../model/value.ts";
import type { ResultPage } from "./run.ts";

export interface Point {
  label: string;
  /** The position in milliseconds, if the labels are times. */
  time?: number;
  value: number;
  /** The exact value, which `value` may round. */
  text: string;
}

/** The columns that can give the labels, and those that can give the values. */
export function axesOf({ columns, rows }: ResultPage): { label: number; values: number[] } | undefined {
  const isNumbers = (at: number) => {
    const present = rows.map((row) => row[at] ?? null).filter((value) => value !== null);
    return columns[at]?.type !== "ref" && present.length > 0 && present.every((value) => isNumeric(typeOf(value)));
  };
  const all = columns.map((_, at) => at);
  const label =
    all.find((at) => !isNumbers(at) && columns[at]?.type !== "ref") ?? all.find((at) => !isNumbers(at)) ?? 0;
  const values = all.filter((at) => at !== label && isNumbers(at));
  return values.length > 0 ? { label, values } : undefined;
}

export function pointsOf({ columns, rows, labels }: ResultPage, labelAt: number, valueAt: number): Point[] {
  const isTime = rows.every((row) => typeOf(row[labelAt] ?? null) === "instant");
  const labelOf = (value: Value) => {
    if (isTime) return formatInstant(plain(value));
    return (columns[labelAt]?.type === "ref" ? labels.get(idOf(value)) : undefined) ?? plain(value).slice(0, 200);
  };
  const points = rows.map(({ [labelAt]: label = null, [valueAt]: value = null }) => ({
    label: labelOf(label),
    time: isTime ? Date.parse(plain(label)) : undefined,
    value: Number(plain(value)),
    text: plain(value),
  }));
  return points
    .filter(({ value, time }) => Number.isFinite(value + (time ?? 0)))
    .sort((x, y) => (x.time ?? 0) - (y.time ?? 0));
}

/** Round numbers that span the values and zero. */
export function ticksOf(values: number[]): number[] {
  const [low, high] = [Math.min(0, ...values), Math.max(0, ...values)];
  const rough = high / 4 - low / 4 || 1;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = ([1, 2, 5].find((factor) => factor * power >= rough) ?? 10) * power || 1;
  const first = Math.floor(low / step);
  return Array.from({ length: Math.max(Math.ceil(high / step) - first, 1) + 1 }, (_, at) => (first + at) * step);
}
