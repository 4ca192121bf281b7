/**
 * Checks that a format version which this commit cannot read is refused, with a message that names both
 * versions. The tests of data directories and archives change the version in a copy of a release's recording
 * (see `Releases.ts`).
 */
import * as fs from "node:fs"
import * as path from "node:path"
import { NewerBackup } from "@effect-raft/core/internal/machines/backup/BackupErrors"
import { BinaryTooOld } from "@effect-raft/core/RaftError"
import { UnsupportedFormat } from "@effect-raft/core/RaftStorage"
import { LogIndex } from "@effect-raft/core/internal/raft/model/LogIndex"
import * as CopyFormat from "@effect-raft/sqlite/internal/files/CopyFormat"
import { addChecksum } from "@effect-raft/storage-file/internal/fs/StoreDirectory"
import * as Preamble from "@effect-raft/transport-tcp/internal/frames/Preamble"
import { assert, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { copyToTemporary, exportShop, recordingsRoot, scenario, unpackArchive } from "./Releases.ts"
import * as Shop from "./Shop.ts"

/** In an archive's segment and in the copy of a database, the format version follows 8 bytes of magic. */
const formatVersionOffset = 8

// This commit reads format version 2 of data directories and archives, so 1 is older and 3 is newer.
describe.each([1, 3])("the unsupported format version %i", (found) => {
  const refusal = `has format version ${found}, but this binary reads only version 2. Use the binary that wrote it`

  scenario("of a data directory is refused, and its database is not opened", () =>
    Effect.gen(function* () {
      const directory = yield* copyToTemporary(path.join(recordingsRoot, "85a80ca3c/shop/data"))
      fs.writeFileSync(path.join(directory, "store.identity"), addChecksum(`{"formatVersion":${found}}`))
      const database = path.join(directory, "state.0.db")
      fs.writeFileSync(database, "an unknown layout")
      const { message } = yield* Effect.flip(Layer.build(Shop.layer(directory)))
      expect(message).toContain(`store.identity ${refusal}`)
      expect(fs.readFileSync(database, "utf8")).toBe("an unknown layout")
    })
  )

  scenario("of an archive's segments is refused, and no earlier state is offered instead", () =>
    Effect.gen(function* () {
      const archive = yield* unpackArchive("85a80ca3c")
      for (const name of fs.globSync("*/segments/*/*/*", { cwd: archive })) {
        const bytes = fs.readFileSync(path.join(archive, name))
        bytes.writeUInt32LE(found, formatVersionOffset)
        fs.writeFileSync(path.join(archive, name), bytes)
      }
      const { code, errorLines } = yield* exportShop(archive, `${archive}.backup`, "latest")
      expect([code, errorLines.join()]).toEqual([1, expect.stringContaining(refusal)])
      // For a damaged segment, the error would name the nearest states that can be exported.
      expect(errorLines.join()).not.toContain("nearest")
    })
  )
})

it("the copy of a database in a snapshot or backup is refused if it has a newer format version", () => {
  const emptyImage = { bytes: 0, checksum: 0 }
  const header = Buffer.from(CopyFormat.header(emptyImage.bytes, emptyImage.checksum))
  const newerVersion = 2
  header.writeUInt32LE(newerVersion, formatVersionOffset)
  expect(() => CopyFormat.unwrap([header])).toThrow(
    "has format version 2, but this binary reads only version 1"
  )
})

it("a binary that refuses a newer format names both versions, and says what to do", () => {
  const index = LogIndex.make(4711)
  const messages = [
    new UnsupportedFormat({ location: "data/n1/00000001.wal", found: 3, supported: 2 }).message,
    new NewerBackup({ found: 3, supported: 2 }).message,
    new BinaryTooOld({ machine: "app/Bank", index, version: 1, supported: 0 }).message,
    String(Preamble.checkVersion(3, Preamble.peerProtocol)),
    String(Preamble.checkVersion(2, Preamble.clientProtocol))
  ]

  assert.deepStrictEqual(messages, [
    "data/n1/00000001.wal has format version 3, but this binary reads only version 2. Use the binary that wrote it",
    "it has format version 3, but this binary supports only versions up to 2. Use a newer binary",
    "The group runs version 1 of app/Bank (index 4711), but this binary supports only versions up to 0. What to do: (1) Stop any rollback, and leave the running nodes as they are: a group cannot return to an earlier version. (2) Start this node on its directory with a binary that has version 1; its data is intact",
    "this node uses version 2 of the peer protocol, the other end uses version 3; run the same release on both",
    "this node uses version 1 of the client protocol, the other end uses version 2; run the same release on both"
  ])
})
