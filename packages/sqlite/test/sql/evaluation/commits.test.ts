/** How often a node commits its database. */
import { DatabaseDisk } from "@effect-raft/testing/internal/disk/DatabaseDisk"
import { assert, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { start } from "../../support/EvaluatedNotes.ts"

it.effect("the commit of few entries waits for a second, and that of many for 100 ms", () =>
  Effect.gen(function* () {
    const states = new DatabaseDisk({
      seed: "1",
      flakiness: 0,
      onEvent: () => {},
      onMisuse: (what) => assert.fail(what)
    })
    const { add, cluster, leader, proposeAll } = yield* start({}, { size: 1, states })
    const directory = states.directory(`state:test/${leader}`)
    const commitsWithin = Effect.fnUntraced(function* (millis: number) {
      const before = directory.commits.at(-1)
      yield* cluster.advance(millis)
      return directory.commits.at(-1) !== before
    })
    yield* cluster.advance("2 seconds")
    yield* proposeAll(add("a"))
    expect([yield* commitsWithin(900), yield* commitsWithin(150)]).toEqual([false, true])
    yield* proposeAll(...Array.from({ length: 100 }, (_, at) => add(String(at))))
    expect(yield* commitsWithin(150)).toBe(true)
  })
)
