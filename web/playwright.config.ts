import { defineConfig } from "@playwright/test";
import { chromiumPath } from "./e2e/server.js";

// The test `the_page_works_in_a_browser` starts the control plane and the machines, and then Playwright.
export default defineConfig({
  testDir: "e2e",
  workers: 1,
  timeout: 240_000,
  expect: { timeout: 90_000 },
  reporter: "list",
  use: {
    actionTimeout: 90_000,
    ignoreHTTPSErrors: true,
    reducedMotion: "reduce",
    viewport: { width: 1280, height: 860 },
    screenshot: "only-on-failure",
    // Without a graphics card, Chromium would emulate one.
    launchOptions: { executablePath: chromiumPath, args: ["--disable-gpu"] },
  },
});
