/** Several groups of two nodes: they share a connection, and do not disturb each other. */
import { GroupId, type NodeId } from "@effect-raft/core/internal/model/NodeId"
import type { HandshakeRefusal } from "@effect-raft/core/RaftTransport"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Exit from "effect/Exit"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import { a, anyPort, b, captureLog, logged, message, openNode, quietly } from "./support/Peers.ts"

const [x, y] = [GroupId.make("x"), GroupId.make("y")]

/** Sockets of this process. A connection between two nodes has two. */
const sockets = () => process.getActiveResourcesInfo().filter((name) => name === "TCPSocketWrap").length

const noSockets = Effect.gen(function* () {
  while (sockets() > 0) yield* Effect.sleep(5)
})

type Node = Effect.Success<ReturnType<typeof openNode>>

/** Sends until a message arrives, in both directions. */
const connect = (one: Node, other: Node) =>
  Effect.gen(function* () {
    while (Queue.sizeUnsafe(one.received) === 0 || Queue.sizeUnsafe(other.received) === 0) {
      one.send(b, message(0))
      other.send(a, message(0))
      yield* Effect.sleep(1)
    }
    // More of them may be under way. Messages arrive in order, so none follows this one.
    const last = message(999)
    one.send(b, last)
    other.send(a, last)
    for (const { received } of [one, other])
      yield* Effect.repeat(Queue.take(received), { until: (taken) => Equal.equals(taken, last) })
  })

/** Two transports. Node a listens, and node b has it as a peer and dials. */
const sites = Effect.gen(function* () {
  const settings = { ...anyPort, keepAliveInterval: 20, idleTimeout: 2000 }
  const [one, other] = [yield* TcpTransport.make(settings), yield* TcpTransport.make(settings)]
  return {
    openA: (groupId: GroupId) => openNode(one, a, {}, { groupId }),
    openB: (groupId: GroupId, options = {}) => openNode(other, b, { a: one.address }, { groupId, ...options })
  }
})

describe("several groups of two nodes", () => {
  it.live("share one connection, on which each receives its own messages", () =>
    Effect.gen(function* () {
      yield* noSockets
      const { openA, openB } = yield* sites
      const [ax, ay] = [yield* openA(x), yield* openA(y)]
      const [bx, by] = [yield* openB(x), yield* openB(y)]
      yield* connect(ax, bx)
      yield* connect(ay, by)
      assert.strictEqual(sockets(), 2)
      for (let round = 1; round <= 100; round++) {
        bx.send(a, message(round))
        by.send(a, message(1000 + round))
      }
      for (let round = 1; round <= 100; round++) {
        assert.deepStrictEqual(yield* Queue.take(ax.received), message(round))
        assert.deepStrictEqual(yield* Queue.take(ay.received), message(1000 + round))
      }
    }).pipe(quietly)
  )

  it.live("a group that the peer opens later is connected then, and the others are not disturbed", () =>
    Effect.gen(function* () {
      yield* noSockets
      const { openA, openB } = yield* sites
      const [by, bx] = [yield* openB(y), yield* openB(x)]
      const ax = yield* openA(x)
      yield* connect(ax, bx)
      // The peer does not run the group, so its messages are dropped at the sender.
      while (by.send(a, message(1))) yield* Effect.sleep(1)
      const ay = yield* openA(y)
      yield* connect(ay, by)
      assert.strictEqual(sockets(), 2)
      assert.deepStrictEqual([Queue.sizeUnsafe(ax.lost), Queue.sizeUnsafe(bx.lost)], [0, 0])
    }).pipe(quietly)
  )

  it.live("the end of one is reported to its peer, and the other continues on the same connection", () =>
    Effect.gen(function* () {
      const { openA, openB } = yield* sites
      const [ax, ay] = [yield* openA(x), yield* openA(y)]
      const scope = yield* Scope.make()
      const bx = yield* Scope.provide(openB(x), scope)
      const by = yield* openB(y)
      yield* connect(ax, bx)
      yield* connect(ay, by)
      yield* Scope.close(scope, Exit.void)
      assert.strictEqual(yield* Queue.take(ax.lost), b)
      assert.isFalse(bx.send(a, message(1)))
      by.send(a, message(2))
      assert.deepStrictEqual(yield* Queue.take(ay.received), message(2))
      assert.deepStrictEqual([Queue.sizeUnsafe(ay.lost), Queue.sizeUnsafe(by.lost)], [0, 0])

      const again = yield* openB(x)
      yield* connect(ax, again)
    }).pipe(quietly)
  )

  it.live("a refusal of one leaves the other connected, and is logged", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      yield* Effect.gen(function* () {
        const { openA, openB } = yield* sites
        const [ax, ay] = [yield* openA(x), yield* openA(y)]
        const refused = yield* Queue.unbounded<string>()
        const bx = yield* openB(x)
        yield* connect(ax, bx)
        yield* openB(y, {
          handler: {
            onMessage: () => undefined,
            onPeerLost: () => undefined,
            onIntroduced: (_peer: NodeId): HandshakeRefusal => ({
              detail: "another cluster",
              isTemporary: false
            }),
            onRefused: (_peer: NodeId, detail: string) => void Queue.offerUnsafe(refused, detail)
          }
        })
        yield* logged(lines, /Warn: No messages of group y with a at 127.*: another cluster/)
        yield* connect(ax, bx)
        assert.strictEqual(Queue.sizeUnsafe(ay.received), 0)
        assert.strictEqual(Queue.sizeUnsafe(bx.lost), 0)
      }).pipe(Effect.provide(layer))
    })
  )

  it.live("a group that the peer does not run is named in a warning after a while", () =>
    Effect.gen(function* () {
      const { layer, lines } = yield* captureLog
      yield* Effect.gen(function* () {
        const settings = {
          ...anyPort,
          keepAliveInterval: 10,
          idleTimeout: 50,
          minReconnectDelay: 1,
          maxReconnectDelay: 2
        }
        const [one, other] = [yield* TcpTransport.make(settings), yield* TcpTransport.make(settings)]
        const ax = yield* openNode(one, a, {}, { groupId: x })
        yield* openNode(other, b, { a: one.address }, { groupId: y })
        yield* logged(lines, /Warn: No connection with a at 127.*: group y is not open there/)
        const bx = yield* openNode(other, b, { a: one.address }, { groupId: x })
        yield* connect(ax, bx)
        yield* logged(lines, /Warn: Group y is not open on a at 127/)
      }).pipe(Effect.provide(layer))
    })
  )
})
