const PATHS = {
  activity: "M2 10h3.5l2-5.5 4 11 2.5-5.5h4",
  add: "M10 4v12M4 10h12",
  alert: "M10 3 2 17h16zM10 8.5v3.5M10 14.5v.01",
  arrow: "M4 10h12M12 6l4 4-4 4",
  ascending: "M10 16V4M6 8l4-4 4 4",
  check: "m4 10.5 4 4 8-9",
  close: "m5 5 10 10M15 5 5 15",
  cluster: "M3 3.5h14v5H3zM3 11.5h14v5H3zM6 6v.01M6 14v.01",
  database: "M16 5c0 3-12 3-12 0s12-3 12 0v10c0 3-12 3-12 0V5M4 10c0 3 12 3 12 0",
  descending: "M10 4v12M6 12l4 4 4-4",
  download: "M10 3v10M6 9l4 4 4-4M4 17h12",
  edit: "m13 3.5 3.5 3.5-9 9-4.5 1 1-4.5z",
  entity: "M10 2.5 17 6v8l-7 3.5L3 14V6zM3 6l7 3.5L17 6M10 9.5v8",
  history: "M3 10a7 7 0 1 0 2-4.9L3 7M3 3v4h4M10 6.5V10l2.5 2",
  home: "M3 9l7-6 7 6v8h-5v-5H8v5H3z",
  left: "m12 5-5 5 5 5",
  query: "m4 6 4 4-4 4M10 15h6",
  right: "m8 5 5 5-5 5",
  run: "M6 4v12l10-6z",
  schema: "M7.5 2.5h5v4h-5zM2.5 13.5h5v4h-5zM12.5 13.5h5v4h-5zM10 6.5V10M5 13.5V10h10v3.5",
  search: "M14 9A5 5 0 1 1 4 9a5 5 0 0 1 10 0M13 13l4 4",
  signOut: "M8 3H4v14h4M8 10h9M14 7l3 3-3 3",
  table: "M3 4h14v12H3zM3 8h14M3 12h14M8 8v8",
  theme: "M17 10a7 7 0 1 1-14 0 7 7 0 0 1 14 0M10 3v14M10 7l3-3M10 11l5.5-5.5M10 15l6.5-6.5",
  trash: "M4 6h12M8 6V3.5h4V6M5.5 6l.5 11h8l.5-11",
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg className="icon" viewBox="0 0 20 20" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
