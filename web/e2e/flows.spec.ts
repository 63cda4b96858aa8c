import { create, expect, follow, inspect, kubectl, machine, press, report, test } from "./ground";

const dialog = (page) => page.getByRole("dialog");
const operations = () => JSON.parse(kubectl("get talosoperations -o json")).items;

test("a failed upgrade is resumed behind a confirmation", async ({ alice: page }) => {
  await machine("worker-1", "fail-next-boot");
  await follow(page.getByRole("main"), /^prod$/);
  await expect(page.getByText("Secrets", { exact: true })).toBeVisible();
  await inspect(page, "cluster");
  await press(page, "Upgrade");
  await press(page, "List the releases that fit");
  await press(dialog(page), "v1.14.3");
  await expect(page.getByLabel("Version")).toHaveValue("v1.14.3");
  await page.getByLabel("Version").fill("1.14");
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText("three numbers");
  await page.getByLabel("Version").fill("1.99.0");
  await expect(page.getByRole("alert")).toBeHidden();
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText(/^Version "v1.99.0": Ichor supports/);
  await page.getByLabel("Version").fill("1.14.9");
  await press(page, "Review");
  await expect(page.getByLabel("Plan").getByRole("listitem")).toHaveText([/prod-cp-1/, /prod-worker-1: pulling the image/]);
  await page.getByText("Show YAML").last().click();
  await expect(dialog(page)).toContainText("kind: talosUpgrade");
  await inspect(page, "upgrade");
  expect(operations()).toEqual([]);
  await page.getByLabel("Type prod").fill("prod");
  await press(dialog(page), "Upgrade");

  await expect(page.getByRole("row", { name: "prod-cp-1" })).toContainText("Done");
  await expect(page.getByRole("button", { name: "Resume" })).toBeVisible();
  await inspect(page, "operation");
  await follow(page, "Overview");
  await inspect(page, "overview");
  await follow(page, "Talos upgrade v1.14.9 in prod: failed");
  await press(page, "Resume");
  await expect(dialog(page)).toContainText("re-runs the step that failed");
  expect(operations()[0].metadata.annotations).not.toHaveProperty(["ichor.maesh.dev/retry"]);
  await press(page, "Run the step again");
  await expect(page.getByText("2 of 2")).toBeVisible();
  await expect(page.getByText("Completed").first()).toBeVisible();
  expect((await machine("worker-1")).version).toBe("v1.14.9");
  expect(operations()[0].metadata.annotations["ichor.maesh.dev/requested-by"]).toBe("alice");

  await follow(page, "Operations");
  await press(page, "Update spec");
  await press(dialog(page), "Save");
  await expect(page.getByRole("button", { name: "Update spec" })).toBeHidden();
  expect(JSON.parse(kubectl("get taloscluster prod -o json")).spec.talosVersion).toBe("v1.14.9");
});

test("a reboot that has not begun names its machines before it is resumed", async ({ alice: page, local }) => {
  const spec = { clusterRef: { name: "prod" }, kind: "reboot", paused: true, node: { name: "prod-worker-1" } };
  create("TalosOperation", "later", { spec });
  await page.goto(`${local.url}/operations/later`);
  await press(page, "Resume");
  await expect(dialog(page)).toContainText("starts with prod-worker-1");
  kubectl("delete talosoperation later");
});

test("a cluster is shut down by keyboard, and powered on", async ({ alice: page }) => {
  await follow(page, "Operations");
  await inspect(page, "operations");
  await page.getByRole("button", { name: "Shut down" }).press("Enter");
  await expect(dialog(page)).toContainText("Every machine is POWERED OFF");
  await expect(page.getByLabel("Type prod")).toBeFocused();
  await page.keyboard.type("prod\n");
  await expect(page.getByText("Shut down", { exact: true }).first()).toBeVisible();
  await expect(page.getByRole("row", { name: "prod-cp-1" })).toContainText("Stopped");
  for (const name of ["cp-1", "worker-1"]) await expect.poll(async () => (await machine(name)).on).toBe(false);
  await follow(page, "Overview");
  await expect(page.getByText("Powered off by alice").first()).toBeVisible();
  await follow(page, "Shutdown in prod");
  for (const name of ["cp-1", "worker-1"]) await machine(name, "power-on");
  await expect(page.getByText("Completed").first()).toBeVisible();
});

