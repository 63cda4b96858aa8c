import { choose, create, dialog, expect, follow, inspect, kubectl, machine, press, report, section, test } from "./ground";

const operations = () => JSON.parse(kubectl("get talosoperations -o json")).items;

test("a failed upgrade is resumed behind a confirmation", async ({ alice: page }) => {
  await machine("worker-1", "fail-next-boot");
  await expect(section(page, "etcd")).toContainText("prod-cp-1Leader");
  await expect(page.getByText(/^Talos v1\.14\.\d+ fits this cluster/)).toBeVisible();
  await inspect(page, "cluster");
  await press(page, "Upgrade");
  await expect(page.getByLabel("Version")).toContainText("v1.15.0 (preview)");
  await page.getByLabel("Version").selectOption("v1.14.3");
  await inspect(page, "versions");
  await page.getByLabel("Version").selectOption("Type another one");
  await page.getByLabel("Version").fill("1.14");
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText("three numbers");
  await page.getByLabel("Version").fill("1.99.0");
  await expect(page.getByRole("alert")).toBeHidden();
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText(/^Version "v1.99.0": Ichor supports/);
  await page.getByLabel("Version").fill("1.14.3");
  await press(page, "Review");
  await expect(page.getByRole("table", { name: "Plan" }).getByRole("row")).toHaveText([
    /Machine/,
    /^prod-cp-1v.*v1.14.3Unchanged1$/,
    /^prod-worker-1.*2$/,
  ]);
  await page.getByText("Show YAML").last().click();
  await expect(dialog(page)).toContainText("kind: talosUpgrade");
  await inspect(page, "upgrade");
  expect(operations()).toEqual([]);
  await page.getByLabel("Type prod").fill("prod");
  await press(dialog(page), "Upgrade");

  await expect(page.getByRole("row", { name: "prod-cp-1" })).toContainText("Done");
  await expect(page.getByRole("button", { name: "Resume" })).toBeVisible();
  await inspect(page, "operation");
  await follow(page, "Cluster");
  await expect(page.getByRole("link", { name: "prod-cp-1 Done" })).toBeVisible();
  await inspect(page, "cluster-failed");
  await follow(page, "Open: Talos upgrade v1.14.3: failed");
  await press(page, "Resume");
  await expect(dialog(page)).toContainText("re-runs the step that failed");
  expect(operations()[0].metadata.annotations).not.toHaveProperty(["ichor.maesh.dev/retry"]);
  await press(page, "Run the step again");
  await expect(page.getByText("2 of 2", { exact: true })).toBeVisible();
  await expect(page.getByText("Completed").first()).toBeVisible();
  expect((await machine("worker-1")).version).toBe("v1.14.3");
  expect(operations()[0].metadata.annotations["ichor.maesh.dev/requested-by"]).toBe("alice");

  await follow(page, "Cluster");
  await expect(section(page, "History")).toContainText(/Talos upgrade v1\.14\.\S+ → v1\.14\.3By alice/);
  await expect(page.getByText(/^Talos v1.14.3 ·/)).toBeVisible();
  await choose(page, "Update spec");
  await press(dialog(page), "Save");
  await expect(dialog(page)).toBeHidden();
  expect(JSON.parse(kubectl("get taloscluster prod -o json")).spec.talosVersion).toBe("v1.14.3");
});

test("an extension is added and installed without a terminal", async ({ alice: page }) => {
  await choose(page, "Edit the extensions");
  await page.getByLabel("Search").fill("ISCSI");
  await expect(dialog(page).getByRole("checkbox")).toHaveCount(1);
  await page.getByLabel("iscsi-tools").check();
  await inspect(page, "extensions");
  await press(page, "Review");
  await expect(dialog(page).getByLabel("Differences")).toContainText("siderolabs/iscsi-tools");
  await press(dialog(page), "Save");
  await expect(section(page, "Extensions")).toContainText("iscsi-tools");
  await press(page, "Upgrade");
  await page.getByLabel("Version").selectOption("v1.14.3");
  await press(page, "Review");
  await expect(page.getByRole("row", { name: "prod-worker-1" })).toContainText("+ iscsi-tools");
  await inspect(page, "plan");
  await page.getByLabel("Type prod").fill("prod");
  await press(dialog(page), "Upgrade");
  await expect(page.getByText("2 of 2", { exact: true })).toBeVisible();
  await follow(page, "prod-worker-1");
  await expect(section(page, "Details")).toContainText("Extensionsiscsi-tools");
});

