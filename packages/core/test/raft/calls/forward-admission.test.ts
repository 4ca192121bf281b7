/**
 * Tests `ForwardAdmission`, which lets a follower forward commands only while the _window_ of its link to the
 * leader has capacity. There is no link: the tests say when a command is sent and when it has arrived. The
 * time stands still.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { minWindowBytes } from "../../../src/internal/raft/calls/ByteWindow.ts"
import * as ForwardAdmission from "../../../src/internal/raft/calls/ForwardAdmission.ts"
import { follower } from "../../support/consensus/Harness.ts"

/** One such command fills the window of a new link. */
const payload = new Uint8Array(minWindowBytes)

/** Makes an admission whose window is full, because the command with the request id 1 is on the link. */
const makeFull = () => {
  const { state } = follower({ term: 2 })
  const nowMillis = () => 0
  const ignoreRefusals = () => {}
  const admission = ForwardAdmission.make(() => state, nowMillis, ignoreRefusals)
  admission.onSent(admission.tryAdmit(payload)!, 1)
  return admission
}

it("while the window is full, a new command is not admitted, although no other is waiting", () => {
  const admission = makeFull()
  assert.isUndefined(admission.tryAdmit(payload))
  admission.onArrived(1)
  assert.isDefined(admission.tryAdmit(payload))
})

it.effect("while the window is full, commands wait, and an arrival admits only those that fit", () =>
  Effect.gen(function* () {
    const admission = makeFull()
    const waiting = yield* Effect.replicateEffect(
      Effect.forkChild(admission.awaitCapacity({ kind: "Command", machine: 1, payload }), {
        startImmediately: true
      }),
      3
    )
    const areAdmitted = () => waiting.map((fiber) => fiber.pollUnsafe()?._tag === "Success")
    assert.deepEqual(areAdmitted(), [false, false, false])

    admission.onArrived(1)
    yield* Effect.yieldNow
    assert.deepEqual(areAdmitted(), [true, false, false])
  })
)