test("a failing backup waits for a person, and takes a snapshot on request", async ({ alice: page }) => {
  await expect(page.getByRole("link", { name: "Cluster prod: no backup" })).toBeVisible();
  const destination = (claimName) => ({ destination: { volume: { claimName } } });
  create("TalosEtcdBackup", "nightly", { spec: { clusterRef: { name: "prod" }, schedule: "0 0 29 2 *", ...destination("typo") } });
  await follow(page, "Backup nightly in prod: claim not mounted");
  await expect(page.getByText("backups.claims")).toBeVisible();
  kubectl("patch talosetcdbackup nightly --type=merge -p", { spec: destination("nfs") });
  await press(page, "Back up now");
  await expect(page.getByText(/^nightly-.*snap\.zst$/)).toBeVisible();
  await expect(page.getByText("in the cluster that it protects")).toBeVisible();
  await expect(page.getByText("ichor backup verify --from FOLDER")).toBeVisible();
  await inspect(page, "backups");
  await press(page, "Restore");
  await expect(dialog(page).getByRole("group", { name: "Command" })).toContainText(/ichor backup restore --from .* --snapshot nightly-/);
  kubectl("delete talosetcdbackup nightly");
});

test("a patch shows its diff, and a stale form overwrites nothing", async ({ alice: page }) => {
  const text = (value) =>
    `machine:\n  sysctls:\n    vm.swappiness: "${value}"\n  registries:\n    config:\n      registry.example.com:\n        auth: {username: a, password: hunter2}\n`;
  const editor = page.getByRole("textbox", { name: "Patch", exact: true });
  const write = async (value) => {
    await editor.press("ControlOrMeta+a");
    await page.keyboard.insertText(text(value));
  };
  const shows = (value) => expect.poll(() => editor.locator(".cm-line").allTextContents()).toEqual(text(value).split("\n"));
  const stored = () => kubectl("get talosconfigpatch tuning -o jsonpath={.spec.patch}");
  const save = async () => {
    await press(page, "Save");
    await expect(page.getByRole("heading", { name: "Patches" })).toBeVisible();
  };
  await follow(page, "Patches");
  await press(page, "New patch");
  await page.getByLabel("Name").fill("tuning");
  await write(10);
  await press(page, "Review and save");
  await expect(page.getByLabel("Differences")).toContainText("vm.swappiness");
  await expect(page.getByLabel("Differences")).not.toContainText("hunter2");
  await inspect(page, "diff");
  await page.getByLabel("Type tuning").fill("tuning");
  await save();
  await inspect(page, "patches");

  await follow(page, "tuning");
  await write(20);
  await follow(page, "Nodes");
  await page.goBack();
  await page.reload();
  await shows(20);
  await expect(page.locator(".cm-lineNumbers .cm-gutterElement:visible")).toHaveText(["1", "2", "3", "4", "5", "6", "7", "8"]);
  // Without the editor's styles, the numbers would stand above the text.
  const top = async (it) => (await it.boundingBox()).y;
  const third = page.locator(".cm-lineNumbers").getByText("3");
  await expect.poll(async () => Math.abs((await top(third)) - (await top(editor.locator(".cm-line").nth(2))))).toBeLessThan(2);
  await editor.press("Tab");
  await expect(page.getByRole("button", { name: "Review and save" })).toBeFocused();
  await inspect(page, "patch");
  kubectl("label talosconfigpatch tuning kustomize.toolkit.fluxcd.io/name=apps");
  await press(page, "Review and save");
  await expect(dialog(page)).toContainText("Flux manages this TalosConfigPatch");
  // This change needs no reboot, so no name is typed.
  await save();
  expect(stored()).toBe(text(20));

  await follow(page, "tuning");
  await write(30);
  kubectl("patch talosconfigpatch tuning --type=merge -p", { spec: { patch: text(40) } });
  await press(page, "Review and save");
  await expect(page.getByRole("alert")).toContainText("Somebody changed or deleted tuning");
  await press(page, "Cancel");
  await shows(30);
  expect(stored()).toContain('"40"');
  await press(page, "Delete");
  await expect(page.getByLabel("Differences")).toContainText("vm.swappiness");
  await page.getByLabel("Type tuning").fill("tuning");
  await press(dialog(page), "Delete");
  await expect(page.getByText("No patches yet")).toBeVisible();
});

test("an access request is approved with its role", async ({ alice: page }) => {
  create("TalosAccessRequest", "debug", {
    spec: { clusterRef: { name: "prod" }, role: "os:reader", duration: "1h", reason: "a full disk", csr: process.env.CSR },
  });
  await follow(page, "for os:reader in prod: pending");
  await inspect(page, "access");
  await press(page, "Approve");
  await page.getByLabel("Type os:reader").fill("os:reader");
  await press(dialog(page), "Approve");
  await expect(page.getByText("Issued")).toBeVisible();
});

