/**
 * A node keeps the answers of live queries in memory for their subscribers, and limits their total size (see
 * `KeptAnswers.ts` in core). A subscription whose answer would exceed a limit is closed. With the
 * `maxLiveQueryBytes` of these tests, 800 kB, the limits are:
 *
 * - 100 kB, an eighth, for each caller with an id.
 * - 600 kB for all callers together. The rest is reserved for _small callers_, who hold up to 3 kB each.
 *
 * The tests run a single node on virtual time. All but the last subscribe directly at its live queries, so
 * that they decide when a subscriber takes an answer.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { expect, it } from "@effect/vitest"
import { Effect, Result, Schema, Stream } from "effect"
import * as LogCapture from "../../../../tests/support/LogCapture.ts"
import * as SqlMachine from "../../src/SqlMachine.ts"

/**
 * Each page is a live query with an answer of its own. `Resize` sets the length of all these answers, except
 * that a page with a negative number always has 1,000 characters.
 */
class Pages extends SqlMachine.Service<Pages>()("test/Pages", {
  migrations: ["CREATE TABLE size (n INT); INSERT INTO size VALUES (0)"],
  commands: {
    Resize: {
      payload: { n: Schema.Int },
      apply: (sql, { n }) => {
        sql.execute("UPDATE size SET n = ?", [n])
      }
    }
  },
  queries: {
    Page: {
      allow: () => true,
      payload: { page: Schema.Int },
      success: Schema.String,
      read: (sql, { page }) => "x".repeat(page < 0 ? 1000 : sql.get<{ n: number }>`SELECT n FROM size`!.n)
    }
  }
}) {}

/** One caller has space for 10 answers of this size, and all callers together for 60. */
const largeBytes = 9_900

interface Subscriber {
  /** Takes the current answer, and tells whether the subscription is still open. */
  readonly isOpen: () => boolean
  readonly close: () => void
}

const countOpen = (subscribers: ReadonlyArray<Subscriber>) =>
  subscribers.filter(({ isOpen }) => isOpen()).length

/** Starts a node whose pages are empty. */
const start = Effect.gen(function* () {
  const cluster = yield* TestCluster.make(Pages, {
    size: 1,
    seed: "1",
    config: { maxLiveQueryBytes: 800_000 }
  })
  /** Resizes the pages, and gives the live queries time to run again. */
  const resize = (bytes: number) => Effect.andThen(cluster.client.Resize({ n: bytes }), cluster.advance(10))
  yield* resize(0)
  const { machine, replica } = cluster.hosted("n1")
  /**
   * Subscribes to `pages` consecutive pages, and takes their first answers. The user `null` is anonymous.
   */
  const follow = (user: string | null, { firstPage, pages = 1 }: { firstPage: number; pages?: number }) =>
    Array.from({ length: pages }, (_, index): Subscriber => {
      const query = { _tag: "Page", page: firstPage + index }
      const subscription = replica
        .liveQueries()
        .follow(machine.query.encode(query), Caller.web(user), () => {})
      const isOpen = () => Result.isSuccess(Result.try(() => subscription.next()))
      isOpen()
      return { isOpen, close: () => subscription.close() }
    })
  /** How often the query's handler has run. */
  const countRuns = () => replica.liveQueries().runs.get("Page")!
  return { cluster, resize, follow, countRuns }
})

/** Hides the warning that a node logs when it closes a subscription. */
const withoutLogs = Effect.provide(LogCapture.make().layer)

it.effect("answers that grow count towards their caller's limit before the subscriber takes them", () => {
  const logs = LogCapture.make()
  return Effect.gen(function* () {
    const { follow, resize } = yield* start
    const ofEve = follow("eve", { firstPage: 0, pages: 100 })
    yield* resize(largeBytes)
    // Eve has not taken any of the large answers yet.
    expect(logs.lines.filter((line) => line.includes("liveQueryBytesPerCaller"))).toHaveLength(1)
    expect(countOpen(ofEve)).toBe(10)

    // Another caller is not affected.
    expect(countOpen(follow("ann", { firstPage: 200, pages: 5 }))).toBe(5)

    // Closing her subscriptions gives Eve exactly her space back.
    for (const { close } of ofEve) close()
    expect(countOpen(follow("eve", { firstPage: 300, pages: 20 }))).toBe(10)
  }).pipe(Effect.provide(logs.layer))
})

it.effect("a shared answer counts once for the node, and many callers leave space for small callers", () =>
  Effect.gen(function* () {
    const { follow, resize } = yield* start
    yield* resize(largeBytes)
    const users = Array.from({ length: 100 }, (_, user) => user)

    // 100 users and 100 anonymous subscribers share the answer of page 0.
    const ofSharedPage = users.flatMap((user) => [
      ...follow(`${user}`, { firstPage: 0 }),
      ...follow(null, { firstPage: 0 })
    ])
    expect(countOpen(ofSharedPage)).toBe(200)

    // Each user asks for a page of their own. The shared answer is one of the 60 that fit.
    const ofOwnPages = users.flatMap((user) => follow(`${user}`, { firstPage: 1 + user }))
    expect(countOpen(ofOwnPages)).toBe(59)

    // Small callers are still served, also when together they need more than the 6 kB that are left of the
    // 600 kB.
    expect(countOpen(follow("ann", { firstPage: -2, pages: 2 }))).toBe(2)
    const ofSmallCallers = users.flatMap((user) => follow(`small ${user}`, { firstPage: -3 - user }))
    expect(countOpen(ofSmallCallers)).toBe(100)
  }).pipe(withoutLogs)
)

// Such an answer would take memory that counts towards no limit.
it.effect(
  "an answer is dropped if the only remaining subscriber has fallen behind and does not hold it",
  () =>
    Effect.gen(function* () {
      const { countRuns, follow, resize } = yield* start
      // This subscriber is woken for the first change, and does not take its answer. So the second change is
      // not computed for it.
      const behind = follow("eve", { firstPage: 0 })
      yield* resize(1)
      yield* resize(largeBytes)

      // Another subscriber has the large answer computed, and leaves.
      const [passing] = follow("eve", { firstPage: 0 })
      passing!.close()

      // The answer is gone, so the query must run again when the first subscriber catches up.
      const runsBefore = countRuns()
      expect(countOpen(behind)).toBe(1)
      expect(countRuns()).toBe(runsBefore + 1)
    })
)

it.effect(
  "a stream whose answer exceeds the caller's limit fails with Overloaded, locally and remotely",
  () =>
    Effect.gen(function* () {
      const { cluster, resize } = yield* start
      yield* resize(11 * largeBytes)
      for (const pages of [cluster.at("n1"), cluster.remote(Pages, "n1")]) {
        const firstAnswer = Stream.runHead(pages.Page.changes({ page: 0 })).pipe(
          Effect.provideService(Caller.Current, Caller.web("eve"))
        )
        expect(yield* cluster.drive(Effect.flip(firstAnswer))).toMatchObject({
          reason: { _tag: "Overloaded", bound: "liveQueryBytesPerCaller" }
        })
      }
    }).pipe(withoutLogs)
)
