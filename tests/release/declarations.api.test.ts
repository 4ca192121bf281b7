/** The packed declarations break no code that was written for the last release. */
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import { afterAll, beforeAll, expect, it } from "vitest"
import { accepted } from "./api/Accepted.ts"
import * as Declarations from "./api/Declarations.ts"
import * as EarlierRelease from "./EarlierRelease.ts"

/** The API was frozen at this commit, before the first release. */
const baseline = EarlierRelease.findLastRelease() ?? "1a9dd4a4f"
const directory = NodeFs.mkdtempSync(`${NodeOs.tmpdir()}/effect-raft-api-`)

beforeAll(() => {
  EarlierRelease.checkOut(`${directory}/checkout`, baseline)
  Declarations.unpack(`${directory}/checkout`, directory, "before")
  Declarations.unpack(EarlierRelease.root, directory, "after")
})

afterAll(() => NodeFs.rmSync(directory, { recursive: true }))

it(`the API differs from that of ${baseline} only as intended`, () => {
  const advice = `Undo these changes, or list exactly them under "${baseline}" in tests/release/api/Accepted.ts`
  expect(Declarations.findChanges(directory), advice).toEqual((accepted[baseline] ?? []).toSorted())
})

it("a renamed method and a required option are found in the real packages", () => {
  const edit = (file: string, from: string, to: string) => {
    const path = `${Declarations.packagesOf(directory, "after")}/${file}`
    NodeFs.writeFileSync(path, NodeFs.readFileSync(path, "utf8").replace(from, to))
  }
  edit("kv/dist/internal/Store.d.ts", "readonly compareAndSet:", "readonly compareAndSwap:")
  edit("kv/dist/Kv.d.ts", "readonly quotaBytes?:", "readonly quotaBytes:")
  const changes = Declarations.findChanges(directory).join("\n")
  expect(changes).toContain(".compareAndSet was removed")
  expect(changes).toContain(".quotaBytes is now required")
})
