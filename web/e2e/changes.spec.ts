import { create, dialog, expect, follow, inspect, kubectl, press, section, test } from "./ground";

test("after a failed change, the first button of each page leads to the revert", async ({ alice: page, local }) => {
  create("TalosConfigPatch", "typo", { spec: { clusterRef: { name: "prod" }, patch: "machine: {kubelet: {extraConfig: {maxPod: 200}}}" } });
  const note = page.getByRole("region", { name: "Failed change in prod" });
  const first = page.locator("main .mantine-Button-root").first();
  await expect(note).toContainText(/These machines wait: cp-1, worker-\d/);
  const [, worker] = (await note.textContent()).match(/Patch typo has failed on (worker-\d)/);
  const causes = async (within) => (await within.innerText()).split("KubeletSpecController").length - 1;

  const pages = {
    cluster: "/",
    machines: "/machines",
    patches: "/patches",
    patch: "/patches/typo",
    waiting: "/machines/cp-1",
    machine: `/machines/${worker}`,
  };
  for (const [name, path] of Object.entries(pages)) {
    await page.goto(local.url + path);
    await expect(first).toHaveText("Revert patch typo");
    await expect(page.getByRole("button", { name: /^Review( the change)?$/ })).toHaveCount(0);
    if (process.env.SCREENSHOTS || name === "cluster") await inspect(page, `failed-${name}`);
  }
  const conditions = section(page, "Conditions");
  await expect(conditions).toContainText("Change failed");
  await expect(conditions).not.toContainText(/Failed (checks|patches)/);
  expect(await causes(note)).toBe(1);
  expect(await causes(page.locator("main"))).toBe(1);

  const size = page.viewportSize();
  await page.setViewportSize({ width: 390, height: 844 });
  await expect(first).toBeVisible();
  await expect(note.getByText("These machines wait")).toBeHidden();
  await press(note, "Expand");
  await expect(note.getByText("These machines wait")).toBeVisible();
  await page.setViewportSize(size);

  await press(page, "Reboot");
  await press(dialog(page), "Review");
  await expect(dialog(page)).toContainText("may not come back");
  expect(await causes(dialog(page))).toBe(1);
  await press(page, "Close the dialog");
  await follow(note, "Show the error");
  const lastError = section(page, "Last error of k8s.KubeletSpecController");
  await expect(lastError).toContainText('"maxPod"');
  await expect(lastError).not.toContainText("controller failed");
  await expect(page.getByRole("group", { name: "Lines" })).toContainText("maxPod");
  await expect(page.getByLabel("Search")).toHaveValue("k8s.KubeletSpecController");
  await expect(page.getByText(/\d of \d+ lines/)).toBeVisible();
  if (process.env.SCREENSHOTS) await inspect(page, "failed-log");
  await page.getByLabel("Search").fill("");
  await expect(page.getByText(/^\d+ lines$/)).toBeVisible();

  await press(note, "Send the failed change again");
  await expect(dialog(page)).toContainText("this breaks more machines");
  await press(page, "Close the dialog");

  kubectl("label talosconfigpatch typo kustomize.toolkit.fluxcd.io/name=apps");
  await expect(first).toHaveText("How to revert");
  // The previous dialog may still be fading out.
  await expect(dialog(page)).toHaveCount(0);
  await first.click();
  await expect(dialog(page)).toContainText("Revert or correct patch typo in Git");
  await press(page, "Close the dialog");
  kubectl("label talosconfigpatch typo kustomize.toolkit.fluxcd.io/name-");

  await press(note, "Revert patch typo");
  await expect(page.getByLabel("Differences")).toContainText("maxPod");
  await expect(page.getByLabel("Differences").locator(".tone.good")).toHaveText("(none)");
  const differences = await page.getByLabel("Differences").innerText();
  expect(differences.match(/^\S[^:]*/gm)).toEqual([worker]);
  await page.getByLabel("Type typo").fill("typo");
  await press(dialog(page), "Delete patch");
  await expect(note).toHaveCount(0);
  expect(kubectl("get taloscluster prod -o jsonpath={.spec.accept}")).toBe("");

  // Deleting a patch that was edited would also remove the settings that have worked.
  const working = "machine: {kubelet: {extraConfig: {maxPods: 201}}}";
  const edited = () => JSON.parse(kubectl("get talosconfigpatch edited -o json"));
  create("TalosConfigPatch", "edited", { spec: { clusterRef: { name: "prod" }, priority: 7, patch: working } });
  await expect.poll(() => edited().status?.lastWorkingPatch).toBe(working);
  kubectl("patch talosconfigpatch edited --type=merge -p", { spec: { patch: "machine: {kubelet: {extraArgs: {no-such-flag: a}}}" } });
  await expect(note.getByRole("link", { name: "Show the error" })).toHaveAttribute("href", /log=kubelet/);
  await follow(page.getByRole("navigation"), "Machines");
  await page.getByLabel("Search").fill("healthy held");
  await expect(page.getByRole("row")).toHaveText([/Name/, /Healthy, held/, /Healthy, held/]);
  await follow(note, "Edit patch edited");
  await expect(page).toHaveURL(`${local.url}/patches/edited`);

  const restore = page.getByRole("button", { name: "Restore the last working text" });
  await expect(restore).toBeVisible();
  await inspect(page, "failed-edit");
  kubectl("label talosconfigpatch edited kustomize.toolkit.fluxcd.io/name=apps");
  await page.reload();
  await expect(page.getByText("Flux manages this patch. To undo its last edit, revert the commit.")).toBeVisible();
  await expect(restore).toHaveCount(0);
  kubectl("label talosconfigpatch edited kustomize.toolkit.fluxcd.io/name-");
  await page.reload();
  await restore.click();
  await expect(page.getByLabel("Differences")).toContainText("no-such-flag");
  for (const question of await page.getByLabel("Type edited").all()) await question.fill("edited");
  await press(dialog(page), "Restore");
  await expect(note).toHaveCount(0);
  expect(edited().spec).toMatchObject({ priority: 7, patch: working });

  await page.goto(`${local.url}/clusters/prod/history`);
  const entries = section(page, "Newest first").locator(".rows > div");
  await expect(entries.nth(0)).toContainText("Patch edited editedBy alice");
  await expect(entries.nth(1)).toContainText(/maxPods removed, and 1 more setting.*Failed/s);
  await press(entries.nth(1), "Details");
  await expect(entries.nth(1)).toContainText("machine.kubelet.extraArgs.no-such-flag");
  const machineRows = page.getByRole("table", { name: "Machines of the entry" }).getByRole("row");
  await expect(machineRows).toHaveText([/^worker-\d.*\d:\d\d.*failed$/]);
  await inspect(page, "history");
  await page.goto(`${local.url}/machines/${worker}/history`);
  await expect(section(page, "History")).toContainText(/Patch typo added.*On this machine: failed, \d/s);
});