test("the overview leads to what runs now and tonight", async ({ alice: page }) => {
  const { imageFactory, talosVersion, kubernetesVersion } = JSON.parse(kubectl("get taloscluster prod -o json")).spec;
  const spec = { endpoint: "https://127.0.0.1:1", secretsBundleRef: { name: "none" }, kubernetesAccess: "bundle" };
  create("TalosCluster", "second", { spec: { ...spec, imageFactory, talosVersion, kubernetesVersion } });
  await follow(page.getByRole("navigation"), "prod");
  await press(page, "Edit the windows and policies");
  await press(page, "Add window");
  await page.getByLabel("Schedule (cron)").fill("at night");
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText("schedule");
  await page.getByLabel("Schedule (cron)").fill(`0 ${(new Date().getUTCHours() + 12) % 24} * * *`);
  await page.getByLabel("Time zone").fill("");
  await inspect(page, "policies");
  await press(page, "Review");
  await press(dialog(page), "Save");
  await expect(section(page, "Windows and policies")).toContainText("for 4h");
  create("TalosOperation", "tonight", {
    spec: { clusterRef: { name: "prod" }, kind: "reboot", rollingReboot: { target: { role: "worker" } } },
  });

  await follow(page, "Overview");
  await expect(page.getByRole("heading", { level: 2 })).toHaveText(["Waiting for you", "prod", "second"]);
  await inspect(page, "overview");
  await follow(page.getByRole("main"), /^prod$/);
  await expect(section(page, "Next")).toContainText(/Reboot.*, in 1[12] h/);
  await machine("worker-1", "hang-next-boot");
  await press(page, "Start now");
  await press(dialog(page), "Start now");
  await expect(page.getByRole("link", { name: "prod-worker-1 Rebooting" })).toBeVisible();
  await expect(page.getByText("In progress").first()).toBeVisible();
  await inspect(page, "cluster-running");
  await follow(page, "prod-worker-1 Rebooting");
  await expect(page.getByText("Rebooting. Live readings appear when the machine responds.")).toBeVisible();
  await follow(page, "Overview");
  await follow(section(page, "prod"), /^Reboot$/);
  await machine("worker-1", "finish-boot");
  await expect(page.getByText("1 of 1", { exact: true })).toBeVisible();
  kubectl("delete taloscluster second");
  kubectl("patch taloscluster prod --type=merge -p", { spec: { maintenanceWindows: null } });
});

test("a UPS that cannot be read is a task, and the page of its cluster names the cause", async ({ alice: page }) => {
  kubectl("patch taloscluster prod --type=merge -p", { spec: { powerCut: { ups: "rack@127.0.0.1:1", within: "3m" } } });
  await expect(section(page, "Waiting for you")).toContainText("would not notice a power cut");
  await page.reload();
  await expect(section(page, "UPS")).toContainText("UPS rack@127.0.0.1:1 cannot be read: its server does not respond");
  await inspect(page, "cluster-ups");
  kubectl("patch taloscluster prod --type=merge -p", { spec: { powerCut: null } });
  await expect(section(page, "UPS")).toHaveCount(0, { timeout: 30_000 });
});

