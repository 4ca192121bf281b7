/**
 * The Vitest configuration for `pnpm mutate`, in which Stryker changes the sources in small ways and checks
 * that the tests notice. It has none of the projects of the root `vitest.config.ts`, and so none of their
 * setup files.
 */
import { defineConfig } from "vitest/config"

export default defineConfig({
  test: {
    // The tests run once for each mutant, so they use the reduced sizes of `pnpm test` (see
    // `tools/vitest/Scale.ts`).
    env: { TEST_SCALE: "0.15", TEST_SHORT: "true" },
    // These two settings make the tests faster. The root configuration explains them.
    isolate: false,
    experimental: { viteModuleRunner: false, nodeLoader: false },
    // Stryker has its own timeout, which it derives from a run without mutants.
    testTimeout: 0
  }
})
