// The open view and its parameters. They live in the URL's fragment, so every view can be bookmarked.

import type { Network } from "./model/network";

export interface Route {
  view: string;
  router?: string;
  /** An address's key. */
  address?: string;
  /** A connection's identity on `router`. */
  connection?: string;
}

export interface ViewProps {
  network: Network;
  route: Route;
}

export function currentRoute(): Route {
  const [view, query] = location.hash.slice(1).split("?");
  return { ...Object.fromEntries(new URLSearchParams(query)), view: view || "topology" };
}

export function href({ view, ...parameters }: Route): string {
  const query = String(new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)));
  return query ? `#${view}?${query}` : `#${view}`;
}
