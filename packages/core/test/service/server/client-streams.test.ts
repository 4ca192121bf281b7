/**
 * How a node sends the items of a subscription, a _stream_, to a remote client (`ClientStreams.ts` and
 * `ConnectionStreams.ts`).
 *
 * One real node runs on virtual time. Its state machine is `Feed`, which makes each appended text an item.
 * There is no real client and no transport: the test hands requests to the node, and records its answers.
 *
 * A stream's _credit_ is the number of bytes that its client has allowed the node to send. The node sends an
 * item whenever the credit is above zero, so a large item can leave the credit negative.
 */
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

/** The credit that an item of one letter uses: its byte, and 64 bytes of overhead. */
const creditPerItem = creditOf(new Uint8Array(1))

/**
 * Opens a client connection to the only node. `connection.take` hands requests to the node, and `answers`
 * grows as the node answers.
 */
const connect = (cluster: FeedCluster, options: Partial<AcceptOptions> = {}) => {
  const answers: Array<ClientAnswer> = []
  const clientService = cluster.node(cluster.nodeIds[0]!)["~clientService"]
  const connection = clientService.accept({
    machineName: clientService.handshake().machineNames[0]!,
    answer: (answer) => {
      answers.push(answer)
    },
    ...options
  })
  /** Opens a stream of all items, starting with the oldest. */
  const subscribe = ({ creditBytes, id }: { readonly id: number; readonly creditBytes: number }) =>
    connection.take([{ _tag: "Subscribe", id, creditBytes, request: Feed.requestFrom(0) }])
  return { answers, connection, subscribe }
}

/** Describes an item by its stream's id and its text, such as "1:a", and any other answer by its tag. */
const describeAnswers = (answers: ReadonlyArray<ClientAnswer>) =>
  answers.map((answer) =>
    answer._tag === "Item" ? `${answer.id}:${Feed.textOf(answer.bytes)}` : answer._tag
  )

/** Each answer's id, and the reason if the answer ends a stream. Other answers have `false` instead. */
const endsIn = (answers: ReadonlyArray<ClientAnswer>) =>
  answers.map((answer) => [answer.id, answer._tag === "End" && answer.reason._tag])

/** Appends the texts to the feed, and advances the time until they have all been applied. */
const append = (cluster: FeedCluster, texts: ReadonlyArray<string>) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    yield* cluster.drive(
      Effect.forEach(texts, (text) => cluster.methods(cluster.nodeIds[0]!).Append({ text }), {
        concurrency: "unbounded"
      })
    )
  })

feedTest("the node sends items while the stream has credit", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* append(cluster, ["a", "b", "c", "d", "e"])
    const { answers, connection, subscribe } = connect(cluster)
    const id = 7

    // Without credit, nothing is sent.
    subscribe({ id, creditBytes: 0 })
    yield* cluster.advance(10)
    assert.deepStrictEqual(answers, [])

    // One byte is enough for a whole item, which leaves the credit negative.
    connection.take([{ _tag: "Credit", id, creditBytes: 1 }])
    yield* cluster.advance(10)
    assert.deepStrictEqual(describeAnswers(answers), ["7:a"])

    // The rest of that item's credit only brings the stream back to zero.
    connection.take([{ _tag: "Credit", id, creditBytes: creditPerItem - 1 }])
    yield* cluster.advance(10)
    assert.deepStrictEqual(describeAnswers(answers), ["7:a"], "a credit of zero allows no item")

    // Credit for two items yields exactly two.
    connection.take([{ _tag: "Credit", id, creditBytes: 2 * creditPerItem }])
    yield* cluster.advance(10)
    assert.deepStrictEqual(describeAnswers(answers), ["7:a", "7:b", "7:c"])

    // Credit that arrives after the stream was cancelled is ignored.
    connection.take([
      { _tag: "Cancel", id },
      { _tag: "Credit", id, creditBytes: 1000 }
    ])
    yield* cluster.advance(10)
    assert.lengthOf(answers, 3)
  })
)

feedTest("no item is taken from the machine while the client does not read", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* append(cluster, ["a"])
    Feed.counts.takenBytes = 0

    // The stream has plenty of credit, but the transport reports that earlier answers are still unread.
    let isDrained = false
    const { answers, connection, subscribe } = connect(cluster, { isDrained: () => isDrained })
    subscribe({ id: 1, creditBytes: 1_000_000 })
    yield* append(cluster, ["b"])
    assert.deepStrictEqual(answers, [])
    assert.strictEqual(Feed.counts.takenBytes, 0)

    // The client has caught up.
    isDrained = true
    connection.resume()
    yield* cluster.advance(10)
    assert.deepStrictEqual(describeAnswers(answers), ["1:a", "1:b"])
  })
)

if (includesSlow)
  feedTest(
    "streams with a long backlog take turns, and a command's reply is sent between their items",
    { size: 1 },
    (cluster) =>
      Effect.gen(function* () {
        // Sending this many items takes the node several time slices.
        const backlog = 5000
        yield* append(
          cluster,
          Array.from({ length: backlog }, () => "x")
        )

        // One client opens two streams with credit for everything, and sends a command. Another client opens
        // a stream with little credit.
        const greedy = connect(cluster)
        const modest = connect(cluster)
        greedy.subscribe({ id: 1, creditBytes: 100_000_000 })
        greedy.subscribe({ id: 2, creditBytes: 100_000_000 })
        modest.subscribe({ id: 3, creditBytes: 200 })
        greedy.connection.take([{ _tag: "Propose", id: 4, command: encodeText("y") }])

        // Both streams get the backlog and the item "y". The one further answer is the command's reply.
        const itemsPerStream = backlog + 1
        yield* cluster.until("everything is sent", () => greedy.answers.length === 2 * itemsPerStream + 1)
        const received = describeAnswers(greedy.answers)
        assert.deepStrictEqual(received.slice(0, 4), ["1:x", "2:x", "1:x", "2:x"])
        assert.isBelow(received.indexOf("Done"), backlog, "the reply came before most items")
        // Three items use 195 of the 200 bytes, and the rest allows a fourth.
        assert.lengthOf(modest.answers, 4)
      })
  )

feedTest("a second stream with the same id is refused, and the first stays open", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const { answers, subscribe } = connect(cluster)
    subscribe({ id: 1, creditBytes: 100 })
    subscribe({ id: 1, creditBytes: 100 })
    const [refusal] = answers
    assert(refusal?._tag === "End")
    assert.strictEqual(specificOf(refusal.reason)._tag, "InvalidQuery")

    // Only an open stream is told that the node stops.
    yield* cluster.stop(cluster.nodeIds[0]!)
    assert.deepStrictEqual(endsIn(answers.slice(1)), [[1, "ShuttingDown"]])
  })
)

feedTest("a node that stops ends all open streams, and refuses new ones", { size: 1 }, (cluster) =>
  Effect.gen(function* () {
    yield* cluster.awaitLeader()
    const { answers, subscribe } = connect(cluster)
    subscribe({ id: 1, creditBytes: 100 })
    subscribe({ id: 2, creditBytes: 100 })
    yield* cluster.stop(cluster.nodeIds[0]!)
    subscribe({ id: 3, creditBytes: 100 })
    assert.deepStrictEqual(endsIn(answers), [
      [1, "ShuttingDown"],
      [2, "ShuttingDown"],
      [3, "ShuttingDown"]
    ])
  })
)
