import { type MouseEvent, type ReactNode, useRef, useState } from "react";
import { formatCount } from "../model/format.ts";
import { navigate } from "../state/route.ts";
import { Button } from "./Button.tsx";

export interface TableColumn<T> {
  name: string;
  /** Shown instead of the name. */
  header?: ReactNode;
  sort?: "ascending" | "descending";
  className?: string;
  /** `above` is the previous row on the same page. */
  cell: (row: T, above: T | undefined) => ReactNode;
}

interface Props<T> {
  label: string;
  columns: TableColumn<T>[];
  rows: T[];
  /** Needed if a row has state or controls, and can move. */
  keyOf?: (row: T) => string;
  /** Where a click on a row leads. The row must also contain that link, for the keyboard. */
  linkOf?: (row: T) => string;
}

export function Table<T>({ label, columns, rows, keyOf, linkOf }: Props<T>) {
  return (
    <div className="scroll" role="group" aria-label={label} tabIndex={0}>
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map(({ name, header, sort, className }, at) => (
              <th key={at} scope="col" className={className} aria-sort={sort}>
                {header ?? name}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, rowAt) => (
            <tr
              key={keyOf?.(row) ?? rowAt}
              className={linkOf && "linked"}
              onClick={linkOf && ((event) => isPlainClick(event) && navigate(linkOf(row)))}
            >
              {columns.map(({ className, cell }, at) => (
                <td key={at} className={className}>
                  {cell(row, rows[rowAt - 1])}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** Whether a click is neither on a control nor the end of a selection. */
const isPlainClick = ({ target }: MouseEvent) =>
  target instanceof Element && !target.closest("a, button, dialog") && !getSelection()?.toString();

interface PagerProps {
  children: ReactNode;
  onPrevious?: () => void;
  onNext?: () => void;
}

/** It must share its parent with the rows that it pages. */
export function Pager({ children, onPrevious, onNext }: PagerProps) {
  const pager = useRef<HTMLDivElement>(null);
  const turn = (onTurn: (() => void) | undefined) => {
    onTurn?.();
    const rows = pager.current?.parentElement;
    if (rows) scrollToStart(rows);
  };
  return (
    <div ref={pager} className="pager">
      <span className="muted">{children}</span>
      {(onPrevious ?? onNext) && (
        <div className="row end">
          <Button icon="left" label="Previous page" disabled={!onPrevious} onClick={() => turn(onPrevious)} />
          <Button icon="right" label="Next page" disabled={!onNext} onClick={() => turn(onNext)} />
        </div>
      )}
    </div>
  );
}

function scrollToStart(rows: HTMLElement): void {
  rows.querySelector(".scroll, .log")?.scrollTo({ top: 0 });
  const visibleTop = rows.closest("main")?.getBoundingClientRect().top ?? 0;
  if (rows.getBoundingClientRect().top < visibleTop) rows.scrollIntoView({ block: "start" });
}

export const rangeText = (offset: number, count: number): string =>
  `${formatCount(offset + 1)}–${formatCount(offset + count)}`;

/** Shows a list that is already in memory one page at a time. */
export function Paged<T>({ items, size, children }: { items: T[]; size: number; children: (page: T[]) => ReactNode }) {
  const [wanted, setOffset] = useState(0);
  const offset = wanted < items.length ? wanted : 0;
  const page = items.slice(offset, offset + size);
  return (
    <>
      {children(page)}
      {items.length > size && (
        <Pager
          onPrevious={offset > 0 ? () => setOffset(offset - size) : undefined}
          onNext={offset + size < items.length ? () => setOffset(offset + size) : undefined}
        >
          {rangeText(offset, page.length)} of {formatCount(items.length)}
        </Pager>
      )}
    </>
  );
}

/** A table of rows that are already in memory, one page at a time. Without rows, it shows nothing. */
export function PagedTable<T>({ rows, size, ...table }: Props<T> & { size: number }) {
  return (
    <Paged items={rows} size={size}>
      {(page) => page.length > 0 && <Table {...table} rows={page} />}
    </Paged>
  );
}
