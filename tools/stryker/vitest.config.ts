/**
 * How `pnpm mutate` runs the test files that it is given: in short form, and without the projects' setups.
 */
import { defineConfig } from "vitest/config"

export default defineConfig({
  test: {
    env: { TEST_SCALE: "0.15", TEST_SHORT: "true" },
    isolate: false,
    experimental: { viteModuleRunner: false, nodeLoader: false },
    // Stryker has its own timeout, which it derives from a run without mutants.
    testTimeout: 0
  }
})
