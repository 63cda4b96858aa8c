import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer as createSite } from "node:http";
import { connect, createServer } from "node:net";
import { ADMIN, ALICE, create, dialog, expect, follow, inspect, kubectl, machine, press, report, test } from "./ground";
import { serve } from "./server.js";

const PACKAGE = "ichor.v1alpha1";

async function listen(server) {
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  return server.address().port;
}

function account(name, role) {
  kubectl(`create serviceaccount ${name}`);
  kubectl(`create rolebinding ${name} --clusterrole=${role} --serviceaccount=ichor-system:${name}`);
  return kubectl(`create token ${name}`).trim();
}

test("a viewer can change nothing, and signs in again when the token has ended", async ({ page, request }) => {
  // The server must not use these credentials.
  const server = await serve(ADMIN, "--bearer-tokens");
  const token = account("viewer", "ichor-viewer");
  const call = (method, data, headers) => request.post(`${server.url}/${PACKAGE}.${method}`, { data, headers });
  expect((await call("ObjectService/ListObjects", {})).status()).toBe(401);
  expect((await call("ObjectService/ListObjects", {}, { authorization: "Bearer wrong" })).status()).toBe(401);
  const shutdown = { kind: "shutdown", cluster: "prod", confirmation: { answers: ["prod"] } };
  expect(await (await call("OperationService/CreateOperation", shutdown, { "x-forwarded-access-token": token })).json()).toMatchObject({
    code: "permission_denied",
  });

  await page.goto(`${server.url}/machines/prod-cp-1`);
  await expect(page.getByLabel("Token")).toBeVisible();
  await inspect(page, "sign-in");
  await page.getByLabel("Token").fill(`Bearer ${token} `);
  await press(page, "Sign in");
  await expect(page.getByRole("button", { name: "Reboot" })).toHaveAccessibleDescription(/You may not .* The role ichor-/);
  await press(page, "More");
  await expect(page.getByRole("menuitem", { disabled: true })).toHaveText(Array(4).fill(/You may not .* The role ichor-/));
  await page.keyboard.press("Escape");
  await expect(page.getByText("Ask an administrator for the role ichor-inspector")).toBeVisible();
  await page.getByRole("button", { name: "Reboot" }).hover();
  await expect(page.getByRole("tooltip")).toContainText("You may not create talosoperations");
  await follow(page, "Configuration");
  await expect(page.getByText("You may not read the configuration of machines")).toBeVisible();
  for (const [link, heading] of [
    ["Cluster", "Windows and policies"],
    ["Add machine", "Already configured"],
    ["Backups", "Backups"],
  ]) {
    await follow(page, link);
    await expect(page.getByRole("heading", { name: heading })).toBeVisible();
    for (const menu of await page.getByRole("button", { name: "More" }).all()) await menu.click();
    const enabled = ["button", "menuitem"].map((role) => page.getByRole("main").getByRole(role, { disabled: false }).allTextContents());
    expect((await Promise.all(enabled)).flat().filter((it) => !["More", "Copy", "Details"].includes(it))).toEqual([]);
    await page.keyboard.press("Escape");
  }
  await follow(page, "Patches");
  await expect(page.getByText("You may not read TalosConfigPatch objects")).toBeVisible();

  // For the API server, the token of a deleted account is like an expired one. The shortest life of a token is ten minutes.
  kubectl("delete serviceaccount viewer");
  await expect(page.getByRole("alert")).toContainText("may have expired", { timeout: 150_000 });
  await page.getByLabel("Token").fill(account("operator", "ichor-operator"));
  await press(page, "Sign in");
  await expect(page.getByText("No patches yet")).toBeVisible();
  await follow(page, "Cluster");
  await press(page, "Upgrade");
  // A server for other people does not dial the factory of this test, so the version is typed.
  await expect(dialog(page)).toContainText("Image Factory");
  await page.getByRole("textbox", { name: "Version" }).fill("v1.14.8");
  kubectl("delete serviceaccount operator");
  const another = account("another", "ichor-operator");
  await expect(async () => {
    // The page connects again whenever its tab is shown.
    await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
    await expect(page.getByLabel("Token")).toBeVisible({ timeout: 3000 });
  }).toPass();
  await page.getByLabel("Token").fill(another);
  await press(page, "Sign in");
  await expect(page.getByLabel("Version")).toHaveValue("v1.14.8");
  server.stop();
});

test("a namespace without a controller is not shown as working", async ({ page }) => {
  kubectl("create namespace unserved");
  const server = await serve(ADMIN, "--namespace=unserved");
  await page.goto(await server.link());
  await expect(page.getByText("Ichor's controller has not run in namespace unserved")).toBeVisible();
  await inspect(page, "no-controller");
  server.stop();
});

