// Chooses the columns of a chart, and the marks of its value axis.
import { idOf, isNumeric, plain, typeOf, type Value } from "../../model/value.ts";
import { timeLabels } from "./localTime.ts";
import type { ResultPage } from "./run.ts";

export interface Point {
  label: string;
  axisLabel: string;
  /** The position in milliseconds, if the label is a time. */
  time?: number;
  /** Absent for nil, and for a number that is not finite. */
  value?: number;
  /** The exact value, which `value` may round. */
  text: string;
}

export interface Axes {
  label: number;
  /** The columns that can give the labels. Each leaves another one for the values. */
  labels: number[];
  values: number[];
}

const NO_VALUE = "no value";

/** Returns nothing if there is no column of numbers with another one to label them. */
export function axesOf({ columns, rows }: ResultPage, wantedLabel: number | undefined): Axes | undefined {
  const isNumbers = (at: number) => {
    const present = rows.map((row) => row[at] ?? null).filter((value) => value !== null);
    return columns[at]?.type !== "ref" && present.length > 0 && present.every((value) => isNumeric(typeOf(value)));
  };
  const all = columns.map((_, at) => at);
  const numbers = all.filter(isNumbers);
  const labels = all.filter((at) => numbers.some((other) => other !== at));
  const names = labels.filter((at) => !numbers.includes(at));
  const label =
    labels.find((at) => at === wantedLabel) ?? names.find((at) => columns[at]?.type !== "ref") ?? names[0] ?? labels[0];
  return label === undefined ? undefined : { label, labels, values: numbers.filter((at) => at !== label) };
}

/** One point for each row. Times are sorted and shown in `zone`, and the rows without one follow them. */
export function pointsOf(page: ResultPage, labelAt: number, valueAt: number, zone: string): Point[] {
  const labelOf = (value: Value) => {
    if (value === null) return `(${NO_VALUE})`;
    const name = page.columns[labelAt]?.type === "ref" ? page.labels.get(idOf(value)) : undefined;
    return name ?? plain(value).slice(0, 200);
  };
  const points = page.rows.map(({ [labelAt]: label = null, [valueAt]: value = null }): Point => {
    const [time, number] = [typeOf(label) === "instant" ? Date.parse(plain(label)) : NaN, Number(plain(value))];
    return {
      label: labelOf(label),
      axisLabel: labelOf(label),
      time: Number.isFinite(time) ? time : undefined,
      value: Number.isFinite(number) ? number : undefined,
      text: value === null ? NO_VALUE : plain(value),
    };
  });
  const timed = points.filter(({ time }) => time !== undefined).sort((x, y) => (x.time ?? 0) - (y.time ?? 0));
  const labels = timeLabels(
    timed.map(({ time = 0 }) => time),
    zone,
  );
  return [
    ...timed.map((point, at) => ({ ...point, ...labels[at] })),
    ...points.filter(({ time }) => time === undefined),
  ];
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
