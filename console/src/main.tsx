// The page's frame and navigation.

import { render, type VNode } from "preact";
import { count } from "./format";
import { Network } from "./model/network";
import { currentRoute, href, type ViewProps } from "./route";
import { AddressView } from "./views/address";
import { Addresses } from "./views/addresses";
import { Alerts } from "./views/alerts";
import { Connections } from "./views/connections";
import { Links } from "./views/links";
import { Login } from "./views/login";
import { Topology } from "./views/topology";
import "./style.css";

const TOPOLOGY = { view: "topology", tab: "Topology", View: Topology, links: true, isFiltered: false };
const TABS = [
  TOPOLOGY,
  { view: "addresses", tab: "Addresses", View: Addresses, links: false, isFiltered: true },
  { view: "connections", tab: "Connections", View: Connections, links: false, isFiltered: true },
  { view: "links", tab: "Links", View: Links, links: true, isFiltered: true },
  { view: "alerts", tab: "Alerts", View: Alerts, links: false, isFiltered: true },
];
const PAGES = [...TABS, { view: "address", tab: "Addresses", View: AddressView, links: true, isFiltered: false }];

function pageOf(view: string): typeof TOPOLOGY {
  return PAGES.find((page) => page.view === view) ?? TOPOLOGY;
}

function Header({ network, route }: ViewProps): VNode {
  const page = pageOf(route.view);
  const alerts = network.alerts().length;
  const router = page.isFiltered ? route.router : undefined;
  const ids = [...new Set([...network.known.keys(), router ?? network.home])].sort();
  return (
    <header>
      <span class="brand">
        <img src="icon.svg" alt="" /> Ringway
      </span>
      <nav class="tabs grow" aria-label="Views">
        {TABS.map(({ view, tab }) => (
          // The alert count covers all routers, so its tab does too.
          <a
            key={view}
            href={href({ view, router: view === "alerts" ? undefined : router })}
            aria-current={tab === page.tab}
          >
            {tab} {view === "alerts" && alerts > 0 && <span class="badge bad">{count(alerts)}</span>}
          </a>
        ))}
      </nav>
      {page.isFiltered && ids.length > 1 && (
        <select
          aria-label="Router"
          value={router ?? ""}
          onChange={(event) => location.assign(href({ view: route.view, router: event.currentTarget.value }))}
        >
          <option value="">{network.routers().length < network.known.size ? "Interior routers" : "All routers"}</option>
          {ids.map((id) => (
            <option key={id} value={id}>
              {id}
            </option>
          ))}
        </select>
      )}
      <output class={`badge ${network.state === "live" ? "good" : "warn"}`}>
        {network.state === "live" ? `Connected to ${network.home}` : "Connecting…"}
      </output>
      {network.user && <span class="muted">{network.user}</span>}
      <button type="button" onClick={() => network.signOut()}>
        {network.user ? "Sign out" : "Sign in"}
      </button>
    </header>
  );
}

function App({ network, route }: ViewProps): VNode {
  if (network.state === "login") return <Login network={network} />;
  const { View } = pageOf(route.view);
  const isLive = network.state === "live";
  const failing = network.routers().flatMap(({ id, error }) => (error ? `${id} (${error})` : []));
  return (
    <>
      <Header network={network} route={route} />
      <main class={isLive ? "" : "stale"}>
        {network.state === "reconnecting" && (
          <p class="notice bad" role="alert">
            The router cannot be reached. Reconnecting…
          </p>
        )}
        {isLive && failing.length > 0 && <p class="notice warn">No current data from {failing.join(", ")}.</p>}
        <View key={route.connection} network={network} route={route} />
      </main>
      <footer>
        <a href="licenses.txt">Third-party licences</a>
      </footer>
    </>
  );
}

let frame = 0;
const network: Network = new Network(() => {
  cancelAnimationFrame(frame);
  frame = requestAnimationFrame(() =>
    render(<App network={network} route={currentRoute()} />, document.getElementById("app") as HTMLElement),
  );
});

function navigate(): void {
  const { view, router, address } = currentRoute();
  document.title = `${pageOf(view).tab} · Ringway`;
  scrollTo(0, 0);
  network.show({ links: pageOf(view).links, router, address });
}

addEventListener("hashchange", navigate);
navigate();
network.connect();
