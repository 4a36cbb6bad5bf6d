// A list's search, order and width are in the address, so that Back, a reload and a bookmark keep them.
import type { Order } from "./sorting";
import { route } from "./state";
import type { Column } from "./table";

// Replaces the current entry of the browser's history. An empty value removes the parameter.
export function setParameter(name: string, value: string): void {
  const query = new URLSearchParams(route.value.query);
  if (value) query.set(name, value);
  else query.delete(name);
  history.replaceState(history.state, "", location.hash.split("?")[0] + (query.size ? "?" + query : ""));
  route.value = { ...route.value, query };
}

export interface ListOptions {
  search: string;
  words: string[]; // of the search, in lower case
  order: Order;
  wide: boolean;
  setSearch: (text: string) => void;
  setOrder: (order: Order) => void;
  setWide: (wide: boolean) => void;
}

// The address names the column, as in "sort=-Age", because a CRD's columns can change.
export function listOptions(columns: Column[]): ListOptions {
  const { query } = route.value;
  const search = query.get("q") ?? "";
  const sort = query.get("sort") ?? "";
  const down = sort.startsWith("-");
  return {
    search,
    words: search.toLowerCase().split(/\s+/).filter(Boolean),
    order: { column: columns.findIndex((c) => c.name === sort.slice(Number(down))), down },
    wide: query.has("wide"),
    setSearch: (text) => setParameter("q", text),
    setOrder: (order) => setParameter("sort", (order.down ? "-" : "") + (columns[order.column]?.name ?? "")),
    setWide: (wide) => setParameter("wide", wide ? "1" : ""),
  };
}
