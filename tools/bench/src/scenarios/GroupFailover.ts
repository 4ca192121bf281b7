/**
 * 32 groups on three processes under exactly-once load. A node is killed and returns. Fails unless the leaders end up spread
 * evenly again, no call has failed, and each was applied once.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as GroupCluster from "../groups/GroupCluster.ts"
import { BenchFailed, type Scenario } from "../Scenario.ts"

const count = 32
const callers = 32

export const groupFailover: Scenario = {
  name: "group-failover",
  summary: "the leaders of 32 groups before a kill -9, after it, and after the node's return",
  defaults: { rounds: 1, seconds: 3 },
  layout: {
    columns: [
      ...["n1", "n2", "n3"].map((figure) => ({ figure, title: `${figure} leads`, decimals: 0 })),
      { figure: "seconds", title: "after s", decimals: 1 },
      { figure: "acknowledged", title: "calls so far", decimals: 0 },
      { figure: "failed", title: "failed", decimals: 0 }
    ]
  },
  run: Effect.fnUntraced(
    function* (bench) {
      const cluster = yield* GroupCluster.start({ directory: bench.directory, count, processPer: "node" })
      const calls = { acknowledged: 0, failed: 0 }
      let isOver = false
      const call = Effect.matchEffect(cluster.put, {
        onSuccess: () => Effect.sync(() => calls.acknowledged++),
        onFailure: ({ message }) => Effect.map(Console.error(message), () => calls.failed++)
      })
      const load = yield* Effect.forkScoped(
        Effect.replicateEffect(Effect.repeat(call, { until: () => isOver }), callers, {
          concurrency: "unbounded"
        })
      )

      const step = Effect.fnUntraced(function* (
        moment: string,
        leaders: Effect.Effect<ReadonlyArray<number>, BenchFailed>
      ) {
        const startMillis = performance.now()
        const spread = Object.fromEntries((yield* leaders).map((led, at) => [`n${at + 1}`, led]))
        const seconds = (performance.now() - startMillis) / 1000
        yield* Effect.sleep(bench.seconds * 1000)
        const figures = { ...spread, seconds, ...calls }
        yield* bench.report({ subject: "effect-raft", case: { moment }, round: 1, figures })
      })
      const victim = cluster.processes[0]!
      yield* step("start", cluster.untilEven)
      yield* step(
        "kill -9 of n1",
        Effect.andThen(
          victim.kill("SIGKILL"),
          cluster.untilLeaders(() => true)
        )
      )
      yield* victim.start
      yield* step("return of n1", cluster.untilEven)

      isOver = true
      yield* Fiber.join(load)
      const applied = yield* cluster.appliedPuts
      const message = `${calls.acknowledged} calls were acknowledged, ${applied} applied, and ${calls.failed} failed.`
      return calls.failed === 0 && applied === calls.acknowledged
        ? message
        : yield* new BenchFailed({ message })
    },
    Effect.mapError(({ message }) => new BenchFailed({ message }))
  )
}