test("HTML from a machine or an Event stays text, also on a phone", async ({ alice: page, local }) => {
  const html = (place) => `<img src=x onerror=alert(1)>${place}`;
  const name = "11111111-2222-4333-8444-555555555555";
  create("TalosMachine", name, { spec: { approval: "Pending", identity: { uuid: name, serial: "1", macs: ["02:00:00:00:00:01"] } } });
  const status = {
    nodeName: html("host"),
    hardware: { product: html("product"), links: [{ name: html("label"), mac: "02:00:00:00:00:01" }] },
  };
  report(name, status);
  const uid = kubectl(`get talosmachine ${name} -o jsonpath={.metadata.uid}`);
  create(
    "Event",
    "hostile",
    { involvedObject: { kind: "TalosMachine", namespace: "ichor-system", name, uid }, reason: "Seen", message: html("event\u202e") },
    "v1",
  );
  await follow(page, "Nodes");
  await inspect(page, "nodes");
  await page.getByLabel("Search").fill("onerror");
  await expect(page.getByRole("row")).toHaveCount(2);
  await page.reload();
  await expect(page.getByLabel("Search")).toHaveValue("onerror");
  await follow(page, html("host"));
  for (const place of ["product", "label"]) await expect(page.getByRole("main")).toContainText(html(place));
  await expect(page.getByRole("main").locator("img")).toHaveCount(0);
  await follow(page, "History");
  await expect(page.getByRole("main")).toContainText(html("event\\u{202e}"));
  await expect(page.getByRole("main").locator("img")).toHaveCount(0);
  kubectl(`delete talosmachine ${name}`);

  await page.goto(`${local.url}/nodes/prod-cp-1`);
  await expect(page.getByText("Conditions")).toBeVisible();
  await inspect(page, "node");
  await page.setViewportSize({ width: 360, height: 740 });
  for (const section of ["Nodes", "Add node", "Operations", "Patches", "Access requests", "Overview"]) {
    await follow(page, section);
    expect(await page.evaluate(() => document.documentElement.scrollWidth), section).toBeLessThanOrEqual(360);
  }
  await inspect(page, "phone");
});

// It is the last test: Ichor only watches this cluster, so the approved machine never joins it.
test("an orphan is reclaimed and approved again", async ({ alice: page }) => {
  const orphan = await machine("orphan-1");
  kubectl("patch taloscluster prod --type=merge -p", { spec: { discovery: { addresses: [orphan.address] } } });
  await follow(page, "Cluster prod: orphans");
  await inspect(page, "add");
  await press(page, "Reset and add");
  await expect(page.getByLabel("Talosconfig")).toBeHidden();
  await page.getByLabel("It was removed from this cluster").uncheck();
  await page.getByLabel("Talosconfig", { exact: true }).fill("context: none");
  await press(page, "Inspect");
  await expect(page.getByRole("alert")).toContainText("talosconfig:");
  await page.getByLabel("It was removed from this cluster").check();
  await press(page, "Inspect");
  await expect(page.getByText("--add-machine").first()).toBeVisible();
  expect(JSON.parse(kubectl("get machinereclaims -o json")).items[0].spec).toEqual({
    address: orphan.address,
    clusterCredentials: true,
    clusterRef: { name: "prod" },
  });
  expect(kubectl("get secrets -o name")).not.toContain("talosconfig");
  await inspect(page, "reclaim");

  await press(page, "Wipe");
  await expect(dialog(page)).toContainText("will be lost");
  await page.getByLabel("Type the machine's UUID").fill((await machine("worker-1")).uuid);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toContainText("That is not the machine's UUID");
  await inspect(page, "wipe");
  expect((await machine("orphan-1")).resets).toBe(0);
  await page.getByLabel("Type the machine's UUID").fill(orphan.uuid);
  await page.keyboard.press("Enter");

  await press(page, "Approve");
  const { fingerprint, disk, resets } = await machine("orphan-1");
  expect(resets).toBe(1);
  await page.getByLabel("Host name").fill("back-again");
  await inspect(page, "approve");
  await press(page, "Review");
  await page.getByLabel("Type the serial number").fill(disk);
  await page.getByLabel("Type the fingerprint").fill(fingerprint.slice(0, 15));
  await press(dialog(page), "Approve");
  await expect(page.getByRole("alert")).toContainText("not the first 16 characters");
  expect(await page.content()).not.toContain(fingerprint.slice(0, 16));
  await page.getByLabel("Type the fingerprint").fill(fingerprint.slice(0, 16));
  await press(dialog(page), "Approve");
  await expect(page.getByRole("heading", { name: "back-again" })).toBeVisible();
  expect(kubectl(`get talosmachine ${orphan.uuid} -o jsonpath={.spec.maintenanceFingerprint}`)).toBe(fingerprint);
  await follow(page, "Add node");
  await expect(page.getByText("An orphan")).toBeHidden();
});
