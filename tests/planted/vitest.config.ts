/**
 * Runs ordinary tests on code that has the planted bug whose name is in `PLANTED_BUG` (see README.md).
 * `planted.hunt.ts` uses this for the bugs that the simulator cannot detect. `setup.ts` plants the bug.
 */
import { fileURLToPath } from "node:url"
import { defineConfig } from "vitest/config"
import { sourceUrlOf, plant } from "./Bug.ts"
import { bugNamed } from "./bugs.ts"

const bug = bugNamed(process.env["PLANTED_BUG"])

export default defineConfig({
  root: fileURLToPath(new URL("../../packages", import.meta.url)),
  test: {
    include: ["{core,storage-file}/test/**/*.test.ts"],
    exclude: ["**/*.{process,smoke,e2e,faults}.test.ts"],
    // One failed test is enough to show that the bug is detected.
    bail: 1,
    // Some bugs make a test hang, so that only this timeout fails it.
    testTimeout: 20_000,
    // A run has only one bug, so a single worker can load all modules once. The worker is a thread, so that
    // it cannot outlive Vitest's process.
    pool: "threads",
    isolate: false,
    maxWorkers: 1,
    // Node.js loads the sources itself, as in all other tests. The hook in `setup.ts` depends on that.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    env: bug === undefined ? {} : { PLANTED_ADDRESS: sourceUrlOf(bug), PLANTED_SOURCE: plant(bug) },
    setupFiles: [fileURLToPath(new URL("setup.ts", import.meta.url))]
  }
})
