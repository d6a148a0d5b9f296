// Drives the console against three routers in a line: A, which serves the page, then B and C.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { client, directory, freePort, openPage, produce, program, startRouter } from "./fixture.mjs";

const MARKUP = "<img src=x onerror=alert(1)><b>bold";
const [http, senders, consumers, routers, brokers, edges, onEdge] = [
  await freePort(),
  await freePort(),
  await freePort(),
  await freePort(),
  await freePort(),
  await freePort(),
  await freePort(),
];
const origin = `http://127.0.0.1:${http}`;

for (const user of ["operator", "guest"])
  execFileSync(program, ["passwd", "users", user], { cwd: directory, input: "sesame\n" });
const anything = { remoteHosts: "*", sources: "*", targets: "*", allowDynamicSource: true };
// The read-only group of docs/console.md.
const viewers = {
  users: "operator",
  remoteHosts: "*",
  sources: "$events.threshold",
  targetPattern: "$management, _topo/#/$management, _edge/#/$management",
  allowDynamicSource: true,
  allowManagementChanges: false,
};
const groups = { viewers, guests: { ...anything, users: "guest", targets: "public" }, $default: anything };

/** @returns {ReturnType<typeof startRouter>} */
function startHome() {
  return startRouter({ id: "A", saslUsersFile: "users" }, [
    ["listener", { port: http, http: true, authenticatePeer: true, saslMechanisms: "PLAIN" }],
    ["listener", { port: senders }],
    ["connector", { port: routers, role: "inter-router", cost: 7 }],
    ["address", { prefix: "local", alertCountUp: 1, alertCountDown: 0 }],
    ["policy", { enableVhostPolicy: true }],
    ["vhost", { hostname: "$default", allowUnknownUser: true, groups }],
  ]);
}

await startRouter({ id: "B" }, [
  ["listener", { port: routers, role: "inter-router" }],
  ["listener", { port: brokers, role: "route-container" }],
  ["listener", { port: edges, role: "edge" }],
]);
const home = await startHome();
const far = await startRouter({ id: "C" }, [
  ["listener", { port: consumers }],
  ["connector", { port: routers, role: "inter-router" }],
  ["address", { prefix: "orders", alertCountUp: 5 }],
]);
client(brokers, "store");
client(consumers, MARKUP).open_receiver(MARKUP);
produce(client(senders, "shop"), MARKUP, 50);
client(consumers, "sleeper").open_receiver({ source: "orders", autoaccept: false, credit_window: 0 }).add_credit(10);
produce(client(senders, "checkout"), "orders", 50);

const page = await openPage();
/** @type {string[]} */
const problems = [];
page.on("pageerror", (error) => problems.push(String(error.stack)));
page.on("request", (request) => request.url().startsWith(origin) || problems.push(request.url()));
page.on("console", (line) => line.text().includes("Content Security Policy") && problems.push(line.text()));

/** @type {(name: string) => import("playwright-core").Locator} */
const region = (name) => page.getByRole("region", { name });
/** @type {(name: string) => Promise<void>} */
const openTab = (name) => page.getByRole("navigation", { name: "Views" }).getByRole("link", { name }).click();

/** @type {(user: string, password: string) => Promise<void>} */
async function signIn(user, password) {
  await page.getByLabel("User").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Sign in" }).click();
}

/** @type {Record<string, () => Promise<void>>} Each scenario continues from the one before it. */
const scenarios = {
  async "a wrong password is refused"() {
    await page.goto(`${origin}/console`);
    await signIn("operator", "wrong");
    await page.getByText("Wrong user name or password").waitFor();
    assert.equal(await page.getByRole("table").count(), 0);
  },

  async "policy applies"() {
    await signIn("guest", "sesame");
    await page.getByText("may not use management").waitFor();
  },

  async "the topology appears with costs and rates"() {
    await signIn("operator", "sesame");
    for (const name of ["interior A", "interior B", "interior C", "broker store"])
      await page.getByLabel(name).waitFor();
    await region("Topology").getByText("cost 7").waitFor();
    await region("Topology")
      .getByText(/\d\/s →/)
      .nth(1)
      .waitFor();
  },

  async "two clicks lead from an alert to the stalled consumer"() {
    await openTab("Alerts 1");
    await region("Active alerts").getByRole("link", { name: "orders" }).click();
    await page.getByText("Consumer sleeper on router C has").waitFor();
    await region("Consumers")
      .getByRole("row", { name: /sleeper.*Stalled/ })
      .waitFor();
    await region("Senders")
      .getByRole("row", { name: /checkout/ })
      .waitFor();
  },

  async "a brief alert shows among the events"() {
    await openTab("Alerts");
    const brief = client(senders, "brief");
    brief.open_receiver("local");
    brief.open_sender("local").once("sendable", ({ sender }) => sender.send({ body: "one" }));
    for (const name of [/local.*Raised/, /local.*Cleared/, /orders.*Raised/]) {
      await region("Threshold events").getByRole("row", { name }).waitFor();
    }
  },

  async "markup shows as text"() {
    for (const tab of ["Connections", "Links", "Addresses"]) {
      await openTab(tab);
      await region(tab).getByRole("link", { name: MARKUP }).first().waitFor();
      assert.equal(await page.locator("main img, main b").count(), 0);
    }
    await page.getByRole("link", { name: MARKUP }).first().click();
    await page.getByRole("heading", { name: MARKUP }).waitFor();
  },

  async "addresses can be sorted and searched"() {
    await openTab("Addresses");
    const firstRow = region("Addresses").getByRole("row").nth(1);
    await firstRow.getByText(MARKUP).waitFor();
    await region("Addresses").getByRole("button", { name: "Depth" }).click();
    await firstRow.getByText("orders").waitFor();
    await page.getByRole("searchbox").fill("LOC");
    await firstRow.getByText("local").waitFor();
    assert.equal(await page.getByRole("row").count(), 2);
  },

  async "a killed router disappears"() {
    await openTab("Topology");
    await page.getByLabel("interior C").waitFor();
    far.kill("SIGKILL");
    await page.getByLabel("interior C").waitFor({ state: "detached" });
    await page.getByLabel("interior B").waitFor();
  },

  async "traffic to an edge and its consumer count once"() {
    await startRouter({ id: "E", mode: "edge" }, [
      ["listener", { port: onEdge }],
      ["connector", { port: edges, role: "edge" }],
    ]);
    client(onEdge, "reader").open_receiver("news");
    produce(client(senders, "writer"), "news", 200);
    await openTab("Links");
    await region("Links").getByRole("searchbox").fill("news");
    await page.getByRole("row", { name: /reader.*Flowing/ }).waitFor();
    await page.getByRole("row", { name: /writer.*Flowing/ }).waitFor();
    assert.equal(await page.getByRole("row", { name: /news/ }).count(), 2);
    await openTab("Topology");
    // From A to B, and from B to E. The range allows for a slow machine, but not for twice the rate.
    await region("Topology")
      .getByText(/\b([5-9]|[12]\d)\d\/s/)
      .nth(1)
      .waitFor();
  },

  async "the page reconnects"() {
    home.kill();
    await once(home, "exit");
    await page.getByText("Reconnecting").waitFor();
    await startHome();
    await page.getByText("Connected to A").waitFor();
    await page.getByLabel("interior B").waitFor();
  },
};

try {
  for (const [name, scenario] of Object.entries(scenarios)) {
    await scenario();
    assert.deepEqual(problems, []);
    console.log(`ok: ${name}`);
  }
} catch (error) {
  console.error(error, problems, await page.locator("body").innerText());
  process.exitCode = 1;
}
await page.context().browser()?.close();
process.exit();
