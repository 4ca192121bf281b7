/** Tests where a history seems to end. The objects are empty, because the searches read only their keys. */
import { expect, it } from "@effect/vitest"
import { Effect, Stream } from "effect"
import * as Catalog from "../../src/internal/Catalog.ts"
import * as HistoryEnd from "../../src/internal/creation/HistoryEnd.ts"
import * as Keys from "../../src/internal/Keys.ts"
import * as Listing from "../../src/internal/Listing.ts"
import * as Reader from "../../src/internal/reading/Reader.ts"
import * as ObjectStore from "../../src/ObjectStore.ts"

const history = `a_b_${"1".repeat(32)}`

const toEntry = (lastIndex: number) => ({ lastIndex, lastMillis: lastIndex, lastHash: Keys.unknownHash })
const backupAt = (index: number) => Keys.toBackupKey(history, toEntry(index))
const segment = (firstIndex: number, lastIndex: number) =>
  Keys.toSegmentKey(history, {
    ...toEntry(lastIndex),
    firstIndex,
    firstMillis: firstIndex,
    previousHash: Keys.unknownHash,
    aheadMillis: 0
  })

/**
 * A new leader has found that the history ends at index 5, and continues there. The last uploads of the old
 * leader arrive only after that, so the last segment begins before both of the newest backups.
 */
const afterChangeOfLeader = Effect.gen(function* () {
  const store = yield* ObjectStore.makeMemory
  const early = [backupAt(1), segment(2, 5)]
  const ofOldLeader = [segment(6, 20), backupAt(20)]
  const ofNewLeader = [segment(6, 30), backupAt(25)]
  for (const key of [...early, ...ofOldLeader, ...ofNewLeader])
    yield* store.put(key, Stream.succeed(new Uint8Array(1)))
  return { store, outline: yield* Listing.listOutline(store, `${history}/`) }
})

it.effect("a starting node finds a last segment that begins before the second newest backup", () =>
  Effect.gen(function* () {
    const { outline, store } = yield* afterChangeOfLeader
    const ends = yield* Stream.runCollect(HistoryEnd.search(store, history, outline, 25))
    expect(ends.at(-1)?.lastIndex).toBe(30)
  })
)

it.effect("a restore finds a last segment that begins before the second newest backup", () =>
  Effect.gen(function* () {
    const { outline, store } = yield* afterChangeOfLeader
    const histories = yield* Reader.readEnds(store, Catalog.toOutlines(outline))
    expect(Catalog.findLastIndex(histories, history)).toBe(30)
  })
)