test("a link works once, and another site gets nothing", async ({ page, browser, request, local }) => {
  const link = await local.link();
  await page.goto(link);
  await expect(page.getByRole("heading", { name: "prod", exact: true })).toBeVisible();
  expect(page.url()).toBe(`${local.url}/`);
  const thief = await browser.newPage();
  await thief.goto(link);
  await expect(thief.getByRole("alert")).toContainText("already used");

  const site = createSite((_, response) => response.end("another site"));
  await thief.goto(`http://127.0.0.1:${await listen(site)}`);
  const [url, authorization] = [`${local.url}/${PACKAGE}.ObjectService/ListObjects`, `Bearer ${await local.token()}`];
  const read = ([url, authorization]) =>
    fetch(url, { method: "POST", body: "{}", headers: { authorization, "content-type": "application/json" } }).then(
      () => "read",
      () => "blocked",
    );
  expect(await thief.evaluate(read, [url, authorization])).toBe("blocked");
  await thief.close();
  site.close();
  for (const [headers, status] of [
    [{}, 200],
    [{ origin: "http://127.0.0.1:1" }, 403],
    [{ host: "rebound.example" }, 403],
    [{ authorization: "Bearer 0" }, 401],
  ]) {
    expect((await request.post(url, { data: {}, headers: { authorization, ...headers } })).status()).toBe(status);
  }
  expect((await request.get(local.url)).headers()["content-security-policy"]).not.toContain("unsafe");
});

test("the last state stays while the API server is away", async ({ page }, info) => {
  const text = readFileSync(ALICE, "utf8");
  const real = new URL(JSON.parse(text).clusters[0].cluster.server);
  const open = new Set();
  let isAway = false;
  const relay = createServer((socket) => {
    if (isAway) return socket.destroy();
    const upstream = connect(real.port, real.hostname);
    for (const it of [socket, upstream]) open.add(it.on("error", () => undefined));
    socket.pipe(upstream).pipe(socket);
  });
  writeFileSync(info.outputPath("kubeconfig"), text.replace(real.host, `127.0.0.1:${await listen(relay)}`));
  const server = await serve(info.outputPath("kubeconfig"));
  kubectl("annotate taloscluster prod ichor.maesh.dev/external-backup=true");
  await page.goto(await server.link());
  await expect(page.getByRole("link", { name: "prod-cp-1" })).toBeVisible();
  await expect(page.getByText("Nothing waits for you")).toBeVisible();
  kubectl("annotate taloscluster prod ichor.maesh.dev/external-backup-");
  isAway = true;
  for (const it of open) it.destroy();
  await expect(page.getByRole("status")).toContainText("This is the last known state. The Kubernetes API server does not respond");
  await expect(page.getByRole("link", { name: "prod-cp-1" })).toBeVisible();
  await inspect(page, "outage");
  isAway = false;
  await expect(page.getByRole("status")).toBeHidden();
  server.stop();
  await expect(page.getByRole("status")).toContainText("This is the last known state");
  relay.close();
});

