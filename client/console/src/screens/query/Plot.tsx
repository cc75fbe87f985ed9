// Draws points as bars or as a line.
import { useCallback, useState } from "react";
import { clip } from "../../model/format.ts";
import { type Point, ticksOf } from "./series.ts";

const [LEFT, RIGHT_MARGIN, TOP, BOTTOM] = [64, 24, 16, 236];
const [CHARACTER_WIDTH, LINE_HEIGHT, MAX_SLANTED_LENGTH] = [7, 17, 14];

interface Props {
  points: Point[];
  isLine: boolean;
  title: string;
}

type Mark = Point & { x: number };

export function Plot(props: Props) {
  const [width, setWidth] = useState(0);
  const measure = useCallback((element: HTMLDivElement) => {
    const observer = new ResizeObserver(() => setWidth(element.clientWidth));
    setWidth(element.clientWidth);
    observer.observe(element);
    return () => observer.disconnect();
  }, []);
  return <div ref={measure}>{width > 0 && <Drawing {...props} right={width - RIGHT_MARGIN} />}</div>;
}

function Drawing({ points, isLine, title, right }: Props & { right: number }) {
  const ticks = ticksOf(points.flatMap(({ value }) => value ?? []));
  const [low = 0, high = 1] = [ticks[0], ticks.at(-1)];
  const y = (value: number) => BOTTOM - ((value - low) / (high - low)) * (BOTTOM - TOP);
  const band = (right - LEFT) / points.length;
  // If a row has no time, it is the last, and all points are spaced evenly.
  const [start = 0, end = start] = [points[0]?.time, points.at(-1)?.time];
  const share = ({ time = 0 }: Point, at: number) =>
    isLine && end > start ? 0.04 + ((time - start) / (end - start)) * 0.92 : (at + 0.5) / points.length;
  const marks = points.map((point, at) => ({ ...point, x: LEFT + share(point, at) * (right - LEFT) }));
  const barWidth = Math.min(band * 0.7, 72);
  const { labels, isSlanted } = axisLabels(marks, band, end > start);
  return (
    <svg className="chart" height={BOTTOM + (isSlanted ? 84 : 32)} role="img" aria-label={title}>
      {ticks.map((tick) => (
        <g key={tick}>
          <line x1={LEFT} x2={right} y1={y(tick)} y2={y(tick)} />
          <text x={LEFT - 10} y={y(tick) + 4} textAnchor="end">
            {tick.toLocaleString("en-US", { notation: "compact", maximumSignificantDigits: 3 })}
          </text>
        </g>
      ))}
      {isLine &&
        runsOf(marks).map((run, at) => (
          <polyline key={at} points={run.map(({ x, value = 0 }) => `${x},${y(value)}`).join(" ")} />
        ))}
      {marks.map(({ x, value, label, text }, at) => (
        <g key={at} className="mark">
          <title>{`${label}: ${text}`}</title>
          {value === undefined ? (
            <text x={x} y={y(0) - 6} textAnchor="middle">
              –
            </text>
          ) : isLine ? (
            <circle cx={x} cy={y(value)} r={4} />
          ) : (
            <rect
              x={x - barWidth / 2}
              width={barWidth}
              y={Math.min(y(value), y(0))}
              height={Math.abs(y(value) - y(0))}
              rx={3}
            />
          )}
        </g>
      ))}
      {labels.map(({ x, axisLabel }) => (
        <text
          key={x}
          transform={`translate(${x} ${BOTTOM + 18}) rotate(${isSlanted ? -40 : 0})`}
          textAnchor={isSlanted ? "end" : "middle"}
        >
          {axisLabel}
        </text>
      ))}
    </svg>
  );
}

/** The parts of a line, which a row without a value interrupts. */
function runsOf(marks: Mark[]): Mark[][] {
  const runs: Mark[][] = [[]];
  for (const mark of marks) {
    if (mark.value === undefined) runs.push([]);
    else runs.at(-1)?.push(mark);
  }
  return runs.filter((run) => run.length > 0);
}

/** The labels that fit without overlapping. */
function axisLabels(marks: Mark[], band: number, areTimes: boolean): { labels: Mark[]; isSlanted: boolean } {
  const widest = (Math.max(0, ...marks.map(({ axisLabel }) => axisLabel.length)) + 1) * CHARACTER_WIDTH;
  const isSlanted = !areTimes && widest > band;
  const labels: Mark[] = [];
  for (const { axisLabel, ...mark } of marks) {
    if (mark.x - (labels.at(-1)?.x ?? -Infinity) < (isSlanted ? LINE_HEIGHT : widest - 1)) continue;
    labels.push({ ...mark, axisLabel: isSlanted ? clip(axisLabel, MAX_SLANTED_LENGTH) : axisLabel });
  }
  return { labels, isSlanted };
}
