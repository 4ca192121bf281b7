/**
 * Effect preempts a fiber after a number of operations. If that happened between opening a socket and adding
 * its listeners, the dial would miss the event `connect` and hang, or an unhandled `error` would end the
 * process. These tests dial real ports with very low limits on the operations, so that the fiber is preempted
 * at many different points.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import * as Address from "../../src/internal/net/Address.ts"
import * as SecureSocket from "../../src/internal/tls/SecureSocket.ts"
import { serveRaw } from "../support/Peers.ts"

/** The values of `MaxOpsBeforeYield` to try, from 3 to 32. Each preempts the dial at different points. */
const operationLimits = Array.from({ length: 30 }, (_, index) => index + 3)

const dial = (address: string, maxOperations: number) =>
  Effect.fromResult(Address.parse(address)).pipe(
    Effect.orDie,
    Effect.flatMap((target) => SecureSocket.dial(target, { _tag: "Plain", anywhere: false })),
    Effect.provideService(Scheduler.MaxOpsBeforeYield, maxOperations)
  )

it.live("a dial that is preempted every few steps connects to an open port", () =>
  Effect.gen(function* () {
    const address = yield* serveRaw(() => undefined)
    for (const limit of operationLimits) {
      const { socket } = yield* dial(address, limit)
      assert.strictEqual(socket.readyState, "open")
    }
  })
)

it.live("a dial that is preempted every few steps reports a closed port, and does not end the process", () =>
  Effect.gen(function* () {
    // Nothing listens at port 1. An unhandled `error` event would make Vitest fail the run.
    for (const limit of operationLimits) {
      const error = yield* Effect.flip(dial("127.0.0.1:1", limit))
      assert.isTrue(error.isPortClosed)
    }
  })
)
