/**
 * Tests how often a node commits the SQLite transaction in which it applies entries. This is not Raft's
 * commit. It writes every changed page to the database's files, so a node that has applied only a few entries
 * waits for more (see `DatabaseSnapshots` in the core).
 *
 * A single node runs in virtual time, on a simulated disk that records the commits.
 */
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { start } from "../../support/EvaluatedNotes.ts"

it.effect(
  "a node commits its database about a second after one entry, but within 150 ms after 100 entries",
  () =>
    Effect.gen(function* () {
      const states = new DatabaseDisk({
        seed: "1",
        flakiness: 0,
        onEvent: () => {},
        onMisuse: (what) => assert.fail(what)
      })
      const { add, cluster, leader, proposeAll } = yield* start({}, { size: 1, states })
      const directory = states.directory(`state:test/${leader}`)
      /** Lets time pass, and returns whether the node has committed meanwhile. */
      const commitsWithin = Effect.fnUntraced(function* (millis: number) {
        const before = directory.commits.at(-1)
        yield* cluster.advance(millis)
        return directory.commits.at(-1) !== before
      })
      // The entries of the node's start are committed first.
      yield* cluster.advance("2 seconds")

      // After a single command, the commit comes between 900 and 1,050 ms later.
      yield* proposeAll(add("a"))
      expect(yield* commitsWithin(900)).toBe(false)
      expect(yield* commitsWithin(150)).toBe(true)

      // With 100 uncommitted entries, the node commits at the end of its usual interval of 100 ms.
      yield* proposeAll(...Array.from({ length: 100 }, (_, index) => add(String(index))))
      expect(yield* commitsWithin(150)).toBe(true)
    })
)
