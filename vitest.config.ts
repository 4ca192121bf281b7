import { configDefaults, defineConfig } from "vitest/config"
import { CountsReporter } from "./tools/vitest/CountsReporter.ts"

// A file's name says when it runs: `pnpm test`, `pnpm test:processes`, `pnpm test:browser`, `pnpm test:clients` or `pnpm hunt`. The packages are linked by
// source, so nothing is built before. `TEST_COUNTS_FILE` names a file that gets the numbers of passed and failed tests.
const countsFile = process.env["TEST_COUNTS_FILE"]

const processTests = "**/*.process.test.ts"
const browserTests = "**/*.browser.test.ts"
const clientTests = "**/*.clients.test.ts"

export default defineConfig({
  test: {
    // The files of a worker share its modules: loading `effect` for each of them took two thirds of the time.
    isolate: false,
    maxWorkers: "100%",
    // Ends what hangs. No test takes so long, not even beside other work on a slow machine.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    reporters: countsFile === undefined ? ["default"] : ["default", new CountsReporter(countsFile)],
    projects: [
      {
        extends: true,
        test: {
          name: "test",
          include: ["**/*.test.ts"],
          exclude: [...configDefaults.exclude, processTests, browserTests, clientTests]
        }
      },
      {
        extends: true,
        test: { name: "processes", include: [processTests], globalSetup: ["tools/vitest/Bundle.ts"] }
      },
      {
        extends: true,
        test: {
          name: "browser",
          include: [browserTests],
          globalSetup: ["packages/dashboard/test/browser/setup.ts", "apps/learn/test/browser/setup.ts"],
          // One browser at a time: the tests measure the frame rate.
          maxWorkers: 1
        }
      },
      // One at a time: each starts several servers.
      {
        extends: true,
        test: {
          name: "clients",
          include: [clientTests],
          globalSetup: ["tools/vitest/Bundle.ts"],
          maxWorkers: 1
        }
      },
      { extends: true, test: { name: "hunt", include: ["**/*.hunt.ts"] } }
    ]
  }
})
