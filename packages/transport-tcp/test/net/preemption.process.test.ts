/** A socket's events are not lost, wherever the runtime preempts the fiber that dials. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import * as Address from "../../src/internal/net/Address.ts"
import * as SecureSocket from "../../src/internal/tls/SecureSocket.ts"
import { serveRaw } from "../support/Peers.ts"

/** Each of these budgets moves the switches to other steps. */
const budgets = Array.from({ length: 30 }, (_, at) => at + 3)

const dial = (address: string, steps: number) =>
  Effect.fromResult(Address.parse(address)).pipe(
    Effect.orDie,
    Effect.flatMap((target) => SecureSocket.dial(target, { _tag: "Plain", anywhere: false })),
    Effect.provideService(Scheduler.MaxOpsBeforeYield, steps)
  )

it.live("a dial that is preempted every few steps connects to an open port", () =>
  Effect.gen(function* () {
    const address = yield* serveRaw(() => undefined)
    for (const steps of budgets) assert.strictEqual((yield* dial(address, steps)).socket.readyState, "open")
  })
)

it.live("a dial that is preempted every few steps reports a closed port, and does not end the process", () =>
  Effect.gen(function* () {
    for (const steps of budgets) assert.isTrue((yield* Effect.flip(dial("127.0.0.1:1", steps))).isPortClosed)
  })
)