test("a form gives the YAML of a cluster that Flux owns, and writes nothing", async ({ alice: page, local, request }) => {
  const stored = () => JSON.parse(kubectl("get taloscluster prod -o json")).spec;
  const before = stored();
  kubectl("label taloscluster prod kustomize.toolkit.fluxcd.io/name=apps");
  await press(page, "Edit the windows and policies");
  await page.getByLabel("Defragment etcd when").check();
  await press(page, "Review");
  await expect(dialog(page)).toContainText("Flux manages this object");
  await expect(dialog(page).getByLabel("Differences")).toHaveText("spec: defragmentPolicy: automatic");
  await expect(dialog(page).getByRole("button", { name: "Save" })).toBeHidden();
  await inspect(page, "flux");
  const save = async (data) => {
    const headers = { authorization: `Bearer ${await local.token()}` };
    const url = `${local.url}/ichor.v1alpha1.SettingsService/SaveCluster`;
    return (await request.post(url, { headers, data: { cluster: "prod", extensions: {}, confirmation: {}, ...data } })).json();
  };
  expect((await save({})).message).toContain("Commit its YAML");
  kubectl("label taloscluster prod kustomize.toolkit.fluxcd.io/name-");
  expect((await save({ base: "of another spec" })).code).toBe("aborted");
  expect(stored()).toEqual(before);
});

test("a finding is confirmed above the plan", async ({ alice: page }) => {
  const onWorker = { key: "kubernetes.io/hostname", operator: "In", values: ["prod-worker-1"] };
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions: [onWorker] }] } };
  const volume = { capacity: { storage: "1Gi" }, accessModes: ["ReadWriteOnce"], local: { path: "/var/data" }, nodeAffinity };
  create("PersistentVolume", "data", { spec: { ...volume, claimRef: { namespace: "ichor-system", name: "data" } } }, "v1");
  kubectl("patch persistentvolume data --subresource=status --type=merge -p", { status: { phase: "Bound" } });
  await follow(page, "prod-worker-1");
  await choose(page, "Reset");
  await press(page, "Review");
  await page.getByLabel("Type prod-worker-1").fill("prod-worker-1");
  await expect(dialog(page)).toContainText("ichor-system/data");
  const reset = dialog(page).getByRole("button", { name: "Reset", exact: true });
  await expect(reset).toBeDisabled();
  await page.getByLabel("Go on anyway").check();
  await expect(reset).toBeEnabled();
  await inspect(page, "finding");
  kubectl("patch persistentvolume data --type=merge -p", { metadata: { finalizers: null } });
  kubectl("delete persistentvolume data");
});

test("a reboot that has not begun names its machines before it is resumed", async ({ alice: page, local }) => {
  const spec = { clusterRef: { name: "prod" }, kind: "reboot", paused: true, node: { name: "prod-worker-1" } };
  create("TalosOperation", "later", { spec });
  await page.goto(`${local.url}/operations/later`);
  await press(page, "Resume");
  await expect(dialog(page)).toContainText("starts with prod-worker-1");
  kubectl("delete talosoperation later");
});

test("a reboot that is paused in its drain says that the Node stays cordoned", async ({ alice: page, local }) => {
  const securityContext = {
    allowPrivilegeEscalation: false,
    runAsNonRoot: true,
    capabilities: { drop: ["ALL"] },
    seccompProfile: { type: "RuntimeDefault" },
  };
  const pod = { nodeName: "prod-worker-1", containers: [{ name: "stuck", image: "stuck", securityContext }] };
  const owner = { apiVersion: "apps/v1", kind: "ReplicaSet", name: "stuck", uid: "1", controller: true };
  // The finalizer keeps the evicted Pod, and so the drain does not end.
  const metadata = { name: "stuck", finalizers: ["example.com/stuck"], ownerReferences: [owner] };
  create("Pod", "stuck", { metadata, spec: pod }, "v1");
  create("TalosOperation", "halted", { spec: { clusterRef: { name: "prod" }, kind: "reboot", node: { name: "prod-worker-1" } } });
  await page.goto(`${local.url}/operations/halted`);
  const row = page.getByRole("row", { name: "prod-worker-1" });
  await expect(row).toContainText("Draining");
  await expect.poll(() => kubectl("get node prod-worker-1 -o jsonpath={.spec.unschedulable}")).toBe("true");
  await press(page, "Pause");
  await expect(row).toContainText("Paused, cordonedIts Node stays cordoned");
  kubectl("patch pod stuck --type=merge -p", { metadata: { finalizers: null } });
  kubectl("delete pod stuck --force --ignore-not-found");
  kubectl("delete talosoperation halted");
  await expect.poll(() => kubectl("get node prod-worker-1 -o jsonpath={.spec.unschedulable}")).toBe("");
});

