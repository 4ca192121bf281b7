/**
 * Tests that a large state in a storage engine of the user's own (`OnDiskRaft`) neither stalls a node nor
 * passes through its memory as a whole. The three nodes are real processes of `engine-node.ts`, with LevelDB
 * and the default timeouts. n1 creates the cluster with a state of 128 MiB, leads it, and writes steadily.
 * `TEST_SCALE=16` makes the state 2 GiB.
 */
import { readdirSync, rmSync } from "node:fs"
import { join } from "node:path"
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scale } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"

const seedMebibytes = 128 * scale

/** The most that a node may use for its heap and buffers, at any scale. The whole state would not fit. */
const maxHeapMegabytes = 150

const peakMegabytes = (bytes: ReadonlyArray<number>) => Math.round(Math.max(...bytes) / 1e6)

/** The peaks of the lines `memory HEAP_AND_BUFFERS RSS` in a node's output, in megabytes. */
const findPeakMemory = (output: string) => {
  const samples = Array.from(output.matchAll(/^memory (\d+) (\d+)$/gm))
  return {
    heap: peakMegabytes(samples.map((sample) => Number(sample[1]))),
    rss: peakMegabytes(samples.map((sample) => Number(sample[2])))
  }
}

Command.scenario(
  "a compaction, a restart and the rebuild of a follower cause no election, and take little memory",
  () =>
    Effect.gen(function* () {
      const root = yield* Command.temporaryDirectory
      const members = yield* Command.addresses
      const http = yield* Command.addresses
      type NodeId = keyof typeof members

      /** All processes that were started, by the names under which the test reports them. */
      const processes = new Map<string, Command.Running>()
      /** Starts a node, and waits until it is ready. */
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
        const [took] = yield* Effect.timed(Command.until(Effect.orElseSucceed(isReady, () => false)))
        yield* Effect.log(`${name} is ready after`, took)
        return running
      })
      const statusOfLeader = Effect.map(
        Http.request("GET", `http://${http.n1}/status`),
        ({ text }) => JSON.parse(text) as { commitIndex: number; role: string; term: number }
      )
      /**
       * The name of the leader's newest snapshot file, which changes with each compaction. The state is
       * already on disk, so the file only records up to which index it is durable.
       */
      const findLeaderSnapshot = () =>
        readdirSync(join(root, "n1/raft")).findLast((name) => name.endsWith(".snapshot"))

      // n1 creates the cluster. n2 and n3 start empty, and get the state from it.
      const leader = yield* start("n1")
      const before = yield* statusOfLeader
      const n2 = yield* start("n2")
      const n3 = yield* start("n3")

      // The steady writes make the leader compact its log.
      const earlierSnapshot = findLeaderSnapshot()
      yield* Command.until(Effect.sync(() => findLeaderSnapshot() !== earlierSnapshot))

      // n2 is killed, and restarts with its data.
      yield* Effect.andThen(Shell.kill([n2]), start("n2", "n2 after a restart"))

      // n3 loses its data, and is rebuilt.
      yield* Shell.kill([n3])
      rmSync(join(root, "n3"), { recursive: true })
      yield* start("n3", "n3 when it is rebuilt")

      const after = yield* statusOfLeader
      for (const [name, running] of processes) {
        const { heap, rss } = findPeakMemory(running.stdout())
        yield* Effect.log(`${name}: at most ${heap} MB in heap and buffers, and an RSS of ${rss} MB`)
        // The lower bound fails if the node has reported nothing.
        assert.isTrue(heap > 0 && heap < maxHeapMegabytes, `${name} has used ${heap} MB`)
      }
      assert.deepStrictEqual([after.role, after.term], ["Leader", before.term])
      // The writer has really run: 128 entries are eight seconds of its writes.
      assert.isAbove(after.commitIndex, 128)
      assert.notInclude(leader.stdout(), "a write has failed")
    })
)
