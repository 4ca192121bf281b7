/**
 * Simulated runs that test `Leadership.run`, fencing tokens and live queries under faults. The nodes are
 * real; their clocks, network and disks are simulated.
 *
 * On the leader, a task keeps sending the command `Take` with its fencing token, which is the term of its
 * leadership. Each `Take` that succeeds is a _turn_. In addition, every node has a subscriber to a live query
 * whose answer only grows. Besides the simulator's own properties, a run checks these two:
 *
 * - Each turn is applied in the term of its token, so a deposed leader can't take one.
 * - Within one subscription, each answer is greater than the one before.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Leadership from "../../src/Leadership.ts"
import * as StateMachine from "../../src/StateMachine.ts"
import type { ClusterOf } from "@effect-raft/testing/internal/cluster/TestCluster"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import type { Workload } from "@effect-raft/testing/internal/simulation/Workload"
import { RaftNode } from "../../src/RaftNode.ts"

const Turn = Schema.Struct({
  /** The fencing token of the task that has taken the turn. */
  token: Schema.Int,
  /** The term in which the command was applied. */
  term: Schema.Int
})

/** Records the turns, and counts the pings of the simulator's clients. */
class Turns extends StateMachine.Service<Turns>()("test/Turns", {
  state: Schema.Struct({ turns: Schema.Array(Turn), pings: Schema.Int }),
  initial: { turns: [], pings: 0 },
  commands: {
    // Takes the turn with this number, counted from 0, but only if it is the next one.
    Take: {
      payload: { turn: Schema.Int, token: Schema.Int },
      success: Schema.Boolean,
      apply: (state, { token, turn }, { term }) =>
        turn === state.turns.length
          ? { state: { ...state, turns: [...state.turns, { token, term }] }, success: true }
          : { state, success: false }
    },
    Ping: {
      payload: { text: Schema.String },
      apply: ({ pings, turns }) => ({ state: { turns, pings: pings + 1 } })
    }
  },
  // Every change of the state increases `Count`.
  queries: { Count: { success: Schema.Int, read: ({ pings, turns }) => pings + turns.length } }
}) {}

type TurnCluster = ClusterOf<typeof Turns>

/** How often a run has reached each situation. */
type Seen = {
  /** The turns that were applied. */
  turns: number
  /** How often the leader's task was started. */
  taskStarts: number
  /** The `Take` commands that were refused because their token was stale. */
  refusedTokens: number
  /** The answers that the subscribers have received. */
  answers: number
}

/** What the subscribers of one run have observed. */
interface Observed {
  /** The longest list of turns that a subscriber has read on any node. */
  turns: ReadonlyArray<typeof Turn.Type>
  /** Describes the first violation of a property. */
  problem: string | undefined
}

const turnIntervalMillis = 30
const restartTaskAfterMillis = 100
const resubscribeAfterMillis = 20

/** The simulator's own clients only send pings, which give the live query new answers. */
const workload: Workload<StateMachine.StateOf<typeof Turns>, StateMachine.CommandOf<typeof Turns>> = {
  next: ({ client, count }) => ({ _tag: "Ping", text: `${client}.${count}` })
}

/** The leader's task. It tries to take the next turn again and again, until it is interrupted. */
const takeTurns = (machine: Turns["Service"], token: number, runScope: Scope.Scope, seen: Seen) => {
  // The command is forked into the run's Scope, so it continues after the task was interrupted, as a request
  // to another system would. It may therefore arrive when its token is already stale.
  const forkTake = (turn: number) =>
    machine.Take({ turn, token }, { token }).pipe(
      Effect.catch(({ reason }) =>
        Effect.sync(() => {
          if (reason._tag === "StaleToken") seen.refusedTokens += 1
        })
      ),
      Effect.forkIn(runScope)
    )
  return Effect.gen(function* () {
    seen.taskStarts += 1
    while (true) {
      const state = yield* machine.state({ consistency: "stale" })
      yield* forkTake(state.turns.length)
      yield* Effect.sleep(turnIntervalMillis)
    }
  })
}

/** One subscription to `Count`. It checks that the answers increase, and reads the turns after each one. */
const subscribe = (machine: Turns["Service"], nodeId: string, observed: Observed, seen: Seen) =>
  Effect.suspend(() => {
    let previous = -1
    return Stream.runForEach(machine.Count.changes(), (count) =>
      Effect.gen(function* () {
        seen.answers += 1
        if (count <= previous) observed.problem ??= `the answer ${count} on ${nodeId} came after ${previous}`
        previous = count
        const state = yield* machine.state({ consistency: "stale" })
        if (state.turns.length > observed.turns.length) observed.turns = state.turns
      })
    )
  })

/** Forks `effect`, and runs it again whenever it has ended, as it does when a fault stops its node. */
const keepRunning = <A, E, R>(effect: Effect.Effect<A, E, R>, pauseMillis: number) =>
  effect.pipe(Effect.exit, Effect.andThen(Effect.sleep(pauseMillis)), Effect.forever, Effect.forkScoped)

/**
 * Starts the task and a subscriber on every node. The result is a check, which the simulator runs after the
 * cluster has recovered from the faults. It returns a description of a violation, or `undefined`.
 */
const startTasksAndSubscribers =
  (seen: Seen) =>
  (cluster: TurnCluster): Effect.Effect<Effect.Effect<string | undefined>, never, Scope.Scope> =>
    Effect.gen(function* () {
      const runScope = yield* Effect.scope
      const observed: Observed = { turns: [], problem: undefined }

      for (const nodeId of cluster.nodeIds) {
        const machine = yield* cluster.connect(nodeId)
        // The node is looked up anew each time, because a restart replaces it.
        const takeTurnsWhileLeader = Effect.suspend(() =>
          Leadership.run((token) => takeTurns(machine, token, runScope, seen)).pipe(
            Effect.provideService(RaftNode, cluster.node(nodeId))
          )
        )
        yield* keepRunning(takeTurnsWhileLeader, restartTaskAfterMillis)
        yield* keepRunning(subscribe(machine, nodeId, observed, seen), resubscribeAfterMillis)
      }

      return Effect.sync(() => {
        seen.turns += observed.turns.length
        const stale = observed.turns.find(({ term, token }) => term !== token)
        if (stale !== undefined)
          observed.problem ??= `a turn with token ${stale.token} was applied in term ${stale.term}`
        return observed.problem
      })
    })

export const run = (seed: number, trace: boolean) => {
  const seen: Seen = { turns: 0, taskStarts: 0, refusedTokens: 0, answers: 0 }
  const plan = DrawPlan.draw(String(seed), { durationMillis: 4_000 })
  const { failure } = Simulation.run(Turns, workload, plan, { trace }, startTasksAndSubscribers(seen))
  return { failure, reached: seen }
}
