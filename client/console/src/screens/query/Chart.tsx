import { Empty } from "../../components/States.tsx";
import { navigate, useRoute } from "../../state/route.ts";
import { zoneOf } from "./localTime.ts";
import { Plot } from "./Plot.tsx";
import type { QuerySpec, ResultPage } from "./run.ts";
import { axesOf, pointsOf } from "./series.ts";

export function Chart({ page, spec }: { page: ResultPage; spec: QuerySpec }) {
  const route = useRoute();
  const axes = axesOf(page, route.count("x"));
  if (!axes) {
    return (
      <Empty icon="activity" title="This result cannot be charted">
        <p>A chart needs a column of labels or times, and a column of numbers.</p>
      </Empty>
    );
  }
  const valueAt = axes.values.find((at) => at === route.count("y")) ?? axes.values.at(-1) ?? 0;
  const zone = zoneOf(spec);
  const points = pointsOf(page, axes.label, valueAt, zone);
  const hasTimes = points[0]?.time !== undefined;
  const isLine = (route.get("chart") ?? (hasTimes ? "line" : "bar")) === "line";
  const nameOf = (at: number) => page.columns[at]?.name;
  const choice = (label: string, parameter: string, columns: number[], chosen: number) => (
    <select
      aria-label={label}
      value={chosen}
      onChange={(event) => navigate(route.with({ [parameter]: event.target.value }))}
    >
      {columns.map((at) => (
        <option key={at} value={at}>
          {nameOf(at)}
        </option>
      ))}
    </select>
  );
  return (
    <>
      <div className="toolbar">
        <select
          aria-label="Kind of chart"
          value={isLine ? "line" : "bar"}
          onChange={(event) => navigate(route.with({ chart: event.target.value }))}
        >
          <option value="bar">Bars</option>
          <option value="line">Line</option>
        </select>
        {choice("Values", "y", axes.values, valueAt)}
        <span className="muted">by</span>
        {choice("Labels", "x", axes.labels, axes.label)}
        {hasTimes && <span className="muted">in {zone}</span>}
      </div>
      <Plot points={points} isLine={isLine} title={`${nameOf(valueAt)} by ${nameOf(axes.label)}`} />
    </>
  );
}
