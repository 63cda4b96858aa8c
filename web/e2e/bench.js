// Prints one row of the table of `ichor-bench page`.

import { chromium } from "@playwright/test";
import { Buffer } from "node:buffer";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { request } from "node:http";
import process from "node:process";
import { chromiumPath, serve } from "./server.js";

const [count, kubeconfig] = process.argv.slice(2);
const since = (start) => `${((Date.now() - start) / 1000).toFixed(1)} s`;
const all = `${Number(count).toLocaleString("en")} machines`;

const began = Date.now();
execFileSync(process.env.KUBECTL, [`--kubeconfig=${kubeconfig}`, "get", "talosmachines", "-A"], { stdio: "ignore" });
const peer = since(began);

const server = await serve(kubeconfig);
const browser = await chromium.launch({ executablePath: chromiumPath });

/** Opens the list with an empty cache. */
async function open() {
  const page = await browser.newPage();
  const [link, start] = [(await server.link()).replace("/#", "/machines#"), Date.now()];
  const shows = (text) =>
    page.waitForFunction((it) => new RegExp(it).test(globalThis.document.body.textContent), text, { timeout: 120_000 });
  await page.goto(link, { waitUntil: "commit" });
  await shows("node-\\d");
  const usable = since(start);
  await shows(`${all}(?! so far)`);
  const complete = since(start);
  const files = await page.evaluate(() =>
    globalThis.performance
      .getEntries()
      .filter((it) => it.initiatorType !== "fetch")
      .map((it) => it.transferSize ?? 0),
  );
  await page.close();
  return { usable, complete, bytes: files.reduce((a, b) => a + b) };
}

/** Opens the stream of a tab, and waits until it has all objects. A browser would keep only six such connections. */
function tab(token) {
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/connect+json" };
  return new Promise((resolve) => {
    let last = "";
    const read = (chunk) => (last = last.slice(-20) + chunk).includes('"synced":true') && resolve();
    const call = request(`${server.url}/ichor.v1alpha1.ObjectService/WatchObjects`, { method: "POST", headers }, (it) =>
      it.on("data", read),
    );
    call.end(Buffer.from("\0\0\0\0\x02{}"));
  });
}

const [first, later, token] = [await open(), await open(), await server.token()];
await Promise.all(Array.from({ length: 50 }, () => tab(token)));
const peak = readFileSync(`/proc/${server.pid}/status`, "utf8").match(/VmHWM:\s*(\d+)/)[1] / 1024;
const cells = [
  count,
  first.usable,
  first.complete,
  peer,
  later.usable,
  later.complete,
  `${Math.round(first.bytes / 1000)} kB`,
  `${Math.round(peak)} MiB`,
];
process.stdout.write(`| ${cells.join(" | ")} |\n`);
await browser.close();
process.exit();
