/**
 * A storage engine with 256 MiB in three processes, under a steady writer. `TEST_SCALE=8` makes that 2 GiB.
 */
import { readdirSync, rmSync } from "node:fs"
import { join } from "node:path"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { scale } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"

const seedMebibytes = 256 * scale
const until = <E>(condition: Effect.Effect<boolean, E>) =>
  Effect.repeat(condition, { until: (holds) => holds, schedule: Schedule.spaced("500 millis") })

Command.scenario(
  "a compaction, a restart and the rebuild of a follower cause no election, and take little memory",
  () =>
    Effect.gen(function* () {
      const [root, members, http] = [
        yield* Command.temporaryDirectory,
        yield* Command.addresses,
        yield* Command.addresses
      ]
      type NodeId = keyof typeof members
      const processes = new Map<string, Command.Running>()
      const start = Effect.fnUntraced(function* (nodeId: NodeId, name: string = nodeId) {
        const options = { nodeId, members, http: http[nodeId], directory: join(root, nodeId), seedMebibytes }
        const program = join(import.meta.dirname, "engine-node.ts")
        const running = yield* Command.start([JSON.stringify(options)], "", {
          program,
          env: { NODE_OPTIONS: "--expose-gc" }
        })
        processes.set(name, running)
        const isReady = Effect.map(
          Http.request("GET", `http://${http[nodeId]}/readyz`),
          ({ status }) => status === 200
        )
        const [took] = yield* Effect.timed(until(Effect.orElseSucceed(isReady, () => false)))
        yield* Effect.log(`${name} is ready after`, took)
        return running
      })
      const statusOfLeader = Effect.map(
        Http.request("GET", `http://${http.n1}/status`),
        ({ text }) => JSON.parse(text) as { commitIndex: number; role: string; term: number }
      )
      const markOfLeader = () =>
        readdirSync(join(root, "n1/raft")).findLast((name) => name.endsWith(".snapshot"))

      const leader = yield* start("n1")
      const { term } = yield* statusOfLeader
      const [n2, n3] = [yield* start("n2"), yield* start("n3")]
      const mark = markOfLeader()
      yield* until(Effect.sync(() => markOfLeader() !== mark))
      yield* Effect.andThen(Shell.kill([n2]), start("n2", "n2 after a restart"))
      yield* Shell.kill([n3])
      rmSync(join(root, "n3"), { recursive: true })
      yield* start("n3", "n3 when it is rebuilt")

      const { commitIndex, role, ...status } = yield* statusOfLeader
      for (const [name, running] of processes) {
        const samples = Array.from(running.stdout().matchAll(/^memory (\d+) (\d+)$/gm))
        const [heap = 0, rss] = [1, 2].map((at) =>
          Math.round(Math.max(...samples.map((sample) => Number(sample[at]))) / 1e6)
        )
        yield* Effect.log(`${name}: at most ${heap} MB in heap and buffers, and an RSS of ${rss} MB`)
        assert.isTrue(heap > 0 && heap < 300, `${name} has used ${heap} MB`)
      }
      assert.deepStrictEqual([role, status.term], ["Leader", term])
      assert.isAbove(commitIndex, 128)
      assert.notInclude(leader.stdout(), "a write has failed")
    })
)
