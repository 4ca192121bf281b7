/** The answers that live queries keep are bounded in bytes, for each caller and for the node. */
import * as Caller from "@effect-raft/core/Caller"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { expect, it } from "@effect/vitest"
import { Effect, Result, Schema, Stream } from "effect"
import * as SqlMachine from "../../src/SqlMachine.ts"
import { withLog } from "../support/Scripts.ts"

class Pages extends SqlMachine.Service<Pages>()("test/Pages", {
  migrations: ["CREATE TABLE size (n INT); INSERT INTO size VALUES (0)"],
  commands: {
    Resize: {
      payload: { n: Schema.Int },
      apply: (sql, { n }) => void sql.execute("UPDATE size SET n = ?", [n])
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

/** A caller has space for ten answers of this size. */
const n = 9_900

const start = Effect.gen(function* () {
  const cluster = yield* TestCluster.make(Pages, {
    size: 1,
    seed: "1",
    config: { maxLiveQueryBytes: 800_000 }
  })
  const resize = (to: number) => Effect.andThen(cluster.client.Resize({ n: to }), cluster.advance(10))
  yield* resize(0)
  const { machine, replica } = cluster.hosted("n1")
  /** Subscribes to these pages, and takes the first answers. */
  const follow = (user: string | null, first: number, count = 1) =>
    Array.from({ length: count }, (_, at) => {
      const query = { _tag: "Page", page: first + at }
      const subscription = replica
        .liveQueries()
        .follow(machine.query.encode(query), Caller.web(user), () => {})
      const isOpen = () => Result.isSuccess(Result.try(() => subscription.next()))
      isOpen()
      return { isOpen, close: () => subscription.close() }
    })
  const countOpen = (all: ReturnType<typeof follow>) => all.filter(({ isOpen }) => isOpen()).length
  return { cluster, resize, follow, countOpen, countRuns: () => replica.liveQueries().runs.get("Page")! }
})

it.effect("answers that grow count at once, although their subscriber never reads them", () =>
  withLog(
    Effect.fnUntraced(function* (lines) {
      const { countOpen, follow, resize } = yield* start
      const all = follow("eve", 0, 100)
      yield* resize(n)
      expect(lines.filter((line) => line.includes("liveQueryBytesPerCaller"))).toHaveLength(1)
      expect([countOpen(all), countOpen(follow("ann", 200, 5))]).toEqual([10, 5])
      for (const { close } of all) close()
      expect(countOpen(follow("eve", 300, 20))).toBe(10)
    })
  )
)

it.effect("a shared answer counts once, and many accounts leave space for small answers", () =>
  withLog(
    Effect.fnUntraced(function* () {
      const { countOpen, follow, resize } = yield* start
      yield* resize(n)
      const users = Array.from({ length: 100 }, (_, at) => at)
      expect(countOpen(users.flatMap((user) => [...follow(`${user}`, 0), ...follow(null, 0)]))).toBe(200)
      expect(countOpen(users.flatMap((user) => follow(`${user}`, 1 + user)))).toBe(59)
      expect(countOpen(follow("ann", -2, 2))).toBe(2)
    })
  )
)

it.effect("an answer is dropped when only subscribers remain for whom it does not count", () =>
  Effect.gen(function* () {
    const { countOpen, countRuns, follow, resize } = yield* start
    const behind = follow("eve", 0)
    yield* Effect.andThen(resize(1), resize(n))
    follow("eve", 0)[0]!.close()
    const runs = countRuns()
    expect([countOpen(behind), countRuns()]).toEqual([1, runs + 1])
  })
)

it.effect("in the node's process and in a remote client, the stream fails with Overloaded", () =>
  withLog(
    Effect.fnUntraced(function* () {
      const { cluster, resize } = yield* start
      yield* resize(11 * n)
      for (const pages of [cluster.at("n1"), cluster.remote(Pages, "n1")]) {
        const first = Stream.runHead(pages.Page.changes({ page: 0 })).pipe(
          Effect.provideService(Caller.Current, Caller.web("eve"))
        )
        expect(yield* cluster.drive(Effect.flip(first))).toMatchObject({
          reason: { bound: "liveQueryBytesPerCaller" }
        })
      }
    })
  )
)
