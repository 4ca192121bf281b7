/** The simulated files of a state meet `DatabaseContract`, and the contract detects files that do not. */
import type { Files } from "@effect-raft/core/unstable"
import { assert, describe, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import { constVoid, identity } from "effect/Function"
import * as DatabaseContract from "../../../../tests/support/database/DatabaseContract.ts"
import { DatabaseDisk } from "../../src/internal/disk/DatabaseDisk.ts"
import { sample } from "../../../../tools/vitest/Scale.ts"

type List = Array<number>

const encode = (list: List) => new TextEncoder().encode(JSON.stringify(list))
const decode = (bytes: Uint8Array) => JSON.parse(new TextDecoder().decode(bytes)) as List

const casesOf = (change: (files: Files<List>) => Files<List> = identity) => {
  const disk = new DatabaseDisk({
    seed: "1",
    flakiness: 0,
    onEvent: constVoid,
    onMisuse: (what) => assert.fail(what)
  })
  const { open } = disk.databasePort<List>({
    initial: () => [],
    encode,
    decode: (bytes) => {
      const items = decode(bytes)
      return (list) => void list.splice(0, list.length, ...items)
    }
  })
  let directories = 0
  return DatabaseContract.cases<List>({
    structure: {
      snapshot: (list) => [encode(list)],
      restore: () => {
        const chunks: Array<Uint8Array> = []
        return { add: (chunk) => void chunks.push(chunk), finish: () => decode(Bytes.concat(chunks)) }
      },
      databasePort: { open: (directory) => Effect.map(open(directory), change) }
    },
    initial: () => [],
    add: (list, item) => void list.push(item),
    items: identity,
    directory: Effect.sync(() => `${directories++}`),
    losePower: (name) =>
      Effect.sync(() => {
        disk.directory(name).crash("Lost")
        disk.directory(name).hasPower = true
      })
  })
}

describe("DatabaseDisk", () => {
  for (const { name, run } of casesOf()) it.effect(name, () => run)
})

describe("DatabaseContract detects", () => {
  const mistakes: Record<string, (files: Files<List>) => Files<List>> = {
    "a flush that does nothing": (files) => ({ ...files, flush: Effect.void }),
    "a copy with uncommitted changes": (files) => ({
      ...files,
      export: (onPinned) =>
        Effect.map(files.export(onPinned), ({ position }) => {
          const bytes = encode(files.state)
          const read = (offset: number, maxBytes: number) =>
            Effect.succeed(bytes.slice(offset, offset + maxBytes))
          return { position, sizeBytes: bytes.byteLength, read }
        })
    }),
    "a copy that does not run onPinned": (files) => ({ ...files, export: () => files.export(Effect.void) }),
    "a copy that runs onPinned too early": (files) => ({
      ...files,
      export: (onPinned) => Effect.andThen(onPinned, files.export(Effect.void))
    }),
    "an installation that switches by itself": (files) => ({
      ...files,
      install: (bytes, position) => Effect.tap(files.install(bytes, position), Effect.sync)
    }),
    "an installation that accepts invalid bytes": (files) => ({
      ...files,
      install: (bytes, position) => Effect.orElseSucceed(files.install(bytes, position), () => constVoid)
    })
  }
  for (const [mistake, change] of sample(Object.entries(mistakes))) {
    it.effect(mistake, () =>
      Effect.gen(function* () {
        const error = yield* Effect.flip(Effect.forEach(casesOf(change), ({ run }) => run))
        assert.strictEqual(error._tag, "ContractViolation")
      })
    )
  }
})
