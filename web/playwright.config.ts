import { defineConfig } from "@playwright/test";
import { chromiumPath } from "./e2e/server.js";

// For each project, a Rust test of the suite `ui` starts the control plane and the machines, and then Playwright.
export default defineConfig({
  testDir: "e2e",
  projects: [
    { name: "watched", testIgnore: "changes.spec.ts", outputDir: "test-results/watched" },
    { name: "managed", testMatch: "changes.spec.ts", outputDir: "test-results/managed" },
  ],
  workers: 1,
  // A busy machine needs minutes for a long test. A step that hangs ends it sooner.
  timeout: 600_000,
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
