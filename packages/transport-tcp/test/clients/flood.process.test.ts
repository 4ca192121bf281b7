/** However many requests arrive at once, the event loop still runs, and none of them is forgotten. */
import type { RaftClientService } from "@effect-raft/core/unstable"
import { sliceMillis } from "@effect-raft/core/internal/util/TimeSlice"
import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { clientService, listen, machineName, welcome } from "../support/SilentNode.ts"
import { makePlainTransport, makeServer } from "../support/ClientLayers.ts"

const [clients, requestsEach] = [4, 2000]

it.live("a burst of requests from several clients is passed on in time slices, in order", () =>
  Effect.gen(function* () {
    const idsOfClients: Array<Array<number>> = []
    let [taken, mostInOneTick] = [0, 0]
    const slowNode: RaftClientService["Service"] = {
      ...clientService,
      accept: (client) => {
        const ids: Array<number> = []
        idsOfClients.push(ids)
        return {
          ...clientService.accept(client),
          take: (requests) => {
            ids.push(...requests.map(({ id }) => id))
            taken += requests.length
            Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, sliceMillis + 1)
          }
        }
      }
    }
    const endpoint = yield* listen({}, slowNode)
    const handler = { onAnswers: () => undefined, onLost: () => undefined }
    const connect = Effect.runSync(makePlainTransport()).connect({
      ...welcome,
      machineName,
      endpoint,
      handler
    })
    const ids = Array.from({ length: requestsEach }, (_, id) => id)
    for (const { send } of yield* Effect.replicateEffect(connect, clients))
      for (const id of ids) send({ _tag: "Propose", id, command: Uint8Array.of(1) })

    for (let before = 0; before < clients * requestsEach; before = taken) {
      yield* Effect.yieldNow
      mostInOneTick = Math.max(mostInOneTick, taken - before)
    }
    assert.isAtMost(mostInOneTick, 512)
    assert.deepStrictEqual(
      idsOfClients,
      Array.from({ length: clients }, () => ids)
    )
  })
)

/** Closes a group as soon as requests have reached it. Returns how many answers the client gets. */
const answersBeforeClose = Effect.fnUntraced(function* (isAnswering: boolean) {
  const [hasArrived, lost] = [yield* Deferred.make<void>(), yield* Deferred.make<void>()]
  const { address, listener } = yield* makeServer({ listen: "127.0.0.1:0" })
  const scope = yield* Scope.fork(yield* Effect.scope)
  const group: RaftClientService["Service"] = {
    ...clientService,
    accept: (client) => ({
      ...clientService.accept(client),
      take: (requests) => {
        Deferred.doneUnsafe(hasArrived, Effect.void)
        if (isAnswering)
          setImmediate(() =>
            requests.forEach(({ id }) => client.answer({ _tag: "Done", id, bytes: Uint8Array.of(1) }))
          )
      }
    })
  }
  yield* Scope.provide(listener.serve(group), scope)
  let answered = 0
  const { send } = yield* (yield* makePlainTransport()).connect({
    ...welcome,
    machineName,
    endpoint: address,
    handler: {
      onAnswers: (answers) => void (answered += answers.length),
      onLost: () => void Deferred.doneUnsafe(lost, Effect.void)
    }
  })
  for (let id = 0; id < requestsEach; id++) send({ _tag: "Propose", id, command: Uint8Array.of(1) })
  yield* Deferred.await(hasArrived)
  yield* Scope.close(scope, Exit.void)
  yield* Deferred.await(lost)
  return answered
})

it.live("a group that closes first answers the requests that have arrived", () =>
  Effect.map(answersBeforeClose(true), (answered) => assert.strictEqual(answered, requestsEach))
)

it.live("a group closes although requests stay unanswered", () =>
  Effect.map(answersBeforeClose(false), (answered) => assert.strictEqual(answered, 0))
)
