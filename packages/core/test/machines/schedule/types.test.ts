/**
 * Tests the types of `meta.schedule`, of `layerJobs`, and of the layers for several state machines. The
 * compiler makes these checks, so a failure shows in the type check, and not when the tests run.
 */
import { expectTypeOf, it } from "vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import type * as RaftNode from "../../../src/RaftNode.ts"
import * as StateMachine from "../../../src/StateMachine.ts"
import { Orders } from "../../support/Orders.ts"

/**
 * The handler of `Deposit` is itself a test: it may schedule any command or job, but only with valid
 * arguments.
 */
class Bank extends StateMachine.Service<Bank>()("test/Bank", {
  state: Schema.Int,
  initial: 0,
  jobs: { Notify: { payload: { to: Schema.String } }, Audit: {} },
  commands: {
    Deposit: {
      payload: { by: Schema.Int },
      apply: (total, { by }, meta) => {
        meta.schedule("Deposit", { by }, { after: "1 day" })
        meta.schedule("Interest", {})
        meta.schedule("Notify", { to: "ann" })
        meta.schedule("Audit", {})
        // @ts-expect-error no such name
        meta.schedule("Intrest", {})
        // @ts-expect-error a query
        meta.schedule("Balance", {})
        // @ts-expect-error the payload of another name
        meta.schedule("Notify", { by })
        // @ts-expect-error a field of the wrong type
        meta.schedule("Deposit", { by: "1" })
        // @ts-expect-error not a duration
        meta.schedule("Interest", {}, { after: "soon" })
        return { state: total + by }
      }
    },
    Interest: { apply: (total) => ({ state: total + 1 }) }
  },
  queries: { Balance: { success: Schema.Int, read: (total) => total } }
}) {}

/** A service that a job's handler needs. */
class Mailer extends Context.Service<Mailer, { readonly send: (to: string) => Effect.Effect<void> }>()(
  "Mailer"
) {}

it("layerJobs needs the node and what the handlers need, except a Scope", () => {
  const jobs = Bank.layerJobs({
    Notify: ({ to }) => Mailer.use((mailer) => mailer.send(to)),
    Audit: () => Effect.scope
  })
  expectTypeOf<Layer.Services<typeof jobs>>().toEqualTypeOf<RaftNode.Of<Bank> | Mailer>()
})

it("layerMemory for a list provides each state machine, its Node, and one RaftNode", () => {
  const node = StateMachine.layerMemory([Bank, Orders])
  expectTypeOf<Layer.Success<typeof node>>().toEqualTypeOf<
    Bank | Orders | RaftNode.Of<Bank> | RaftNode.Of<Orders> | RaftNode.RaftNode
  >()
})

it("layerClient for a list provides only the state machines", () => {
  const client = StateMachine.layerClient([Bank, Orders], { endpoints: [] })
  expectTypeOf<Layer.Success<typeof client>>().toEqualTypeOf<Bank | Orders>()
})

it("layerJobs accepts only the fields of a lane, for the jobs that exist", () => {
  const handlers = { Notify: () => Effect.void, Audit: () => Effect.void }
  Bank.layerJobs(handlers, {
    lanes: {
      Notify: (payload) => {
        expectTypeOf(payload).toEqualTypeOf<{ readonly to: string }>()
        return { key: payload.to, limit: 4, perSecond: 10, priority: 1 }
      },
      Audit: (): StateMachine.Lane => ({})
    }
  })
  Bank.layerJobs(handlers, { lanes: undefined, concurrency: 1 })
  Bank.layerJobs(handlers, { lanes: { Notify: ({ to }) => (to === "" ? { priority: 1 } : { key: to }) } })
  // @ts-expect-error a misspelt field beside a right one
  Bank.layerJobs(handlers, { lanes: { Notify: ({ to }) => ({ key: to, limt: 4 }) } })
  // @ts-expect-error a misspelt field in one of two results
  Bank.layerJobs(handlers, { lanes: { Notify: ({ to }) => (to === "" ? {} : { key: to, limt: 4 }) } })
  // @ts-expect-error a misspelt job beside a right one
  Bank.layerJobs(handlers, { lanes: { Audit: () => ({}), Notfy: () => ({}) } })
  // @ts-expect-error a misspelt option beside a right one
  Bank.layerJobs(handlers, { concurrency: 1, lane: {} })
})
