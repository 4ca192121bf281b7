/**
 * Tests that this commit's type declarations break no code that was written for the last release. It builds
 * and packs the libraries of both, and lets the compiler compare them (`api/Declarations.ts`). Breaking
 * changes that we intend are listed in `api/Accepted.ts`.
 */
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import { afterAll, beforeAll, expect, it } from "vitest"
import { accepted } from "./api/Accepted.ts"
import * as Declarations from "./api/Declarations.ts"
import * as EarlierRelease from "./EarlierRelease.ts"

const baseline = EarlierRelease.findLastRelease()
const directory = NodeFs.mkdtempSync(`${NodeOs.tmpdir()}/effect-raft-api-`)

beforeAll(() => {
  EarlierRelease.checkOut(`${directory}/checkout`)
  Declarations.unpack(`${directory}/checkout`, directory, "before")
  Declarations.unpack(EarlierRelease.root, directory, "after")
})

afterAll(() => NodeFs.rmSync(directory, { recursive: true }))

it(`the API has exactly the accepted breaking changes since ${baseline}`, () => {
  const advice = `Undo these changes, or list exactly them under "${baseline}" in tests/release/api/Accepted.ts`
  expect(Declarations.findChanges(directory), advice).toEqual((accepted[baseline] ?? []).toSorted())
})

// This shows that the test above can fail. It edits the unpacked declarations, so it must run last.
it("the comparison reports a renamed method, and an option that has become required", () => {
  const editDeclarations = (file: string, from: string, to: string) => {
    const path = `${Declarations.packagesOf(directory, "after")}/${file}`
    NodeFs.writeFileSync(path, NodeFs.readFileSync(path, "utf8").replace(from, to))
  }
  editDeclarations("kv/dist/internal/Store.d.ts", "readonly compareAndSet:", "readonly compareAndSwap:")
  editDeclarations("kv/dist/Kv.d.ts", "readonly quotaBytes?:", "readonly quotaBytes:")
  const changes = Declarations.findChanges(directory).join("\n")
  expect(changes).toContain(".compareAndSet was removed")
  expect(changes).toContain(".quotaBytes is now required")
})
