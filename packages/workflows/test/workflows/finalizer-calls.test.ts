/** Tests a compensation that starts a child. `late-interrupts.slow.test.ts` tests the steps of finalizers. */
import { expect, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { Activity, DurableDeferred, Workflow } from "effect/workflow"
import * as Releases from "../support/Releases.ts"
import { byId, drive, Order, provideNode, show } from "../support/Releases.ts"

const Refund = Workflow.make("Refund", byId)
const Silence = DurableDeferred.make("silence")

it.effect.each(["failed", "interrupted"])(
  "the replay of a workflow that ends as %s does not interrupt the child that its compensation has started",
  (state) =>
    Effect.gen(function* () {
      const app = Releases.make()
      const compensate = () => Effect.andThen(app.step("notify"), Refund.execute({ id: "1" }))
      const end = state === "failed" ? Effect.fail("sold out") : DurableDeferred.await(Silence)
      const release = (callBank: Effect.Effect<void>) =>
        Layer.merge(
          Order.toLayer(() => Effect.andThen(Workflow.withCompensation(app.step("charge"), compensate), end)),
          Refund.toLayer(() =>
            Effect.andThen(Activity.make({ name: "bank", execute: callBank }), app.step("refund"))
          )
        )

      // The runner stops while the child waits for the bank.
      const startCompensation = Effect.gen(function* () {
        const id = yield* Order.execute({ id: "1" }, { discard: true })
        yield* Effect.sleep("1 second")
        if (state === "interrupted") yield* Order.interrupt(id)
        return yield* Effect.delay(Effect.succeed(id), "1 second")
      })
      const id = yield* Releases.whileTimePasses(app.during(release(Effect.never), startCompensation))
      expect(app.done).toEqual(["charge", "notify"])

      const slowBank = Effect.sleep("1 second")
      const ended = yield* app.during(release(slowBank), Effect.andThen(drive(Effect.void), show(id)))
      expect(app.done).toEqual(["charge", "notify", "refund"])
      expect(ended).toMatchObject({ state })
    }).pipe(provideNode)
)
