/**
 * `pnpm bundle DIRECTORY` replaces the contents of DIRECTORY, so it must refuse one that holds anything but
 * an earlier bundle. These tests run the real script on a temporary directory. It exits before it builds
 * anything.
 */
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
  { contents: "unrelated files", files: ["thesis.txt"], foreignFile: "thesis.txt" },
  // `effect-raft` and `package.json` are files of a bundle.
  {
    contents: "a bundle and unrelated files",
    files: ["data", "effect-raft", "package.json"],
    foreignFile: "data"
  }
])("bundling into a directory with $contents fails, and deletes nothing", ({ files, foreignFile }) => {
  for (const name of files) writeFileSync(path.join(directory, name), "")

  const script = path.resolve(import.meta.dirname, "../bundle.ts")
  const { status, stderr } = spawnSync(process.execPath, [script, directory], { encoding: "utf8" })

  expect(status).toBe(1)
  expect(stderr).toContain(`is not a bundle: it contains ${foreignFile}`)
  expect(readdirSync(directory)).toEqual(files)
})