test("curl and a gRPC client call the API, with the names and codes of record 0095", async ({ local }) => {
  const header = `Authorization: Bearer ${await local.token()}`;
  const run = (program, ...args) => JSON.parse(execFileSync(program, args, { encoding: "utf8" }));
  const url = (method) => `${local.url}/${PACKAGE}.${method}`;
  const curl = (method, data) => run("curl", "-s", "-H", header, "--json", JSON.stringify(data), url(method));
  for (const flags of [["--protocol=grpc", "--http2-prior-knowledge"], ["--protocol=grpcweb"]]) {
    const { objects } = run(
      "node_modules/.bin/buf",
      "curl",
      "--schema=api/proto",
      ...flags,
      "-H",
      header,
      url("ObjectService/ListObjects"),
    );
    expect(objects.clusters.map((it) => it.name)).toEqual(["prod"]);
  }
  const [one, other] = [await machine("cp-1"), await machine("worker-1")];
  const find = (name) => curl("ObjectService/GetObject", { object: { kind: "TalosMachine", name } });
  for (const name of [one.uuid, "prod-cp-1", one.address]) expect(find(name).name).toBe(one.uuid);
  expect(find("nobody").code).toBe("not_found");
  expect(find("a,b=c").code).toBe("invalid_argument");
  const twins = [1, 2].map((it) => `22222222-2222-4333-8444-55555555555${it}`);
  for (const name of twins) {
    create("TalosMachine", name, {
      spec: { approval: "Pending", identity: { uuid: name, serial: name, macs: [`02:00:00:00:01:0${name.at(-1)}`] } },
    });
    report(name, { nodeName: "twin" });
  }
  expect(find("twin")).toMatchObject({ code: "invalid_argument", message: expect.stringContaining(twins[1]) });
  kubectl(`delete talosmachine ${twins.join(" ")}`);

  const remove = (confirmation) => curl("OperationService/CreateOperation", { kind: "remove", machine: "prod-worker-1", confirmation });
  expect(remove().review.questions).toEqual(["Type prod-worker-1 to remove it"]);
  expect(remove({ digset: "misspelled", answers: [other.uuid] }).message).toContain("digset");
  expect(remove({}).code).toBe("invalid_argument");
  expect(remove({ digest: "another", answers: [other.uuid] }).code).toBe("aborted");
  expect(kubectl("get talosoperations -o name")).not.toContain("remove");
  const reboot = (confirmation) => curl("OperationService/CreateOperation", { kind: "reboot", machine: "prod-worker-1", confirmation });
  const confirmation = { digest: reboot().review.digest, answers: ["prod-worker-1"] };
  const { name } = reboot(confirmation);
  kubectl(`wait talosoperation/${name} --for=jsonpath={.status.phase}=Completed --timeout=90s`);
  expect(reboot(confirmation)).toEqual({ name });
  expect(kubectl("delete talosoperations --all -o name").trim()).toBe(`talosoperation.ichor.maesh.dev/${name}`);

  // A call without a digest has seen no finding, so it confirms none.
  const onWorker = { key: "kubernetes.io/hostname", operator: "In", values: ["prod-worker-1"] };
  const nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions: [onWorker] }] } };
  const volume = { capacity: { storage: "1Gi" }, accessModes: ["ReadWriteOnce"], local: { path: "/var/unseen" }, nodeAffinity };
  create("PersistentVolume", "unseen", { spec: { ...volume, claimRef: { namespace: "ichor-system", name: "unseen" } } }, "v1");
  kubectl("patch persistentvolume unseen --subresource=status --type=merge -p", { status: { phase: "Bound" } });
  const unseen = remove({ answers: ["prod-worker-1"] }).name;
  expect(kubectl(`get talosoperation ${unseen} -o jsonpath={.spec.confirmDataLoss}`)).toBe("");
  await expect.poll(() => kubectl(`get talosoperation ${unseen} -o jsonpath={.status}`)).toMatch(/ichor-system\/unseen/);
  expect(kubectl(`get talosoperation ${unseen} -o jsonpath={.status}`)).toContain("DataLossUnconfirmed");
  kubectl(`delete talosoperation ${unseen}`);
  kubectl("patch persistentvolume unseen --type=merge -p", { metadata: { finalizers: null } });
  kubectl("delete persistentvolume unseen");

  create("Secret", "hidden", { stringData: { patch: "machine: {sysctls: {a.b: hunter2}}" } }, "v1");
  create("TalosConfigPatch", "hidden", { spec: { clusterRef: { name: "prod" }, secretRef: { name: "hidden", key: "patch" } } });
  const save = (fields) =>
    curl("PatchService/SavePatch", { name: "plain", cluster: "prod", text: "\ufeffmachine:\r\n  sysctls: {c.d: e}\r\n", ...fields });
  expect(save().review).not.toHaveProperty("refusal");
  const login = save({ text: "machine: {env: {PASSWORD: hunter2}}" }).review;
  expect(login.yaml).toContain("secretRef");
  expect(JSON.stringify(login)).not.toContain("hunter2");
  expect(save({ role: "worker", machines: ["prod-cp-1"] }).message).toContain("another role");
  const { review } = curl("ObjectService/DeleteObject", { object: { kind: "TalosConfigPatch", name: "hidden" } });
  expect(review.diff).toContain("hidden");
  expect(JSON.stringify(review)).not.toContain("hunter2");
  kubectl("delete talosconfigpatch hidden");
  const bundle = Buffer.from(kubectl("get secret prod-bundle -o jsonpath={.data.bundle}"), "base64").toString();
  const answers = JSON.stringify([
    curl("ObjectService/ListObjects", {}),
    find(one.uuid),
    curl("ObjectService/GetObject", { object: { kind: "TalosCluster", name: "prod" } }),
  ]);
  for (const [, secret] of bundle.matchAll(/(?:key|secret|token): (\S{16,})/g)) expect(answers).not.toContain(secret);
});
