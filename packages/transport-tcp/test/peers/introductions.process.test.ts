/**
 * Tests how nodes exchange their _introductions_. An introduction is a text with which each end of a
 * connection describes itself in the handshake. From it, the other node's handler (`onIntroduced`) decides
 * whether to accept the connection.
 *
 * The sockets are real. `openNode` opens a node's endpoint without Raft. Usually `a` is the node under test,
 * and the test plays its peer `b` on a raw socket (`dialRaw`). `encodeHello` builds the first bytes of such a
 * peer, which hold its introduction and its _attributes_, arbitrary pairs of strings.
 */
import type { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { frame } from "../../src/internal/frames/FrameWriter.ts"
import * as HandshakeFrames from "../../src/internal/peers/HandshakeFrames.ts"
import { a, anyPort, b, dialRaw, encodeHello, openNode, quietly } from "../support/Peers.ts"

/** The required callbacks of a node's handler, for tests that need only the optional ones. */
const ignoringHandler = { onMessage: () => undefined, onPeerLost: () => undefined }

/** Waits until the node has accepted the handshake in which `b` has sent this attribute. */
const awaitHandshake = Effect.fnUntraced(function* (
  node: { readonly attributesOf: (peer: NodeId) => HandshakeFrames.Attributes },
  attribute: string
) {
  while (node.attributesOf(b)[attribute] === undefined) yield* Effect.yieldNow
})

describe("a node's introduction", () => {
  it.live("reaches the peer if it changes during the handshake, from either end", () =>
    Effect.gen(function* () {
      const transportA = yield* TcpTransport.make(anyPort)
      const transportB = yield* TcpTransport.make(anyPort)
      /**
       * Opens a node whose introduction changes right after it has been read for the handshake. Returns the
       * introductions that this node receives.
       */
      const openChangingNode = Effect.fnUntraced(function* (
        transport: TcpTransport.TcpTransport,
        nodeId: NodeId,
        peers: Readonly<Record<string, string>>
      ) {
        const received = yield* Queue.unbounded<string>()
        let calls = 0
        const handler = {
          ...ignoringHandler,
          introduce: () => {
            calls += 1
            return calls === 1 ? "before" : "after"
          },
          onIntroduced: (_peer: NodeId, introduction: string) => {
            Queue.offerUnsafe(received, introduction)
            return undefined
          }
        }
        yield* openNode(transport, nodeId, peers, { handler })
        return received
      })
      const receivedByListener = yield* openChangingNode(transportB, b, {})
      const receivedByDialer = yield* openChangingNode(transportA, a, { b: transportB.address })
      for (const received of [receivedByListener, receivedByDialer])
        assert.deepStrictEqual(
          [yield* Queue.take(received), yield* Queue.take(received)],
          ["before", "after"]
        )
    })
  )
})

// The second process may be a duplicate that was started by accident, or the restarted peer, whose first
// process has died unnoticed. To find out which, the node pings the first before it refuses the second.
describe("two processes with the id of one peer", () => {
  const { Ping, Pong } = HandshakeFrames.frameTypes

  /**
   * Opens the node `a`, and connects the first process of `b`. The node's handler refuses a different
   * introduction while that process is connected. In the result, `accepted` queues the introductions that the
   * handler accepts from now on, and `awaitPing` waits until the first process receives its next ping.
   */
  const connectFirstProcess = Effect.gen(function* () {
    const accepted = yield* Queue.unbounded<string>()
    const transport = yield* TcpTransport.make(anyPort)
    let lastAccepted = ""
    const node = yield* openNode(
      transport,
      a,
      {},
      {
        handler: {
          ...ignoringHandler,
          onIntroduced: (_peer, introduction, isAlsoConnected) => {
            if (isAlsoConnected === true && introduction !== lastAccepted)
              return { detail: "b runs twice", isTemporary: false }
            lastAccepted = introduction
            Queue.offerUnsafe(accepted, introduction)
            return undefined
          }
        }
      }
    )
    const first = yield* dialRaw(
      transport.address,
      encodeHello({ introduction: "first", attributes: { first: "yes" } })
    )
    assert.strictEqual(yield* Queue.take(accepted), "first")
    yield* awaitHandshake(node, "first")
    const awaitPing = Effect.callback<void>((resume) => {
      first.socket.on("data", (chunk: Buffer) => {
        if (chunk.includes(frame(Ping))) resume(Effect.void)
      })
    })
    return { transport, first, accepted, awaitPing }
  })

  it.live("the second is refused if the first still answers", () =>
    Effect.gen(function* () {
      const { awaitPing, first, transport } = yield* connectFirstProcess
      const second = yield* dialRaw(transport.address, encodeHello({ introduction: "second" }))
      yield* awaitPing
      first.socket.write(frame(Pong))
      assert.include((yield* second.closed).toString("latin1"), "b runs twice")
      assert.isFalse(first.socket.closed)
    }).pipe(quietly)
  )

  it.live.each([{ isSecondProcess: true }, { isSecondProcess: false }])(
    "a refused node learns whether it was refused for being the second process: $isSecondProcess",
    ({ isSecondProcess }) =>
      Effect.gen(function* () {
        const transport = yield* TcpTransport.make(anyPort)
        // Here both nodes are real, and `b` refuses `a`.
        const onIntroduced = () => ({ detail: "no", isTemporary: false, isSecondProcess })
        yield* openNode(transport, b, {}, { handler: { ...ignoringHandler, onIntroduced } })
        const refusals = yield* Queue.unbounded<{ detail: string; isSecondProcess: boolean }>()
        const onRefused = (_peer: NodeId, detail: string, isSecond = false) => {
          Queue.offerUnsafe(refusals, { detail, isSecondProcess: isSecond })
        }
        yield* openNode(
          yield* TcpTransport.make(anyPort),
          a,
          { [b]: transport.address },
          { handler: { ...ignoringHandler, onRefused } }
        )
        assert.deepStrictEqual(yield* Queue.take(refusals), { detail: "no", isSecondProcess })
      }).pipe(quietly)
  )

  it.live("the second is accepted if the first ends instead of answering the ping", () =>
    Effect.gen(function* () {
      const { awaitPing, accepted, first, transport } = yield* connectFirstProcess
      yield* dialRaw(transport.address, encodeHello({ introduction: "second" }))
      yield* awaitPing
      assert.strictEqual(Queue.sizeUnsafe(accepted), 0)
      first.socket.destroy()
      assert.strictEqual(yield* Queue.take(accepted), "second")
    }).pipe(quietly)
  )

  it.live("the second is accepted if the first has answered only an earlier ping before it ended", () =>
    Effect.gen(function* () {
      const { awaitPing, accepted, first, transport } = yield* connectFirstProcess
      // The second process dials twice, and each dial makes the node ping the first.
      yield* dialRaw(transport.address, encodeHello({ introduction: "second" }))
      yield* awaitPing
      const latestDial = yield* dialRaw(transport.address, encodeHello({ introduction: "second" }))
      yield* awaitPing

      // The first answers only one of the two pings, and ends. If the node refused the latest dial, the race
      // would yield the refusal.
      first.socket.end(frame(Pong))
      const refusal = Effect.map(latestDial.closed, (bytes) => bytes.toString("latin1"))
      assert.strictEqual(yield* Effect.raceFirst(Queue.take(accepted), refusal), "second")
    }).pipe(quietly)
  )
})
