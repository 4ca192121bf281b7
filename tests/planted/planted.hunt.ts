/**
 * Checks the checks: the simulator detects each planted bug, and reports nothing without it. A bug that the
 * simulator cannot reach fails the test that it names.
 */
import { execFile } from "node:child_process"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"
import { afterAll, beforeAll, describe, expect, it } from "vitest"
import { bugs } from "./bugs.ts"
import * as Hunters from "./Hunters.ts"
import * as TypeCheck from "./TypeCheck.ts"

it.each(["archive", "core", "kv", "node", "sqlite", "storage-file", "web"] as const)(
  "%s has no type error with a planted bug",
  async (name) => {
    const ofPackage = bugs.filter((bug) => (bug.package ?? "core") === name)
    expect(await TypeCheck.errors(name, ofPackage)).toBe("")
  }
)

describe.concurrent("planted bugs", () => {
  let hunters: Hunters.Hunters
  beforeAll(() => {
    hunters = Hunters.make()
  })
  afterAll(() => hunters.close())

  it.each(bugs.filter(({ unseen }) => unseen === undefined))("$name: is detected", async (bug) => {
    const found = await hunters.hunt(bug, { firstSeed: bug.seed ?? 1, runs: 1_000 })
    expect(found, "missed in 1,000 runs").not.toBeNull()
    if (found!.seed > (bug.seed ?? 1) + 20)
      process.stdout.write(`"${bug.name}" is found sooner with seed: ${found!.seed}\n`)
    expect(await hunters.tryWithout(bug, { firstSeed: found!.seed, runs: 1 })).toBeNull()
  })
})

const pathTo = (file: string) => fileURLToPath(new URL(file, import.meta.url))

it.each(bugs.filter(({ unseen }) => unseen !== undefined))(
  "$name: fails $test",
  async ({ name, test, title }) => {
    const args = ["run", "--config", pathTo("vitest.config.ts"), test!, ...(title ? ["-t", title] : [])]
    const env = { ...process.env, NO_COLOR: "1", PLANTED_BUG: name }
    const run = promisify(execFile)(pathTo("../../node_modules/.bin/vitest"), args, {
      env,
      maxBuffer: 2 ** 26
    })
    await expect(run).rejects.toMatchObject({ stdout: expect.stringMatching(/Tests +1 failed/) as string })
  }
)