test("the resume of a reset says what it wipes", async ({ alice: page, local }) => {
  const node = { name: "prod-worker-1", confirm: "prod-worker-1" };
  create("TalosOperation", "forgotten", { spec: { clusterRef: { name: "prod" }, kind: "reset", paused: true, node } });
  await page.goto(`${local.url}/operations/forgotten`);
  await press(page, "Resume");
  await expect(dialog(page)).toContainText("Ichor will wipe machine prod-worker-1");
  kubectl("delete talosoperation forgotten");
});

test("a cluster is shut down by keyboard, and powered on", async ({ alice: page }) => {
  await follow(page, "Operations");
  await inspect(page, "operations");
  await follow(page, "Cluster");
  await page.getByRole("button", { name: "More" }).press("Enter");
  await inspect(page, "menu");
  await page.getByRole("menuitem", { name: "Shut down" }).press("Enter");
  await expect(dialog(page)).toContainText("Every machine is POWERED OFF");
  await expect(page.getByLabel("Type prod")).toBeFocused();
  await page.keyboard.type("prod\n");
  await expect(page.getByText("Shut down", { exact: true }).first()).toBeVisible();
  await expect(page.getByRole("row", { name: "prod-cp-1" })).toContainText("Stopped");
  for (const name of ["cp-1", "worker-1"]) await expect.poll(async () => (await machine(name)).on).toBe(false);
  await follow(page, "Cluster");
  await expect(page.getByRole("link", { name: "prod-cp-1 Powered off" })).toBeVisible();
  await follow(page, "Open: Shutdown");
  for (const name of ["cp-1", "worker-1"]) await machine(name, "power-on");
  await expect(page.getByText("Completed").first()).toBeVisible();
});

test("a failing backup waits for a person, and takes a snapshot on request", async ({ alice: page }) => {
  const stored = () => JSON.parse(kubectl("get talosetcdbackup nightly -o json")).spec;
  await press(section(page, "Waiting for you"), "Create backup");
  await page.getByLabel("Store the snapshots in").selectOption("claim");
  await page.getByLabel(/^PVC/).fill("typo");
  await page.getByLabel("Public key").fill("AGE-SECRET-KEY-1HUNTER2");
  await inspect(page, "new-backup");
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText("must be a public key");
  await expect(page.getByRole("alert")).not.toContainText("HUNTER2");
  await page.getByLabel("unencrypted").check();
  await page.getByLabel("Schedule").fill("0 0 29 2 *");
  await press(page, "Review");
  await expect(dialog(page).getByRole("group", { name: "YAML" })).toContainText("claimName: typo");
  await press(dialog(page), "Create");
  await expect(page.getByRole("heading", { name: "nightly" })).toBeVisible();
  await follow(page, "Cluster");
  await expect(section(page, "Next")).toContainText("Backup nightly");
  const task = page.getByRole("link", { name: "Open: Backup nightly: claim not mounted" });
  await expect(task).toBeVisible();
  await press(page, "Upgrade");
  await page.getByLabel("Version").selectOption("v1.14.3");
  await press(page, "Review");
  await expect(dialog(page)).toContainText("Correct, suspend or delete backup nightly");
  await press(page, "Close the dialog");
  await task.click();
  await expect(page.getByText("backups.claims")).toBeVisible();
  await choose(page, "Suspend backup", "More for nightly");
  await expect(dialog(page)).toContainText("Upgrades no longer wait for it");
  await press(dialog(page), "Suspend");
  await expect(section(page, "nightly")).toContainText(", suspended");
  await expect(dialog(page)).toHaveCount(0);
  const suspended = stored();
  await choose(page, "Edit backup", "More for nightly");
  await page.getByLabel(/^PVC/).fill("nfs");
  await press(page, "Review");
  await press(dialog(page), "Save");
  await expect(dialog(page)).toHaveCount(0);
  expect(stored()).toEqual({ ...suspended, suspend: true, destination: { volume: { claimName: "nfs" } } });
  await choose(page, "Resume backup", "More for nightly");
  await press(dialog(page), "Resume");
  await expect(section(page, "nightly")).toContainText(", next on");
  await press(page, "Back up now");
  await expect(page.getByText(/^nightly-.*snap\.zst$/).first()).toBeVisible();
  await expect(page.getByText("in the cluster that it protects")).toBeVisible();
  await expect(page.getByText("ichor backup verify --from FOLDER")).toBeVisible();
  await inspect(page, "backups");
  await choose(page, "Restore", "More for nightly");
  await expect(dialog(page).getByRole("group", { name: "Command" })).toContainText(/ichor backup restore --from .* --snapshot nightly-/);
  await press(page, "Close the dialog");
  await expect(dialog(page)).toHaveCount(0);
  await choose(page, "Delete backup", "More for nightly");
  await page.getByLabel("Type nightly").fill("nightly");
  await press(dialog(page), "Delete backup");
  await expect(page.getByText("No backups")).toBeVisible();
});

