// Saves a screenshot of every view, with 3 addresses and with 10,000. Usage: node test/screenshots.mjs DIRECTORY

import { setTimeout as sleep } from "node:timers/promises";
import { client, freePort, openPage, produce, run, startRouter } from "./fixture.mjs";

const output = process.argv[2] ?? "../target/screenshots";
const [http, toHub, toWest, uplinks] = [await freePort(), await freePort(), await freePort(), await freePort()];
const [east, west, shop, brokers] = [await freePort(), await freePort(), await freePort(), await freePort()];
const role = "inter-router";

await startRouter({ id: "west" }, [
  ["listener", { port: west }],
  ["listener", { port: toWest, role }],
  ["listener", { port: brokers, role: "route-container" }],
  ["address", { prefix: "orders", alertCountUp: 200, alertCountDown: 50 }],
]);
await startRouter({ id: "hub" }, [
  ["listener", { port: toHub, role }],
  ["connector", { port: toWest, role, cost: 2 }],
]);
await startRouter({ id: "east" }, [
  ["listener", { port: http, http: true }],
  ["listener", { port: east }],
  ["listener", { port: uplinks, role: "edge" }],
  ["connector", { port: toHub, role }],
  ["connector", { port: toWest, role, cost: 10 }],
]);
await startRouter({ id: "shop-1", mode: "edge" }, [
  ["listener", { port: shop }],
  ["connector", { port: uplinks, role: "edge" }],
]);
await startRouter({ id: "shop-2", mode: "edge" }, [["connector", { port: uplinks, role: "edge" }]]);

client(brokers, "archive").open_receiver("telemetry");
produce(client(shop, "sensors"), "telemetry", 600);
client(east, "storefront").open_receiver("prices");
produce(client(west, "pricing"), "prices", 120);
produce(client(east, "checkout"), "orders", 40);
const billing = client(west, "billing").open_receiver({ source: "orders", autoaccept: false, credit_window: 0 });
let isStalled = false;
billing.add_credit(240);
billing.on("message", ({ delivery }) => {
  if (isStalled) return;
  delivery.accept();
  billing.add_credit(1);
});

const page = await openPage();
page.on("pageerror", console.error);

/** @type {(suffix: string) => Promise<void>} */
async function capture(suffix) {
  for (const view of [
    "topology",
    "address?router=west&address=M0orders",
    "links",
    "addresses",
    "connections",
    "alerts",
  ]) {
    await page.goto(`http://127.0.0.1:${http}/console/#${view}`);
    await sleep(view === "topology" ? 20_000 : 1000);
    await page.screenshot({ path: `${output}/${view.split("?")[0]}-${suffix}.png` });
  }
}

await page.goto(`http://127.0.0.1:${http}/console/`);
await sleep(15_000);
isStalled = true;
await capture("3");
run(
  `load --quiet --bus 127.0.0.1:${east} --pairs 10 --links 1000 --addresses 10000 --rate 5000 --duration 300`,
).stderr.pipe(process.stderr);
await page.emulateMedia({ colorScheme: "dark" });
await page.goto(`http://127.0.0.1:${http}/console/#links`);
await page.getByRole("heading", { name: /Links 20,0/ }).waitFor();
await capture("10000");
await page.getByRole("button", { name: "Sign in" }).click();
await page.getByLabel("Password").waitFor();
await page.screenshot({ path: `${output}/login.png` });
await page.context().browser()?.close();
process.exit();
