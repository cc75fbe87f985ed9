// One namespace and its neighbors.
import { Graph, layout } from "@dagrejs/dagre";
import { useNamespace } from "../../components/NamespacePicker.tsx";
import { Async } from "../../components/States.tsx";
import { clip, plural } from "../../model/format.ts";
import type { Attribute, Schema } from "../../model/schema.ts";
import { useRead } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { loadRelations, type Relation } from "../../model/relations.ts";

const [BOX_WIDTH, HEAD_HEIGHT, LINE_HEIGHT] = [172, 32, 20];
const MAX_RELATIONS = 24;
const MAX_LINES = 20;
/** The lines that all neighbors share. */
const NEIGHBOR_LINES = 16;

interface Position {
  x: number;
  y: number;
}

interface BoxProps extends Position {
  name: string;
  lines: [name: string, type?: string][];
  height: number;
}

export default function Diagram({ schema }: { schema: Schema }) {
  const center = useNamespace();
  const loaded = useRead(String(schema.attributes.length), (reader) => loadRelations(reader, schema));
  return (
    <Async loaded={loaded}>
      {(all) => {
        const relations = all.filter(({ attribute, target }) => attribute.namespace === center || target === center);
        return (
          <>
            <Drawing schema={schema} center={center} relations={relations.slice(0, MAX_RELATIONS)} />
            <p className="muted">
              The targets of references are inferred from a sample of the data.
              {relations.length > MAX_RELATIONS && ` Only ${MAX_RELATIONS} of ${relations.length} are drawn.`}
            </p>
          </>
        );
      }}
    </Async>
  );
}

function Drawing({ schema, center, relations }: { schema: Schema; center: string; relations: Relation[] }) {
  const { boxes, edges, width, height } = arrange(schema, center, relations);
  return (
    <div className="diagram" tabIndex={0} role="group" aria-label={`The namespace ${center} and its neighbors`}>
      <svg viewBox={`0 0 ${width} ${height}`} style={{ maxWidth: width, minWidth: width * 0.7 }}>
        <marker id="arrow" viewBox="0 0 10 10" refX={9} refY={5} markerWidth={7} markerHeight={7} orient="auto">
          <path d="M0 1 9 5 0 9z" />
        </marker>
        {edges.map(({ points, x, y, label }, at) => (
          <g key={at} className="edge">
            <path d={curve(points)} markerEnd="url(#arrow)" />
            <text x={x} y={y + 4} textAnchor="middle">
              {label}
            </text>
          </g>
        ))}
        {boxes.map((box) => (
          <Box key={box.name} {...box} isCenter={box.name === center} isLink={schema.namespaces.has(box.name)} />
        ))}
      </svg>
    </div>
  );
}

function Box({ name, lines, x, y, height, isCenter, isLink }: BoxProps & { isCenter: boolean; isLink: boolean }) {
  const route = useRoute();
  const box = (
    <g className={isCenter ? "box center" : "box"} transform={`translate(${x - BOX_WIDTH / 2} ${y - height / 2})`}>
      <rect width={BOX_WIDTH} height={height} rx={8} />
      <line x2={BOX_WIDTH} y1={HEAD_HEIGHT} y2={HEAD_HEIGHT} />
      <text className="name" x={12} y={21}>
        {clip(name, 20)}
      </text>
      {lines.map(([name, type], at) => (
        <g key={at} transform={`translate(0 ${HEAD_HEIGHT + (at + 1) * LINE_HEIGHT})`}>
          <text x={12} className={type ? undefined : "type"}>
            {clip(name, 16)}
          </text>
          <text x={BOX_WIDTH - 12} className="type" textAnchor="end">
            {type}
          </text>
        </g>
      ))}
    </g>
  );
  return isLink ? <a href={route.with({ table: name })}>{box}</a> : box;
}

function arrange(schema: Schema, center: string, relations: Relation[]) {
  const graph = new Graph({ multigraph: true }).setGraph({
    rankdir: "LR",
    nodesep: 12,
    ranksep: 36,
    marginx: 8,
    marginy: 8,
  });
  const names = [...new Set([center, ...relations.flatMap(({ attribute, target }) => [attribute.namespace, target])])];
  // The layout keeps its nodes in an object, whose keys must not come from users.
  const key = (name: string) => `n${names.indexOf(name)}`;
  const neighborLines = names.length > 6 ? 0 : Math.floor(NEIGHBOR_LINES / (names.length - 1));
  for (const name of names) {
    const lines = linesOf(schema.namespaces.get(name), name === center ? MAX_LINES : neighborLines);
    graph.setNode(key(name), { name, lines, width: BOX_WIDTH, height: HEAD_HEIGHT + lines.length * LINE_HEIGHT + 12 });
  }
  relations.forEach(({ attribute: { namespace, name, isMany }, target }, at) => {
    const label = clip(name, 16) + (isMany ? " *" : "");
    graph.setEdge(
      key(namespace),
      key(target),
      { label, width: label.length * 6.5, height: 16, labelpos: "c" },
      `e${at}`,
    );
  });
  layout(graph);
  const { width = 0, height = 0 } = graph.graph();
  const boxes = graph.nodes().map((node) => graph.node(node) as BoxProps);
  const edges = graph.edges().map((edge) => graph.edge(edge) as Position & { points: Position[]; label: string });
  return { boxes, edges, width, height };
}

function linesOf(attributes: Attribute[] | undefined, limit: number): BoxProps["lines"] {
  if (!attributes) return [["enumeration"]];
  if (limit === 0) return [[plural(attributes.length, "attribute")]];
  const lines = attributes.slice(0, limit).map(({ name, type = "any" }): [string, string] => [name, type]);
  return attributes.length > limit ? [...lines, [`${attributes.length - limit} more`]] : lines;
}

/** A smooth path that passes through every point horizontally. */
function curve(points: Position[]): string {
  const segments = points.map(({ x, y }, at) => {
    const from = points[at - 1];
    return from ? `C${(from.x + x) / 2} ${from.y} ${(from.x + x) / 2} ${y} ${x} ${y}` : `M${x} ${y}`;
  });
  return segments.join("");
}
