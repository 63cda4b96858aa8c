import { create, dialog, expect, follow, inspect, kubectl, press, test } from "./ground";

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
  expect(await causes(note)).toBe(1);
  await press(page, "Reboot");
  await press(dialog(page), "Review");
  await expect(dialog(page)).toContainText("may not come back");
  expect(await causes(dialog(page))).toBe(1);
  await press(page, "Close the dialog");
  await follow(note, "Show the error");
  await expect(page.getByRole("group", { name: "Lines" })).toContainText("maxPod");

  await press(note, "Send the failed change again");
  await expect(dialog(page)).toContainText("this breaks more machines");
  await press(page, "Close the dialog");

  kubectl("label talosconfigpatch typo kustomize.toolkit.fluxcd.io/name=apps");
  await expect(first).toHaveText("How to revert");
  await first.click();
  await expect(dialog(page)).toContainText("Revert or correct patch typo in Git");
  await press(page, "Close the dialog");
  kubectl("label talosconfigpatch typo kustomize.toolkit.fluxcd.io/name-");

  await press(note, "Revert patch typo");
  await expect(page.getByLabel("Differences")).toContainText("maxPod");
  await page.getByLabel("Type typo").fill("typo");
  await press(dialog(page), "Delete patch");
  await expect(note).toHaveCount(0);
  expect(kubectl("get taloscluster prod -o jsonpath={.spec.accept}")).toBe("");
});
