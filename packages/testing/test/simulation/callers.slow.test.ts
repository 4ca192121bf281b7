/** The commands of a workload with `caller` reach `allow` and the handler as those of that caller. */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { assert, it } from "@effect/vitest"
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as DrawPlan from "../../src/internal/simulation/DrawPlan.ts"
import * as Simulation from "../../src/internal/simulation/Simulation.ts"
import type { Call, Turn } from "../../src/internal/simulation/Workload.ts"
import * as RaftTest from "../../src/RaftTest.ts"

const whoAmI = {
  payload: { as: Schema.String },
  success: Schema.String,
  allow: (_state: unknown, _payload: unknown, { id }: Caller.Caller) => id !== "banned"
}
const describe = ({ id, kind }: Caller.Caller) => `${kind} ${id}`

class InMemory extends StateMachine.Service<InMemory>()("test/InMemory", {
  state: Schema.Int,
  initial: 0,
  commands: { WhoAmI: { ...whoAmI, apply: (state, _, meta) => ({ state, success: describe(meta.caller) }) } }
}) {}

class InSql extends SqlMachine.Service<InSql>()("test/InSql", {
  migrations: ["CREATE TABLE unused (id INTEGER)"],
  commands: { WhoAmI: { ...whoAmI, apply: (_sql, _, meta) => ({ success: describe(meta.caller) }) } }
}) {}

type WhoAmI = { readonly _tag: "WhoAmI"; readonly as: string }

type History = ReadonlyArray<Call<never, unknown>>

const calls = {
  next: ({ rng }: Pick<Turn<never, never>, "rng">): WhoAmI => ({
    _tag: "WhoAmI",
    as: rng.oneOf(["user", "banned", "server"])
  }),
  caller: (client: number, { as }: WhoAmI) =>
    as === "server" ? undefined : Caller.web(as === "user" ? `user ${client}` : as)
}

/** The distinct replies, with the client's number replaced by N. */
const repliesOf = (history: History) =>
  Array.dedupe(
    history.flatMap(({ client, input, outcome }) => {
      if (outcome._tag !== "Ok") return []
      const { isError, value } = outcome.output
      const reply = isError ? (value as { reason: { _tag: string } }).reason._tag : String(value)
      return `${(input as WhoAmI).as}: ${reply.replace(`user ${client}`, "user N")}`
    })
  )

const allowed = ["user: web user N", "server: operator null"]
const denied = "banned: Denied"

const machines = [
  ["in memory", InMemory],
  ["in SQL", InSql as never]
] as const

it.effect.each(machines)("under random faults, a machine %s sees each caller", ([, machine]) =>
  Effect.gen(function* () {
    let history: History = []
    const check = (ofRun: History) => void (history = [...history, ...ofRun])
    const workload = RaftTest.workload(machine, { ...calls, check })
    yield* RaftTest.simulate(machine, workload, { runs: 6, duration: "4 seconds", operationsPerSecond: 20 })
    assert.sameMembers(repliesOf(history), [...allowed, denied])
  })
)

for (const [name, machine] of machines)
  it.each([
    ["leader", false],
    ["followers", true],
    ["client", true]
  ] as const)(
    `a machine ${name} sees each caller of a load spike (at: %s, sessions: %s)`,
    (at, hasSessions) => {
      const plan = DrawPlan.faultFreePlan("1", { size: 3, durationMillis: 3_000, operationsPerSecond: 5 })
      const fault = { _tag: "LoadSpike", at, hasSessions, perSecond: 50, timeoutMillis: 1_000 } as const
      const { failure, history } = Simulation.run(machine, calls, {
        ...plan,
        faults: [{ atMillis: 1_500, forMillis: 1_000, fault }]
      })
      assert.isUndefined(failure?.message)
      const replies = repliesOf(history.filter(({ client }) => client >= plan.clients))
      // A node denies the command of a remote client before it reaches the log, so that call has no reply.
      assert.sameMembers(replies, at === "client" ? allowed : [...allowed, denied])
    }
  )

it("a command of a load spike whose handler throws is not reported as a stray entry of the log", () => {
  class Throwing extends StateMachine.Service<Throwing>()("test/Throwing", {
    state: Schema.Int,
    initial: 0,
    commands: {
      Add: {
        payload: { client: Schema.Int },
        apply: (state, { client }) => {
          if (client > 0) throw new Error("a bug in the handler")
          return { state: state + 1 }
        }
      }
    }
  }) {}
  // The only regular client has the number 0, so just the commands of the load spike throw.
  const plan = DrawPlan.faultFreePlan("1", {
    size: 3,
    clients: 1,
    durationMillis: 3_000,
    operationsPerSecond: 5
  })
  const fault = {
    _tag: "LoadSpike",
    at: "leader",
    hasSessions: false,
    perSecond: 5,
    timeoutMillis: 1_000
  } as const
  const { failure, history } = Simulation.run(
    Throwing,
    { next: ({ client }) => ({ _tag: "Add", client }) as const },
    { ...plan, faults: [{ atMillis: 1_500, forMillis: 1_000, fault }] }
  )
  assert.isUndefined(failure?.message)
  assert.isNotEmpty(history.filter(({ client }) => client > 0))
})

it.effect("a caller that is not a web user fails the run", () =>
  Effect.gen(function* () {
    const workload = RaftTest.workload(InMemory, { ...calls, caller: () => ({ kind: "timer", id: null }) })
    const defect = yield* Effect.catchDefect(
      RaftTest.simulate(InMemory, workload, { runs: 1 }),
      Effect.succeed
    )
    assert.include(String(defect), "expected Caller.web(id) or undefined")
  })
)
