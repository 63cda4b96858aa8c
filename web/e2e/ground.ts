import AxeBuilder from "@axe-core/playwright";
import { test as base, expect } from "@playwright/test";
import { execFileSync } from "node:child_process";
import { serve } from "./server.js";

export { expect };
export const { ADMIN, ALICE, CONSOLES } = process.env;

/** Runs kubectl as the administrator of the control plane. */
export function kubectl(line, ...more) {
  const args = [`--kubeconfig=${ADMIN}`, "-n", "ichor-system", ...line.split(" "), ...more.map((it) => JSON.stringify(it))];
  return execFileSync(process.env.KUBECTL, args, { encoding: "utf8" });
}

export function create(kind, name, fields, apiVersion = "ichor.maesh.dev/v1alpha1") {
  const input = JSON.stringify({ apiVersion, kind, metadata: { name }, ...fields });
  execFileSync(process.env.KUBECTL, [`--kubeconfig=${ADMIN}`, "-n", "ichor-system", "create", "-f", "-"], { input });
}

/** Writes the status of a machine that does not exist, in place of the controller. */
export function report(name, status) {
  kubectl(
    `patch talosmachine ${name} --as=system:serviceaccount:ichor-system:ichor-controller --as-group=system:masters --subresource=status --type=merge -p`,
    {
      status,
    },
  );
}

/** Does something at a simulated machine, and returns what a person would see there. */
export async function machine(name, action = "look") {
  return (await fetch(`${CONSOLES}/${name}/${action}`)).json();
}

/** Returns the texts that reach beyond the screen or their box, and the boxes that scroll sideways. */
function findCut() {
  const isCut = (it) => {
    const box = it.parentElement.closest("section, .mantine-Card-root, .tile, body").getBoundingClientRect();
    const hides = getComputedStyle(it).overflowX !== "visible" && it.scrollWidth > it.clientWidth + 1;
    return hides || it.getBoundingClientRect().right > Math.min(box.right, document.documentElement.clientWidth) + 1;
  };
  const shown = [...document.querySelectorAll("body *")].filter((it) => it.checkVisibility() && it.textContent.trim());
  return shown.filter((it) => !it.matches("select, select *") && isCut(it)).map((it) => it.outerHTML.slice(0, 200));
}

/** Checks the page with axe in both themes, and that a phone cuts nothing. With SCREENSHOTS, it saves pictures in that folder. */
export async function inspect(page, name) {
  const save = (variant) =>
    process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${variant}.png`, fullPage: true });
  for (const colorScheme of ["dark", "light"]) {
    await page.emulateMedia({ colorScheme });
    await expect(page.locator("html")).toHaveAttribute("data-mantine-color-scheme", colorScheme);
    await page.waitForFunction(() => document.getAnimations().every((it) => it.playState !== "running"));
    await save(colorScheme);
    const { violations } = await new AxeBuilder({ page }).setLegacyMode().analyze();
    expect
      .soft(violations.flatMap(({ id, nodes }) => nodes.map((it) => `${name} ${colorScheme} ${id}: ${it.html} ${it.failureSummary}`)))
      .toEqual([]);
  }
  const size = page.viewportSize();
  await page.setViewportSize({ width: 390, height: 844 });
  await expect
    .configure({ soft: true })
    .poll(() => page.evaluate(findCut), { message: `${name} on a phone` })
    .toEqual([]);
  await save("phone");
  await page.setViewportSize(size);
}

export const test = base.extend({
  local: [
    // eslint-disable-next-line no-empty-pattern -- Playwright reads the fixtures from this pattern.
    async ({}, use) => {
      const server = await serve(ALICE);
      await use(server);
      server.stop();
    },
    { scope: "worker" },
  ],
  // Every test fails on an error of a script, a violation of the content security policy, and a request to another host.
  page: async ({ page }, use) => {
    const faults = [];
    page.on("pageerror", (error) => faults.push(error.message));
    page.on("console", (message) => /Content Security Policy|Trusted/i.test(message.text()) && faults.push(message.text()));
    page.on("request", (request) => new URL(request.url()).hostname !== "127.0.0.1" && faults.push(request.url()));
    await use(page);
    expect(faults).toEqual([]);
  },
  /** The page of alice, who has the role ichor-admin. */
  alice: async ({ page, local }, use) => {
    await page.goto(await local.link());
    await expect(page.getByRole("heading", { name: "prod", exact: true })).toBeVisible();
    await use(page);
  },
});

export function press(within, name) {
  return within.getByRole("button", { name, exact: true }).click();
}

export function follow(within, name) {
  return within.getByRole("link", { name }).first().click();
}

/** Chooses an entry of the menu More. */
export async function choose(page, name, menu = "More") {
  await press(page, menu);
  await page.getByRole("menuitem", { name, exact: true }).click();
}

export function dialog(page) {
  return page.getByRole("dialog");
}

/** Returns the part of the page with this heading. */
export function section(page, name) {
  return page.locator("section").filter({ has: page.getByRole("heading", { name, exact: true }) });
}
