/**
 * Tests that `DatabaseDisk`, the simulator's fake database files, passes `DatabaseContract`, which the real
 * SQLite files pass too. It also tests that the contract detects files with a deliberate bug.
 *
 * `export` makes a _copy_ of the last commit. It must run `onPinned` as soon as later commits can no longer
 * affect that copy. An _installation_ replaces the state in two steps: `install` stores the bytes, and
 * returns a function that _switches_ to the new state.
 */
import type { Files } from "@effect-raft/core/unstable"
import { assert, describe, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import * as Effect from "effect/Effect"
import { constVoid, identity } from "effect/Function"
import * as DatabaseContract from "../../../../tests/support/database/DatabaseContract.ts"
import { DatabaseDisk } from "../../src/internal/disk/DatabaseDisk.ts"
import { sample } from "../../../../tools/vitest/Scale.ts"

/** The state in the files. It is stored as JSON. */
type List = Array<number>

const encode = (list: List) => new TextEncoder().encode(JSON.stringify(list))
const decode = (bytes: Uint8Array) => JSON.parse(new TextDecoder().decode(bytes)) as List

/** Turns correct files into broken ones. */
type Bug = (files: Files<List>) => Files<List>

/** The cases of the contract, for the files of a new `DatabaseDisk`. By default, the files have no bug. */
const casesOf = (bug: Bug = identity) => {
  const disk = new DatabaseDisk({
    seed: "1",
    // No operation is slow or fails at random.
    flakiness: 0,
    onEvent: constVoid,
    onMisuse: (what) => assert.fail(what)
  })
  const { open } = disk.databasePort<List>({
    initial: () => [],
    encode,
    decode: (bytes) => {
      const items = decode(bytes)
      return (list) => {
        list.splice(0, list.length, ...items)
      }
    }
  })

  let directoryCount = 0
  return DatabaseContract.cases<List>({
    structure: {
      snapshot: (list) => [encode(list)],
      restore: () => {
        const chunks: Array<Uint8Array> = []
        return {
          add: (chunk) => {
            chunks.push(chunk)
          },
          finish: () => decode(Bytes.concat(chunks))
        }
      },
      databasePort: { open: (directory) => Effect.map(open(directory), bug) }
    },
    initial: () => [],
    add: (list, item) => {
      list.push(item)
    },
    items: identity,
    directory: Effect.sync(() => {
      const newName = String(directoryCount)
      directoryCount += 1
      return newName
    }),
    losePower: (name) =>
      Effect.sync(() => {
        disk.directory(name).crash("Lost")
        // The power returns at once, so that the case can open the files again.
        disk.directory(name).hasPower = true
      })
  })
}

describe("DatabaseDisk passes each case of the contract", () => {
  for (const { name, run } of casesOf()) it.effect(name, () => run)
})

describe("DatabaseContract detects", () => {
  const bugs: Record<string, Bug> = {
    "a flush that does nothing": (files) => ({ ...files, flush: Effect.void }),
    "a copy with uncommitted changes": (files) => ({
      ...files,
      export: (onPinned) =>
        Effect.map(files.export(onPinned), ({ position }) => {
          // These are the bytes of the open state, instead of those of the last commit.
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
      install: (bytes, position) =>
        Effect.tap(files.install(bytes, position), (switchState) => Effect.sync(switchState))
    }),
    "an installation that accepts invalid bytes": (files) => ({
      ...files,
      install: (bytes, position) => Effect.orElseSucceed(files.install(bytes, position), () => constVoid)
    })
  }

  // `sample` leaves out some bugs in a quick run.
  for (const [description, bug] of sample(Object.entries(bugs))) {
    it.effect(description, () =>
      Effect.gen(function* () {
        const error = yield* Effect.flip(Effect.forEach(casesOf(bug), ({ run }) => run))
        assert.strictEqual(error._tag, "ContractViolation")
      })
    )
  }
})
