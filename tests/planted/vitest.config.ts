/** Runs ordinary tests on code with the bug that PLANTED_BUG names. */
import { fileURLToPath } from "node:url"
import { defineConfig } from "vitest/config"
import { addressOf, plant } from "./Bug.ts"
import { bugNamed } from "./bugs.ts"

const bug = bugNamed(process.env["PLANTED_BUG"])

export default defineConfig({
  root: fileURLToPath(new URL("../../packages", import.meta.url)),
  test: {
    include: ["{archive,core,node,sqlite,storage-file,web}/test/**/*.test.ts"],
    exclude: ["**/*.{process,smoke,e2e,faults}.test.ts"],
    bail: 1,
    // With some bugs a test never ends.
    testTimeout: 20_000,
    // One thread that loads everything once: a bug at a time is all that is asked. It ends with its process.
    pool: "threads",
    isolate: false,
    maxWorkers: 1,
    // Node loads the sources, as in all other tests.
    experimental: { viteModuleRunner: false, nodeLoader: false },
    env: bug === undefined ? {} : { PLANTED_ADDRESS: addressOf(bug), PLANTED_SOURCE: plant(bug) },
    setupFiles: [fileURLToPath(new URL("setup.ts", import.meta.url))]
  }
})
