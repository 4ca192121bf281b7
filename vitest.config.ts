import { configDefaults, defineConfig } from "vitest/config"
import { SummaryReporter } from "./tools/vitest/SummaryReporter.ts"

// A file's name says when it runs: `pnpm test`, `pnpm test:slow`, `pnpm test:processes` and so on, or `pnpm hunt`. The packages are linked
// by source, so nothing is built before. `TEST_SUMMARY_FILE` names a file that gets the counts and the failures.
const summaryFile = process.env["TEST_SUMMARY_FILE"]

// The guides show the last two under the names that a user would give them. One simulates for long, one opens sockets.
const processTests = [
  "**/*.process.test.ts",
  "apps/demo/examples/seats/faults.test.ts",
  "apps/demo/examples/transport/transport.test.ts"
]
const slowTests = "**/*.slow.test.ts"
const browserTests = "**/*.browser.test.ts"
const clientTests = "**/*.clients.test.ts"
const containerTests = "**/*.containers.test.ts"

// `pnpm test` prints only failures, with the logs of their nodes. The other commands also print their tests' figures.
const reporter = process.env["npm_lifecycle_event"] === "test" ? "minimal" : "default"

export default defineConfig({
  test: {
    // The files of a worker share its modules: loading `effect` for each of them took two thirds of the time.
    isolate: false,
    // Node loads the sources itself. Vite's module runner reads every import through a getter, which costs a third more CPU time.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    maxWorkers: "100%",
    // Ends what hangs. No test takes so long, not even beside other work on a slow machine.
    testTimeout: 300_000,
    hookTimeout: 300_000,
    reporters: summaryFile === undefined ? [reporter] : [reporter, new SummaryReporter(summaryFile)],
    projects: [
      {
        extends: true,
        test: {
          name: "test",
          // See tools/vitest/Scale.ts. The other projects run at scale 1 by default.
          env: { TEST_SCALE: process.env["TEST_SCALE"] ?? "0.15" },
          include: ["**/*.test.ts"],
          exclude: [
            ...configDefaults.exclude,
            "apps/demo/bundle/**",
            ...processTests,
            slowTests,
            browserTests,
            clientTests,
            containerTests
          ]
        }
      },
      { extends: true, test: { name: "slow", include: [slowTests] } },
      {
        extends: true,
        test: { name: "processes", include: processTests, globalSetup: ["tools/vitest/Bundle.ts"] }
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
      {
        extends: true,
        test: { name: "containers", include: [containerTests], globalSetup: ["tools/vitest/Bundle.ts"] }
      },
      // Tests on real files once more, on Linux.
      {
        extends: true,
        test: {
          name: "simulated-windows",
          setupFiles: ["tools/vitest/SimulatedWindowsSetup.ts"],
          include: [
            "packages/storage-file/test/{directory,snapshot-readers.slow}.test.ts",
            "packages/sqlite/test/files/{files.slow,backup,import,contract.process}.test.ts",
            // Whole nodes, which install snapshots, restart and recover.
            "packages/sqlite/test/{catch-up,operator}.process.test.ts",
            "packages/archive/test/stores.test.ts"
          ]
        }
      },
      { extends: true, test: { name: "hunt", include: ["**/*.hunt.ts"] } }
    ]
  }
})
