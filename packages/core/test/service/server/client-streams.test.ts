/** The node's side of subscriptions: credit, clients that do not read, and slices. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import {
  type AcceptOptions,
  type ClientAnswer,
  creditOf
} from "../../../src/internal/service/ports/RaftClientTransport.ts"
import { encodeText } from "../../../../../tests/support/fixtures/Journal.ts"
import * as Feed from "../../../../../tests/support/fixtures/Feed.ts"
import type * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { clientTestOf } from "../../support/ClientTest.ts"
import { specificOf } from "../../../src/RaftError.ts"
import { includesSlow } from "../../../../../tools/vitest/Scale.ts"

const feedTest = clientTestOf(Feed.Feed)

type FeedCluster = TestCluster.ClusterOf<typeof Feed.Feed>

/** A connection to the only node. Returns what was answered, and the connection. */
const connect = (cluster: FeedCluster, options: Partial<AcceptOptions> = {}) => {
  const answers: Array<ClientAnswer> = []
  const clientService = cluster.node(cluster.nodeIds[0]!)["~clientService"]
  const connection = clientService.accept({
    machineName: clientService.handshake().machineNames[0]!,
    answer: (answer) => void answers.push(answer),
    ...options
  })
  return {
    ...{ answers, connection },
    subscribe: (id: number, creditBytes: number) =>
      connection.take([{ _tag: "Subscribe", id, creditBytes, request: Feed.requestFrom(0) }])
  }
}

const itemsIn = (answers: ReadonlyArray<ClientAnswer>) =>
  answers.map((answer) =>
    answer._tag === "Item" ? `${answer.id}:${Feed.textOf(answer.bytes)}` : answer._tag
  )

const propose = (cluster: FeedCluster, commands: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    yield* cluster.drive(
      Effect.forEach(commands, (command) => cluster.methods(cluster.nodeIds[0]!).Append({ text: command }), {
        concurrency: "unbounded"
      })
    )
  })

feedTest("the node sends items while the stream has credit", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* propose(cluster, ["a", "b", "c", "d", "e"])
    const { answers, connection, subscribe } = connect(cluster)
    subscribe(7, 0)
    yield* cluster.advance(10)
    assert.deepStrictEqual(answers, [])
    const one = creditOf(new Uint8Array(1))
    connection.take([{ _tag: "Credit", id: 7, creditBytes: 1 }])
    yield* cluster.advance(10)
    assert.deepStrictEqual(itemsIn(answers), ["7:a"])
    connection.take([{ _tag: "Credit", id: 7, creditBytes: one - 1 }])
    yield* cluster.advance(10)
    assert.deepStrictEqual(itemsIn(answers), ["7:a"], "the credit for the first item is only paid back")
    connection.take([{ _tag: "Credit", id: 7, creditBytes: 2 * one }])
    yield* cluster.advance(10)
    assert.deepStrictEqual(itemsIn(answers), ["7:a", "7:b", "7:c"])
    connection.take([
      { _tag: "Cancel", id: 7 },
      { _tag: "Credit", id: 7, creditBytes: 1000 }
    ])
    yield* cluster.advance(10)
    assert.lengthOf(answers, 3)
  })
)

feedTest("no item is taken from the machine while the client does not read", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* propose(cluster, ["a"])
    let isDrained = false
    Feed.counts.takenBytes = 0
    const { answers, connection, subscribe } = connect(cluster, { isDrained: () => isDrained })
    subscribe(1, 1_000_000)
    yield* propose(cluster, ["b"])
    assert.deepStrictEqual([answers, Feed.counts.takenBytes], [[], 0])
    isDrained = true
    connection.resume()
    yield* cluster.advance(10)
    assert.deepStrictEqual(itemsIn(answers), ["1:a", "1:b"])
  })
)

if (includesSlow)
  feedTest("streams take turns, and replies are sent in between", { size: 1 }, (cluster) =>
    Effect.gen(function* () {
      const count = 5000
      yield* propose(
        cluster,
        Array.from({ length: count }, () => "x")
      )
      const greedy = connect(cluster)
      const modest = connect(cluster)
      greedy.subscribe(1, 100_000_000)
      greedy.subscribe(2, 100_000_000)
      modest.subscribe(3, 200)
      const command = encodeText("y")
      greedy.connection.take([{ _tag: "Propose", id: 4, command }])
      yield* cluster.until("everything is sent", () => greedy.answers.length === 2 * (count + 1) + 1)
      const tags = itemsIn(greedy.answers)
      assert.deepStrictEqual(tags.slice(0, 4), ["1:x", "2:x", "1:x", "2:x"])
      assert.isBelow(tags.indexOf("Done"), count, "the reply came before most items")
      assert.lengthOf(modest.answers, 4)
    })
  )

feedTest("a stream cannot be opened twice, and all end when the node stops", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const { answers, subscribe } = connect(cluster)
    subscribe(1, 100)
    subscribe(1, 100)
    assert.isTrue(answers[0]?._tag === "End" && specificOf(answers[0].reason)._tag === "InvalidQuery")
    subscribe(2, 100)
    yield* cluster.stop(cluster.nodeIds[0]!)
    subscribe(3, 100)
    assert.deepStrictEqual(
      answers.slice(1).map((answer) => [answer.id, answer._tag === "End" && answer.reason._tag]),
      [
        [1, "ShuttingDown"],
        [2, "ShuttingDown"],
        [3, "ShuttingDown"]
      ]
    )
  })
)
