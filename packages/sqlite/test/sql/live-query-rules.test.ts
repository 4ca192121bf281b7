/**
 * Tests when a live query runs its `allow` rule again, and which subscribers may share an answer. What a rule
 * returns is its verdict. Most tests run in each set-up of `support/Callers.ts`, which also defines the kinds
 * of caller.
 */
import * as Caller from "@effect-raft/core/Caller"
import { beforeEach, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { sample } from "../../../../tools/vitest/Scale.ts"
import {
  bannedQueryRuns,
  client,
  grant,
  InSql,
  resetGrantAndCounts,
  Restricted,
  settleMillis,
  setups,
  start
} from "../support/Callers.ts"

/** A live query reuses a verdict for less than this long (`maxVerdictAgeMillis` in `Computations.ts`). */
const maxVerdictAgeMillis = 10_000

beforeEach(resetGrantAndCounts)

// In a quick run of the suite, `sample` keeps only some of the set-ups.
describe.each(sample(setups))("%s", (_, setup) => {
  it.effect("a live query runs its rule again before an answer if the last verdict is ten seconds old", () =>
    Effect.gen(function* () {
      const { ban, club, cluster, follow } = yield* start(setup)
      const seen = yield* follow("ann", club.Granted.changes())

      // The first verdict is old, so the rule runs again for this answer, and still accepts Ann.
      yield* cluster.advance(maxVerdictAgeMillis)
      yield* ban("bob")

      // `ban` has already waited `settleMillis`, so the next answer is due just as the second verdict gets
      // old.
      grant.hasExpired = true
      yield* cluster.advance(maxVerdictAgeMillis - settleMillis)
      yield* ban("eve")
      expect(seen).toEqual(["", "bob", "PermissionDenied"])
    })
  )

  it.effect("a new subscription runs the rule again, although its caller has the same query open", () =>
    Effect.gen(function* () {
      const { club, follow } = yield* start(setup)
      const first = yield* follow("ann", club.Granted.changes())
      grant.hasExpired = true
      expect(yield* follow("ann", club.Granted.changes())).toEqual(["PermissionDenied"])
      // The new verdict ends the first subscription too.
      expect(first).toEqual(["", "PermissionDenied"])
    })
  )

  it.effect("a new subscriber gets no answer from a run of the handler that is ten seconds old", () =>
    Effect.gen(function* () {
      const { club, cluster, follow } = yield* start(setup)
      const first = yield* follow("ann", club.ExpiringLink.changes())
      grant.hasExpired = true
      // `follow` has already waited `settleMillis`.
      yield* cluster.advance(maxVerdictAgeMillis - settleMillis)
      expect(yield* follow("eve", club.ExpiringLink.changes())).toEqual(["PermissionDenied"])
      expect(first).toEqual(["secret", "PermissionDenied"])
    })
  )

  it.effect("subscribers share one run of a query, but the rule is checked for each of them", () =>
    Effect.gen(function* () {
      const { ban, club, follow } = yield* start(setup)
      const ann = yield* follow("ann", club.Banned.changes())
      const bob = yield* follow("bob", club.Banned.changes())
      expect(bannedQueryRuns).toBe(1)
      yield* ban("bob")
      expect({ ann, bob }).toEqual({ ann: ["", "bob"], bob: ["", "PermissionDenied"] })
    })
  )

  it.effect(
    "each subscriber gets its own answer while a query reads its caller, and the common one otherwise",
    () =>
      Effect.gen(function* () {
        const { ban, club, follow } = yield* start(setup)
        const ann = yield* follow("ann", club.SometimesPersonal.changes())
        const bob = yield* follow("bob", club.SometimesPersonal.changes())
        // The query reads its caller after the first ban, and no longer after the second.
        yield* Effect.forEach(["x", "y"], ban)
        expect({ ann, bob }).toEqual({ ann: ["all", "web ann", "all"], bob: ["all", "web bob", "all"] })
      })
  )
})

describe("live queries", () => {
  it.effect("a web user and a client with the same id do not share the answer of a live query", () =>
    Effect.gen(function* () {
      const { club, follow, run } = yield* start({ machine: Restricted })
      expect(yield* follow("ann", club.WhoAmI.changes())).toEqual(["web ann"])
      const firstAnswer = Stream.runCollect(Stream.take(club.WhoAmI.changes(), 1))
      expect(yield* Effect.provideService(run(firstAnswer), Caller.Current, client("ann"))).toEqual([
        ["client ann"]
      ])
    })
  )

  it.effect(
    "in SQL, a live query's rule runs again only every ten seconds if no write affects what it has read",
    () =>
      Effect.gen(function* () {
        const { ban, club, follow } = yield* start({ machine: InSql })
        const seen = yield* follow("ann", club.Granted.changes())

        // Each ban gives a new answer, and takes `settleMillis`, so together they take about 12 seconds.
        const banCount = 60
        for (let count = 0; count < banCount; count++) yield* ban("bob")
        expect(seen).toHaveLength(1 + banCount)
        // The rule has run at the subscription, and once more after ten seconds.
        expect(grant.checks).toBe(2)
      })
  )
})