test("a patch shows its diff, and a stale form overwrites nothing", async ({ alice: page }) => {
  const text = (value) =>
    `machine:\n  sysctls:\n    vm.swappiness: "${value}"\n  registries:\n    config:\n      registry.example.com:\n        auth: {username: a, password: "\${PASSWORD}"}\n  env: {NEEDS_REBOOT: "1"}\n`;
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
  await expect(page.getByLabel("Differences")).not.toContainText("PASSWORD");
  await inspect(page, "diff");
  await page.getByLabel("Type tuning").fill("tuning");
  await save();
  await inspect(page, "patches");

  await follow(page, "tuning");
  await write(20);
  await follow(page, "Machines");
  await page.goBack();
  await page.reload();
  await shows(20);
  await expect(page.locator(".cm-lineNumbers .cm-gutterElement:visible")).toHaveText(["1", "2", "3", "4", "5", "6", "7", "8", "9"]);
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
  await press(page, "Close");
  await shows(30);
  expect(stored()).toContain('"40"');
  await choose(page, "Delete patch");
  await expect(page.getByLabel("Differences")).toContainText("vm.swappiness");
  await page.getByLabel("Type tuning").fill("tuning");
  await press(dialog(page), "Delete patch");
  await expect(page.getByText("No patches yet")).toBeVisible();
});

test("an access request is approved with its role", async ({ alice: page }) => {
  create("TalosAccessRequest", "debug", {
    spec: { clusterRef: { name: "prod" }, role: "os:reader", duration: "1h", reason: "a full disk", csr: process.env.CSR },
  });
  await follow(page, "for os:reader: pending");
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
  await follow(page, "Machines");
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

  await page.goto(`${local.url}/machines/prod-cp-1`);
  await expect(page.getByText("Conditions")).toBeVisible();
  await inspect(page, "node");
  await page.setViewportSize({ width: 360, height: 740 });
  for (const section of ["Machines", "Add machine", "Operations", "Patches", "Cluster"]) {
    await follow(page, section);
    expect(await page.evaluate(() => document.documentElement.scrollWidth), section).toBeLessThanOrEqual(360);
  }
});

// It is the last test: Ichor only watches this cluster, so the approved machine never joins it.
test("an orphan is reclaimed and approved again", async ({ alice: page }) => {
  const orphan = await machine("orphan-1");
  kubectl("patch taloscluster prod --type=merge -p", { spec: { discovery: { addresses: [orphan.address] } } });
  await follow(page, "Open: Orphans");
  await inspect(page, "add");
  await press(page, "Reclaim (reset and add)");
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
  await page.getByLabel("Host name").fill("Back_Again");
  await press(page, "Review");
  await expect(page.getByRole("alert")).toContainText('Hostname "Back_Again": must be');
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
  await follow(page, "Add machine");
  await expect(page.getByText("An orphan")).toBeHidden();
});
