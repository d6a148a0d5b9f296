// Routers, clients and a headless Chromium on loopback.
//
// RINGWAY names the program, CHROMIUM the browser, and PORTS the ports to use, separated by commas.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { chromium } from "playwright-core";
import rhea from "rhea";

/** @typedef {import("node:child_process").ChildProcessWithoutNullStreams} Process */
/** @typedef {import("playwright-core").Page} Page */

export const program = resolve(process.env.RINGWAY ?? "../target/release/ringway");
export const directory = mkdtempSync(join(tmpdir(), "ringway-console-"));
const reservedPorts = process.env.PORTS?.split(",").map(Number) ?? [];
/** @type {Process[]} */
const children = [];

process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(directory, { recursive: true });
});

/** @returns {Promise<number>} */
export async function freePort() {
  const server = createServer().listen(reservedPorts.pop() ?? 0, "127.0.0.1");
  await once(server, "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  await once(server.close(), "close");
  return port;
}

/**
 * Runs the program until this script ends.
 * @param {string} commandLine
 * @returns {Process}
 */
export function run(commandLine) {
  const child = spawn(program, commandLine.split(" "), { cwd: directory });
  children.push(child);
  return child;
}

/**
 * Starts a router, an interior one unless `router` says otherwise.
 * @param {{id: string} & Record<string, unknown>} router
 * @param {[string, object][]} sections
 * @returns {Promise<Process>}
 */
export function startRouter(router, sections) {
  const all = [
    ["router", { mode: "interior", workerThreads: 1, helloMaxAgeSeconds: 30, ...router }],
    ["log", { module: "DEFAULT", enable: "notice+" }],
    ...sections.map(([name, values]) => [name, "port" in values ? { host: "127.0.0.1", ...values } : values]),
  ];
  writeFileSync(join(directory, `${router.id}.json`), JSON.stringify(all, null, 1));
  const child = run(`-c ${router.id}.json --pin off`);
  return new Promise((started, failed) => {
    let log = "";
    child.on("close", () => failed(new Error(log)));
    child.stderr.on("data", (text) => {
      log += text;
      if (log.includes("Operational")) started(child);
    });
  });
}

/**
 * @param {number} port
 * @param {string} id
 * @returns {import("rhea").Connection}
 */
export function client(port, id) {
  const container = rhea
    .create_container({ id })
    .on("disconnected", () => {})
    .on("error", () => {});
  return container.connect({ host: "127.0.0.1", port, reconnect: false });
}

/**
 * Sends about `rate` messages per second, as far as credit allows.
 * @param {import("rhea").Connection} connection
 * @param {string} address
 * @param {number} rate
 * @returns {void}
 */
export function produce(connection, address, rate) {
  const sender = connection.open_sender(address);
  setInterval(() => {
    for (let sent = 0; sent < Math.min(rate / 10, Reflect.get(sender, "credit")) && sender.sendable(); sent++)
      sender.send({ body: "example" });
  }, 100);
}

/** @returns {Promise<Page>} a page of a laptop's size */
export async function openPage() {
  const browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"]).toString().trim(),
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--no-first-run",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
    ],
  });
  const page = await browser.newPage({ viewport: { width: 1366, height: 768 } });
  page.setDefaultTimeout(90_000);
  return page;
}
