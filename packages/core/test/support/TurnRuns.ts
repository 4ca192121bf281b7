/**
 * Simulates clusters in which the leader runs a task, and every node has a subscriber to a live query.
 *
 * The task counts turns with a fencing token. A turn must be applied in the term of its token, and the
 * answers of one subscription must only move forward.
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

class Turns extends StateMachine.Service<Turns>()("test/Turns", {
  state: Schema.Struct({
    /** The token of each turn, and the term in which it was applied. */
    turns: Schema.Array(Schema.Struct({ token: Schema.Int, term: Schema.Int })),
    pings: Schema.Int
  }),
  initial: { turns: [], pings: 0 },
  commands: {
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
  queries: { Count: { success: Schema.Int, read: ({ pings, turns }) => pings + turns.length } }
}) {}

type TurnCluster = ClusterOf<typeof Turns>

/** What happened in a run. */
export interface Seen {
  turns: number
  leaders: number
  refusedTokens: number
  answers: number
}

const workload: Workload<StateMachine.StateOf<typeof Turns>, StateMachine.CommandOf<typeof Turns>> = {
  next: ({ client, count }) => ({ _tag: "Ping", text: `${client}.${count}` })
}

const alongside =
  (seen: Seen) =>
  (cluster: TurnCluster): Effect.Effect<Effect.Effect<string | undefined>, never, Scope.Scope> =>
    Effect.gen(function* () {
      const scope = yield* Effect.scope
      let problem: string | undefined
      let last: ReadonlyArray<{ readonly token: number; readonly term: number }> = []

      for (const nodeId of cluster.nodeIds) {
        const turns = yield* cluster.connect(nodeId)

        // A turn continues after the task was interrupted, as a request to another system would. So it may
        // come too late.
        const take = (turn: number, token: number) =>
          turns.Take({ turn, token }, { token }).pipe(
            Effect.catch(({ reason }) =>
              Effect.sync(() => {
                if (reason._tag === "StaleToken") seen.refusedTokens += 1
              })
            ),
            Effect.forkIn(scope)
          )
        const task = (token: number) =>
          Effect.gen(function* () {
            seen.leaders += 1
            while (true) {
              const state = yield* turns.state({ consistency: "stale" })
              yield* take(state.turns.length, token)
              yield* Effect.sleep(30)
            }
          })
        // A node is restarted by the faults, and then its task too.
        yield* Effect.suspend(() =>
          Leadership.run(task).pipe(Effect.provideService(RaftNode, cluster.node(nodeId)))
        ).pipe(Effect.exit, Effect.andThen(Effect.sleep(100)), Effect.forever, Effect.forkScoped)

        yield* Effect.suspend(() => {
          let previous = -1
          return Stream.runForEach(turns.Count.changes(), (count) =>
            Effect.gen(function* () {
              seen.answers += 1
              if (count <= previous) problem ??= `the answer ${count} on ${nodeId} came after ${previous}`
              previous = count
              const state = yield* turns.state({ consistency: "stale" })
              if (state.turns.length > last.length) last = state.turns
            })
          )
        }).pipe(Effect.exit, Effect.andThen(Effect.sleep(20)), Effect.forever, Effect.forkScoped)
      }

      return Effect.sync(() => {
        seen.turns += last.length
        const stale = last.find(({ term, token }) => term !== token)
        if (stale !== undefined)
          problem ??= `a turn with token ${stale.token} was applied in term ${stale.term}`
        return problem
      })
    })

/** Runs one simulation for each seed, and throws if a property does not hold. */
export const run = (seeds: { readonly first: number; readonly last: number }): Seen => {
  const seen: Seen = { turns: 0, leaders: 0, refusedTokens: 0, answers: 0 }
  for (let seed = seeds.first; seed <= seeds.last; seed++) {
    const plan = DrawPlan.draw(String(seed), { durationMillis: 4_000 })
    const { failure } = Simulation.run(Turns, workload, plan, {}, alongside(seen))
    if (failure !== undefined)
      throw new Error(`seed ${seed}: ${failure.property}: ${failure.message}`, { cause: failure })
  }
  return seen
}
