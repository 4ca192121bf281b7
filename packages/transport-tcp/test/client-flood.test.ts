/** However many requests arrive at once, the event loop still runs, and with it the node's heartbeats. */
import type { RaftClientService } from "@effect-raft/core/RaftClientTransport"
import { sliceMillis } from "@effect-raft/core/model/TimeSlice"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { clientService, listen, welcome } from "./support/SilentNode.ts"

const [clients, requestsEach] = [4, 2000]

it.live("a burst of requests from several clients is passed on in time slices, in order", () =>
  Effect.gen(function* () {
    const idsOfClients: Array<Array<number>> = []
    let [taken, mostInOneTurn] = [0, 0]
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
    const connect = TcpClientTransport.make().connect({ ...welcome, endpoint, handler })
    const ids = Array.from({ length: requestsEach }, (_, id) => id)
    for (const { send } of yield* Effect.replicateEffect(connect, clients))
      for (const id of ids) send({ _tag: "Propose", id, command: Uint8Array.of(1) })

    for (let before = 0; before < clients * requestsEach; before = taken) {
      yield* Effect.yieldNow
      mostInOneTurn = Math.max(mostInOneTurn, taken - before)
    }
    assert.isAtMost(mostInOneTurn, 512)
    assert.deepStrictEqual(
      idsOfClients,
      Array.from({ length: clients }, () => ids)
    )
  })
)
