/**
 * Tests of who sends a command in a simulation. A _workload_ tells the simulated clients what to send, and
 * its option `caller` names the web user on whose behalf they send it. That caller must reach the command's
 * `allow` rule and its handler. A command without a caller comes from an operator, for whom no rule runs.
 *
 * The same goes for the extra clients of a _load spike_, a fault in which calls arrive at a fixed rate. They
 * are numbered after the regular clients. The nodes and state machines are real, and run on the simulator's
 * network, disks and clock.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as StateMachine from "@effect-raft/core/StateMachine"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { assert, describe, it } from "@effect/vitest"
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as DrawPlan from "../../src/internal/simulation/DrawPlan.ts"
import * as Simulation from "../../src/internal/simulation/Simulation.ts"
import type { Call, Turn } from "../../src/internal/simulation/Workload.ts"
import * as RaftTest from "../../src/RaftTest.ts"

/**
 * The only command of both state machines. It denies the user "banned", and tells everybody else who they
 * are. The handler ignores the payload's `as`, which only tells the workload which caller to use.
 */
const whoAmI = {
  payload: { as: Schema.String },
  success: Schema.String,
  allow: (_state: unknown, _payload: unknown, { id }: Caller.Caller) => id !== "banned"
}

const describeCaller = ({ id, kind }: Caller.Caller) => `${kind} ${id}`

class InMemory extends StateMachine.Service<InMemory>()("test/InMemory", {
  state: Schema.Int,
  initial: 0,
  commands: {
    WhoAmI: { ...whoAmI, apply: (state, _, meta) => ({ state, success: describeCaller(meta.caller) }) }
  }
}) {}

class InSql extends SqlMachine.Service<InSql>()("test/InSql", {
  migrations: ["CREATE TABLE unused (id INTEGER)"],
  commands: { WhoAmI: { ...whoAmI, apply: (_sql, _, meta) => ({ success: describeCaller(meta.caller) }) } }
}) {}

type WhoAmI = { readonly _tag: "WhoAmI"; readonly as: string }

/** The calls of all clients in a run, with their outcomes. */
type History = ReadonlyArray<Call<never, unknown>>

/**
 * The workload. Each command is sent at random as the client's own web user, such as "user 3", as the banned
 * user, or as the server, which has no caller.
 */
const mixedCallers = {
  next: ({ rng }: Pick<Turn<never, never>, "rng">): WhoAmI => ({
    _tag: "WhoAmI",
    as: rng.oneOf(["user", "banned", "server"])
  }),
  caller: (client: number, { as }: WhoAmI) => {
    if (as === "server") return undefined
    return Caller.web(as === "user" ? `user ${client}` : as)
  }
}

/**
 * The distinct replies in a history, each as "<the payload's `as`>: <the result or the error's reason>". The
 * client's own number is replaced by N, so a reply that names another client's user stands out.
 */
const repliesOf = (history: History) =>
  Array.dedupe(
    history.flatMap(({ client, input, outcome }) => {
      if (outcome._tag !== "Ok") return []
      const { isError, value } = outcome.output
      const reply = isError ? (value as { reason: { _tag: string } }).reason._tag : String(value)
      return `${(input as WhoAmI).as}: ${reply.replace(`user ${client}`, "user N")}`
    })
  )

const allowedReplies = ["user: web user N", "server: operator null"]
const deniedReply = "banned: Denied"

/** The cast lets both state machines share a test, although their states have different types. */
const machines = [
  ["in memory", InMemory],
  ["in SQL", InSql as unknown as typeof InMemory]
] as const

it.effect.each(machines)(
  "under random faults, a state machine $0 sees the caller of each command",
  ([, machine]) =>
    Effect.gen(function* () {
      // The workload's `check` gets the history of each run. This one only collects them, and finds no error.
      let history: History = []
      const check = (historyOfRun: History) => {
        history = [...history, ...historyOfRun]
        return undefined
      }
      const workload = RaftTest.workload(machine, { ...mixedCallers, check })
      yield* RaftTest.simulate(machine, workload, { runs: 6, duration: "4 seconds", operationsPerSecond: 20 })
      assert.sameMembers(repliesOf(history), [...allowedReplies, deniedReply])
    })
)

/**
 * Each load spike lasts for one second, and begins in the middle of a run of three seconds without other
 * faults.
 */
const spikeTimes = { atMillis: 1_500, forMillis: 1_000 }
const quietRun = { size: 3, durationMillis: 3_000, operationsPerSecond: 5 }
const seed = "1"

/**
 * `at` says in which processes the spike's clients run: the leader's, the followers', or a remote client's.
 */
const spikes = [
  { at: "leader", hasSessions: false, expectedReplies: [...allowedReplies, deniedReply] },
  { at: "followers", hasSessions: true, expectedReplies: [...allowedReplies, deniedReply] },
  // A node denies the command of a remote client before it reaches the log, so that call has no reply.
  { at: "client", hasSessions: true, expectedReplies: allowedReplies }
] as const

describe("in a load spike", () => {
  for (const [name, machine] of machines)
    it.each(spikes)(
      `a state machine ${name} sees the caller of each command (at: $at, sessions: $hasSessions)`,
      ({ at, hasSessions, expectedReplies }) => {
        const plan = DrawPlan.faultFreePlan(seed, quietRun)
        const fault = { _tag: "LoadSpike", at, hasSessions, perSecond: 50, timeoutMillis: 1_000 } as const
        const { failure, history } = Simulation.run(machine, mixedCallers, {
          ...plan,
          faults: [{ ...spikeTimes, fault }]
        })
        assert.isUndefined(failure?.message)
        const callsOfSpike = history.filter(({ client }) => client >= plan.clients)
        assert.sameMembers(repliesOf(callsOfSpike), [...expectedReplies])
      }
    )

  it("a run passes although the handler throws for the spike's commands", () => {
    // Such a call fails, but its command is in the log. If the simulator recorded it as having had no effect,
    // it would then report that entry as one that no call explains.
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
    const plan = DrawPlan.faultFreePlan(seed, { ...quietRun, clients: 1 })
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
      { ...plan, faults: [{ ...spikeTimes, fault }] }
    )
    assert.isUndefined(failure?.message)
    assert.isNotEmpty(history.filter(({ client }) => client > 0))
  })
})

it.effect(
  "a simulation dies with an explanation if the workload's `caller` returns one that is not a web user",
  () =>
    Effect.gen(function* () {
      const workload = RaftTest.workload(InMemory, {
        ...mixedCallers,
        caller: () => ({ kind: "timer", id: null })
      })
      const defect = yield* Effect.catchDefect(
        RaftTest.simulate(InMemory, workload, { runs: 1 }),
        Effect.succeed
      )
      assert.include(String(defect), "expected Caller.web(id) or undefined")
    })
)
