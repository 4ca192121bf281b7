/** Runs ordinary tests on code with the bug that PLANTED_BUG names. */
import { fileURLToPath } from "node:url"
import { defineConfig } from "vitest/config"
import { addressOf, plant } from "./Bug.ts"
import { bugNamed } from "./bugs.ts"

const bug = bugNamed(process.env["PLANTED_BUG"])
const path = bug === undefined ? undefined : fileURLToPath(addressOf(bug))

export default defineConfig({
  root: fileURLToPath(new URL("../../..", import.meta.url)),
  plugins: [
    {
      name: "planted-bug",
      load: (id) => (bug !== undefined && id === path ? plant(bug) : undefined)
    }
  ],
  test: {
    include: ["{core,storage-file}/test/**/*.test.ts"],
    exclude: ["**/*.process.test.ts"],
    bail: 1,
    // With some bugs a test never ends.
    testTimeout: 20_000,
    // One thread that loads everything once: a bug at a time is all that is asked. It ends with its process.
    pool: "threads",
    isolate: false,
    maxWorkers: 1,
    // What was kept of one run would be the code of the next, whose bug is another.
    fsModuleCache: false
  }
})
