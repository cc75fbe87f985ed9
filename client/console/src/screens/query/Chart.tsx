import { Empty } from "../../components/States.tsx";
import { navigate, useRoute } from "../../state/route.ts";
import { Plot } from "./Plot.tsx";
import type { ResultPage } from "./run.ts";
import { axesOf, pointsOf } from "./series.ts";

export function Chart({ page }: { page: ResultPage }) {
  const route = useRoute();
  const axes = axesOf(page);
  if (!axes) {
    return (
      <Empty icon="activity" title="This result cannot be charted">
        <p>A chart needs a column of labels or times, and a column of numbers.</p>
      </Empty>
    );
  }
  const valueAt = axes.values.find((at) => at === route.count("y")) ?? axes.values.at(-1) ?? 0;
  const points = pointsOf(page, axes.label, valueAt);
  const isLine = (route.get("chart") ?? (points[0]?.time === undefined ? "bar" : "line")) === "line";
  const nameOf = (at: number) => page.columns[at]?.name;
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
        <select
          aria-label="Values"
          value={valueAt}
          onChange={(event) => navigate(route.with({ y: event.target.value }))}
        >
          {axes.values.map((at) => (
            <option key={at} value={at}>
              {nameOf(at)}
            </option>
          ))}
        </select>
        <span className="muted">by {nameOf(axes.label)}</span>
      </div>
      <Plot points={points} isLine={isLine} title={`${nameOf(valueAt)} by ${nameOf(axes.label)}`} />
    </>
  );
}
