/**
 * Tests our tests, by planting each bug of `bugs.ts` in turn (see README.md). Run it with `pnpm hunt
 * planted`.
 *
 * The simulator must detect the bug, and the run that detects it must pass without the bug. If the bug is
 * _unseen_, which means that the simulator cannot detect it, the ordinary test that it names must fail
 * instead.
 */
import { execFile } from "node:child_process"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import { afterAll, beforeAll, describe, expect, it } from "vitest"
import { bugs } from "./bugs.ts"
import * as Hunters from "./Hunters.ts"
import * as TypeCheck from "./TypeCheck.ts"

/** How many seeds the simulator may try for one bug. */
const maxRuns = 1_000

/** If a bug is detected more than this many runs after its `seed`, the hunt suggests a better seed. */
const maxRunsWithoutHint = 20

it.each(["core", "storage-file"] as const)("%s has no type error with a planted bug", async (packageName) => {
  const bugsInPackage = bugs.filter((bug) => (bug.package ?? "core") === packageName)
  expect(await TypeCheck.errors(packageName, bugsInPackage)).toBe("")
})

describe.concurrent("planted bugs", () => {
  let hunters: Hunters.Hunters
  beforeAll(() => {
    hunters = Hunters.make()
  })
  afterAll(() => hunters.close())

  it.each(bugs.filter(({ unseen }) => unseen === undefined))("$name: is detected", async (bug) => {
    const firstSeed = bug.seed ?? 1
    const found = await hunters.hunt(bug, { firstSeed, runs: maxRuns })
    expect(found, `missed in ${maxRuns.toLocaleString("en-US")} runs`).not.toBeNull()
    if (found!.seed > firstSeed + maxRunsWithoutHint)
      process.stdout.write(`"${bug.name}" is found sooner with seed: ${found!.seed}\n`)

    // If the same run also fails without the bug, its failure says nothing about the bug.
    expect(await hunters.tryWithout(bug, { firstSeed: found!.seed, runs: 1 })).toBeNull()
  })
})

const pathTo = (file: string) => fileURLToPath(new URL(file, import.meta.url))

it.each(bugs.filter(({ unseen }) => unseen !== undefined))(
  "$name: fails $test",
  async ({ name, test, title }) => {
    // Run the test in a second Vitest, whose configuration plants the bug that `PLANTED_BUG` names.
    const titleFilter = title ? ["-t", title] : []
    const args = ["run", "--config", pathTo("vitest.config.ts"), test!, ...titleFilter]
    const env = { ...process.env, NO_COLOR: "1", PLANTED_BUG: name }
    const run = promisify(execFile)(pathTo("../../node_modules/.bin/vitest"), args, {
      env,
      maxBuffer: 2 ** 26
    })
    // That Vitest stops at the first failure. Its summary tells a failed test from a run that could not
    // start.
    await expect(run).rejects.toMatchObject({ stdout: expect.stringMatching(/Tests +1 failed/) as string })
  }
)
