// Queries to start from: written ones for the samples of `annals dev --sample`, and generated ones for other databases.
import type { Schema } from "../../model/schema.ts";
import type { Parameters } from "../../state/route.ts";

export interface Example {
  title: string;
  /** Those of the query screen. */
  parameters: Parameters & { q: string };
}

interface Sample {
  description: string;
  /** A database of the same name is not the sample unless it has this attribute. */
  attribute: string;
  examples: Example[];
}

const example = (title: string, lines: string[], parameters: Parameters = {}): Example => ({
  title,
  parameters: { q: lines.join("\n"), ...parameters },
});

const SHOP = [
  example(
    "Revenue by product",
    [
      "[:find ?product (sum ?total)",
      " :with ?line",
      " :where [?line :line/total ?total]",
      "        [?line :line/product ?p]",
      "        [?p :product/name ?product]",
      " :order-by (sum ?total) :desc]",
    ],
    { view: "chart" },
  ),
  example(
    "The stock of one product over time",
    [
      "[:find ?when ?stock",
      " :in $ ?name",
      " :where [?p :product/name ?name]",
      "        [?p :product/stock ?stock ?tx true]",
      "        [?tx :db/txInstant ?when]",
      " :order-by ?when]",
    ],
    { view: "chart", history: "true", in: ['"Yirgacheffe"'] },
  ),
  example("Who set each price", [
    "[:find ?product ?price ?who ?why ?tx",
    " :where [?product :product/price ?price ?tx]",
    "        [?tx :change/by ?who]",
    "        [?tx :change/reason ?why]",
    " :order-by ?tx :desc]",
  ]),
  example(
    "Search the tasting notes",
    [
      "[:find ?product ?notes ?score",
      " :in $ ?words",
      " :where [(fulltext $ :product/notes ?words) [[?product ?notes _ ?score]]]",
      " :order-by ?score :desc]",
    ],
    { in: ['"cocoa chocolate"'] },
  ),
];

const MUSIC = [
  example("Releases and their artists", [
    "[:find ?release ?year ?artist",
    " :where [?release :release/year ?year]",
    "        [?release :release/artists ?artist]",
    " :order-by ?year]",
  ]),
  example(
    "Releases by label",
    [
      "[:find ?label (count ?release)",
      " :where [?release :release/label ?l]",
      "        [?l :label/name ?label]",
      " :order-by (count ?release) :desc]",
    ],
    { view: "chart" },
  ),
  example(
    "Releases before a year",
    [
      "[:find ?title ?year",
      " :in $ ?before",
      " :where [?r :release/title ?title]",
      "        [?r :release/year ?year]",
      "        [(< ?year ?before)]]",
    ],
    { in: ["1998"] },
  ),
];

export const SAMPLES = new Map<string, Sample>([
  [
    "sample",
    { description: "A small music catalogue, which the manual uses.", attribute: "release/label", examples: MUSIC },
  ],
  [
    "sample-shop",
    {
      description: "Start here: a coffee roastery with a year of changes, and one mistake.",
      attribute: "change/reason",
      examples: SHOP,
    },
  ],
]);

export function sampleOf(database: string, schema: Schema): Sample | undefined {
  const sample = SAMPLES.get(database);
  return sample && schema.byIdent.has(sample.attribute) ? sample : undefined;
}

export function examplesOf(database: string, schema: Schema): Example[] {
  const first = [...schema.namespaces.values()].slice(0, 3).flatMap((attributes) => attributes.slice(0, 1));
  return (
    sampleOf(database, schema)?.examples ?? [
      ...first.map(({ ident }) =>
        example(`Entities with :${ident}`, ["[:find (pull ?e [*])", ` :where [?e :${ident}]`, " :limit 100]"]),
      ),
      example("The latest transactions", [
        "[:find ?tx ?when",
        " :where [?tx :db/txInstant ?when]",
        " :order-by ?when :desc",
        " :limit 100]",
      ]),
    ]
  );
}
