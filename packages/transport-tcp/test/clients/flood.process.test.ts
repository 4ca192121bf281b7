/**
 * Tests a node's listener for clients when thousands of requests arrive at once. It must pass them to the
 * node in _time slices_ of a few milliseconds, between which the event loop runs, or the node's heartbeats
 * would be late. If the node stops during such a burst, the requests that have arrived must still get their
 * answers.
 *
 * The listener, the clients' transports and the sockets are real, and the node is fake.
 */
import type { RaftClientService } from "@effect-raft/core/unstable"
import { sliceMillis } from "@effect-raft/core/internal/util/TimeSlice"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { clientService, listen, machineName, nodeHandshake } from "../support/SilentNode.ts"
import { makePlainTransport, makeServer } from "../support/ClientLayers.ts"

const clientCount = 4
const requestsPerClient = 2000

/**
 * The listener passes on at most this many requests at a time (the same constant in `ClientConnections.ts`).
 */
const maxBatchRequests = 256

/** Blocks the whole thread, as a slow state machine would. */
const blockThread = (millis: number): void => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, millis)
}

it.live("a burst from several clients reaches the node in order, at most two batches per tick", () =>
  Effect.gen(function* () {
    // The node records the ids of each client's requests, and uses up a whole time slice for each batch.
    const idsByClient: Array<Array<number>> = []
    let takenCount = 0
    const slowNode: RaftClientService["Service"] = {
      ...clientService,
      accept: (client) => {
        const ids: Array<number> = []
        idsByClient.push(ids)
        return {
          ...clientService.accept(client),
          take: (requests) => {
            ids.push(...requests.map(({ id }) => id))
            takenCount += requests.length
            blockThread(sliceMillis + 1)
          }
        }
      }
    }
    const endpoint = yield* listen({}, slowNode)

    // All clients connect, and then send all their requests at once.
    const handler = { onAnswers: () => undefined, onLost: () => undefined }
    const connect = Effect.runSync(makePlainTransport()).connect({
      ...nodeHandshake,
      machineName,
      endpoint,
      handler
    })
    const sentIds = Array.from({ length: requestsPerClient }, (_, id) => id)
    const connections = yield* Effect.replicateEffect(connect, clientCount)
    for (const { send } of connections) {
      for (const id of sentIds) send({ _tag: "Propose", id, command: Uint8Array.of(1) })
    }

    // This fiber runs once per tick of the event loop, and sees how many requests the node took in between.
    let mostInOneTick = 0
    while (takenCount < clientCount * requestsPerClient) {
      const takenBefore = takenCount
      yield* Effect.yieldNow
      mostInOneTick = Math.max(mostInOneTick, takenCount - takenBefore)
    }
    assert.isAtMost(mostInOneTick, 2 * maxBatchRequests)
    assert.deepStrictEqual(
      idsByClient,
      Array.from({ length: clientCount }, () => sentIds)
    )
  })
)

/**
 * Sends a burst of requests, and stops serving the node as soon as the first of them have reached it. The
 * node answers each request a tick later, or never. Returns how many answers the client got before its
 * connection ended.
 */
const stopDuringBurst = Effect.fnUntraced(function* ({ isAnswering }: { readonly isAnswering: boolean }) {
  const hasArrived = yield* Deferred.make<void>()
  const lost = yield* Deferred.make<void>()
  const { address, listener } = yield* makeServer({ listen: "127.0.0.1:0" })
  const nodeScope = yield* Scope.fork(yield* Effect.scope)
  const node: RaftClientService["Service"] = {
    ...clientService,
    accept: (client) => ({
      ...clientService.accept(client),
      take: (requests) => {
        Deferred.doneUnsafe(hasArrived, Effect.void)
        if (!isAnswering) return
        setImmediate(() => {
          for (const { id } of requests) client.answer({ _tag: "Done", id, bytes: Uint8Array.of(1) })
        })
      }
    })
  }
  yield* Scope.provide(listener.serve(node), nodeScope)

  let answerCount = 0
  const transport = yield* makePlainTransport()
  const { send } = yield* transport.connect({
    ...nodeHandshake,
    machineName,
    endpoint: address,
    handler: {
      onAnswers: (answers) => {
        answerCount += answers.length
      },
      onLost: () => {
        Deferred.doneUnsafe(lost, Effect.void)
      }
    }
  })
  for (let id = 0; id < requestsPerClient; id++) send({ _tag: "Propose", id, command: Uint8Array.of(1) })

  yield* Deferred.await(hasArrived)
  yield* Scope.close(nodeScope, Exit.void)
  yield* Deferred.await(lost)
  return answerCount
})

it.live("when a node stops during a burst, the client gets all answers before its connection ends", () =>
  Effect.gen(function* () {
    assert.strictEqual(yield* stopDuringBurst({ isAnswering: true }), requestsPerClient)
  })
)

it.live("when a node stops without answering a burst, the client's connection ends all the same", () =>
  Effect.gen(function* () {
    assert.strictEqual(yield* stopDuringBurst({ isAnswering: false }), 0)
  })
)
