/** `pnpm bundle DIRECTORY` deletes nothing but an earlier bundle. */
import { spawnSync } from "node:child_process"
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import * as path from "node:path"
import { afterEach, beforeEach, expect, it } from "vitest"

let directory: string

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), "effect-raft-bundle-"))
})

afterEach(() => rmSync(directory, { recursive: true }))

it.each([
  ["with other files", ["thesis.txt"], "thesis.txt"],
  ["with a bundle and other files", ["data", "effect-raft", "package.json"], "data"]
])("a directory %s is refused and stays as it is", (_, names, foreign) => {
  for (const name of names) writeFileSync(path.join(directory, name), "")
  const script = path.resolve(import.meta.dirname, "../bundle.ts")
  const { status, stderr } = spawnSync(process.execPath, [script, directory], { encoding: "utf8" })
  expect(status).toBe(1)
  expect(stderr).toContain(`is not a bundle: it contains ${foreign}`)
  expect(readdirSync(directory)).toEqual(names)
})
