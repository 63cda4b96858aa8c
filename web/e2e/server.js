// Starts `ichor ui` for the tests and the benchmark.

import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import process from "node:process";
import { createInterface } from "node:readline";

export const chromiumPath = [process.env.CHROMIUM, ...process.env.PATH.split(":").map((it) => `${it}/chromium`)].find(
  (it) => it && existsSync(it),
);

export async function serve(kubeconfig, ...flags) {
  const child = spawn(process.env.ICHOR, ["ui", "--listen=127.0.0.1:0", `--kubeconfig=${kubeconfig}`, ...flags], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  process.on("exit", () => child.kill());
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const next = async () => {
    for (let line; !(line = await lines.next()).done;) {
      const url = line.value.match(/https?:\S+/);
      if (url) return url[0];
    }
    throw new Error("ichor ui has ended");
  };
  let unused = await next();
  const url = unused.replace(/\/#.*/, "");
  /** Returns a link that nobody has used. */
  const link = async () => {
    const found = unused ?? (await next());
    unused = undefined;
    return found;
  };
  const token = async () => {
    const body = JSON.stringify({ code: (await link()).split("=")[1] });
    const answer = await globalThis.fetch(`${url}/ichor.v1alpha1.SessionService/Login`, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body,
    });
    return (await answer.json()).token;
  };
  return { url, link, token, pid: child.pid, stop: () => child.kill() };
}
