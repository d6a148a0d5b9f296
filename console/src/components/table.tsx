// A table with search, sorting and pages.

import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { count } from "../format";

const collator = new Intl.Collator("en", { numeric: true });

export interface Column<Row> {
  title: string;
  hint?: string;
  /** What is sorted by and, if it is text, searched. */
  value(row: Row): string | number | undefined;
  show?(row: Row): ComponentChildren;
  layout?: "number" | "wide" | "medium";
}

export function figure<Row>(
  title: string,
  value: (row: Row) => number | undefined,
  hint?: string,
  format: (value: number) => string = count,
): Column<Row> {
  const show = (row: Row): VNode => {
    const number = value(row);
    return <span class={number ? "" : "muted"}>{number === undefined ? "–" : format(number)}</span>;
  };
  return { title, hint, value, show, layout: "number" };
}

interface Props<Row> {
  title: string;
  columns: Column<Row>[];
  rows: Row[];
  /** Shown in place of no rows. */
  empty: string;
  /** The column to sort by at first, largest first. The default is the first column, ascending. */
  largest?: string;
  pageRows?: number;
  /** Further controls. */
  children?: ComponentChildren;
}

export function Table<Row>({ title, columns, rows, empty, largest, pageRows = 50, children }: Props<Row>): VNode {
  const [search, setSearch] = useState("");
  const [order, setOrder] = useState({ by: largest ?? columns[0]?.title, isDescending: largest !== undefined });
  const [wantedPage, setPage] = useState(0);

  const found = sorted(
    matching(rows, columns, search),
    columns.find((it) => it.title === order.by),
    order.isDescending,
  );
  const lastPage = Math.max(0, Math.ceil(found.length / pageRows) - 1);
  const page = Math.min(wantedPage, lastPage);
  const shown = found.slice(page * pageRows, (page + 1) * pageRows);
  const direction = order.isDescending ? "descending" : "ascending";
  const sortBy = ({ title: by, layout }: Column<Row>): void => {
    setOrder({ by, isDescending: by === order.by ? !order.isDescending : layout === "number" });
    setPage(0);
  };

  return (
    <section class="card" aria-label={title}>
      <div class="toolbar">
        <h2>
          {title}{" "}
          <span class="muted">
            {search && `${count(found.length)} of `}
            {count(rows.length)}
          </span>
        </h2>
        {children}
        {lastPage > 0 && (
          <span class="pager">
            <button type="button" aria-label="Previous page" disabled={page === 0} onClick={() => setPage(page - 1)}>
              ‹
            </button>
            {`Page ${page + 1} of ${count(lastPage + 1)}`}
            <button type="button" aria-label="Next page" disabled={page === lastPage} onClick={() => setPage(page + 1)}>
              ›
            </button>
          </span>
        )}
        <input
          type="search"
          placeholder="Search"
          aria-label={`Search ${title}`}
          value={search}
          onInput={(event) => {
            setSearch(event.currentTarget.value);
            setPage(0);
          }}
        />
      </div>
      <table>
        <thead>
          <tr>
            {columns.map((column) => (
              <th
                key={column.title}
                class={column.layout}
                aria-sort={column.title === order.by ? direction : undefined}
              >
                <button type="button" title={column.hint} onClick={() => sortBy(column)}>
                  {column.title}
                </button>
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {shown.map((row, index) => (
            <tr key={index}>
              {columns.map(({ title, layout, value, show = value }) => (
                <td key={title} class={layout} title={textOf(value(row))}>
                  {show(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {shown.length === 0 && <p class="empty">{rows.length > 0 ? "Nothing matches the search." : empty}</p>}
    </section>
  );
}

function textOf(value: unknown): string {
  return typeof value === "string" ? value : "";
}

function matching<Row>(rows: Row[], columns: Column<Row>[], search: string): Row[] {
  const words = search.toLowerCase().split(" ").filter(Boolean);
  return rows.filter((row) =>
    words.every((word) => columns.some(({ value }) => textOf(value(row)).toLowerCase().includes(word))),
  );
}

function sorted<Row>(rows: Row[], column: Column<Row> | undefined, isDescending: boolean): Row[] {
  const compare = (a: string | number, b: string | number): number =>
    typeof a === "number" && typeof b === "number" ? a - b : collator.compare(String(a), String(b));
  return rows
    .map((row) => ({ row, key: column?.value(row) ?? -1 }))
    .sort((a, b) => (isDescending ? compare(b.key, a.key) : compare(a.key, b.key)))
    .map(({ row }) => row);
}
