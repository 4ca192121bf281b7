/** The state machines of `node.ts`. */
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"

export class Orders extends StateMachine.Service<Orders>()("app/Orders", {
  state: Schema.Int,
  initial: 0,
  jobs: { Charge: { payload: { card: Schema.String } } },
  commands: {
    /** Schedules a job, a command, and a command that operators cannot cancel, which are due in this order. */
    Place: {
      payload: { card: Schema.String },
      apply: (placed, { card }, meta) => {
        meta.schedule("Charge", { card }, { key: `charge ${card}` })
        meta.schedule("Close", {}, { after: "1 hour" })
        meta.schedule("Close", {}, { after: "1 day", cancellable: false })
        return { state: placed + 1 }
      }
    },
    Close: { apply: (placed) => ({ state: placed - 1 }) }
  }
}) {}

export const layerFailingJobs = Orders.layerJobs({
  Charge: ({ card }) => Effect.fail(new Error(`the card ${card} was declined`))
})

const structure: StateMachine.Structure<{ total: number }> = {
  snapshot: ({ total }) => [Uint8Array.of(total)],
  restore: () => {
    const restored = { total: 0 }
    return { add: (chunk) => void (restored.total = chunk[0]!), finish: () => restored }
  }
}

export class Visits extends StateMachine.Service<Visits>()("app/Visits", {
  state: structure,
  initial: () => ({ total: 0 }),
  commands: {
    Count: {
      success: Schema.Int,
      apply: (state) => {
        state.total += 1
        return { state, success: state.total }
      }
    },
    Break: {
      apply: () => {
        throw new Error("as asked")
      }
    }
  }
}) {}
