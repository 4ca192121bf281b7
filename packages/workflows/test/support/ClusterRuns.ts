/**
 * Simulates runners of Effect's cluster at the nodes of a Raft cluster, under faults of the nodes and the
 * network.
 *
 * The clocks of the runners run up to 1 % fast or slow. Runners leave, crash and come back. Some are
 * suspended: their timers stop, and continue later, although other runners have taken over by then. In every
 * second run the store is full after a few messages.
 *
 * These properties are checked:
 *
 * - A singleton runs on one runner at a time. Runners that were suspended do not count until their singletons
 *   have ended.
 * - The same question to an entity has one answer, also if several runners have worked on it. No request has
 *   two final replies.
 * - Every workflow that was accepted ends, when there are no more faults.
 */
import { RaftNode } from "@effect-raft/core/RaftNode"
import type { ClusterOf } from "@effect-raft/testing/internal/cluster/TestCluster"
import { Rng, hashText } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as Entity from "effect/cluster/Entity"
import * as Singleton from "effect/cluster/Singleton"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import { ClusterMachine } from "../../src/ClusterMachine.ts"
import { isSettled, isWorkflowRun, type Request } from "../../src/internal/machine/Message.ts"
import type { Options } from "../../src/RaftClusterStorage.ts"
import * as VirtualRunner from "./VirtualRunner.ts"

const runners = 3
const singletons = 3

const config = {
  shardLockExpiration: 3000,
  refreshAssignmentsInterval: 500,
  entityMessagePollInterval: 1000,
  sendRetryInterval: 100
}

/** What happened in all runs. */
export interface Seen {
  started: number
  crashed: number
  suspended: number
  answered: number
  repeated: number
  /** Workflows. */
  ended: number
  refused: number
}

/** What all runners have seen of each other. */
class Record {
  problem: string | undefined
  /** The execution ids of the workflows whose start has succeeded. */
  readonly accepted = new Set<string>()
  private readonly running = new Map<string, Life>()
  private readonly answers = new Map<string, string>()

  begin(singleton: string, life: Life): void {
    const other = this.running.get(singleton)
    if (other?.counts === true) this.problem ??= `${life.name} runs ${singleton}, and so does ${other.name}`
    this.running.set(singleton, life)
  }

  end(singleton: string, life: Life): void {
    if (this.running.get(singleton) === life) this.running.delete(singleton)
  }

  /** Returns whether the question was answered before. */
  answer(question: string, answer: string): boolean {
    const known = this.answers.get(question)
    if (known !== undefined && known !== answer)
      this.problem ??= `question ${question} was answered with ${known} and with ${answer}`
    this.answers.set(question, answer)
    return known !== undefined
  }
}

/** A process with a runner, from its start to its end. */
interface Life {
  readonly name: string
  /** Whether its singletons count: it has not crashed, and was not suspended. */
  counts: boolean
}

const Oracle = Entity.make("Oracle", [
  Rpc.make("Ask", {
    payload: { question: Schema.String },
    success: Schema.String,
    primaryKey: ({ question }) => question
  }).annotate(ClusterSchema.Persisted, true)
])

const Order = Workflow.make("Order", { payload: { id: Schema.String }, idempotencyKey: ({ id }) => id })

/** Each of its steps needs space in the store. */
const OrderLive = Order.toLayer(
  Effect.fnUntraced(function* ({ id }) {
    yield* DurableClock.sleep({ name: "nap", duration: "1 second", inMemoryThreshold: 0 })
    const oracle = (yield* Oracle.client)(`oracle of ${id}`)
    const ask = oracle.Ask({ question: id }).pipe(Effect.retry(Schedule.spaced("1 second")), Effect.orDie)
    yield* Activity.make({ name: "ask", execute: Effect.asVoid(ask) })
  })
)

type RaftNodes = ClusterOf<typeof ClusterMachine>

const alongside = (seen: Seen, seed: string, options: Options) => (cluster: RaftNodes) =>
  Effect.gen(function* () {
    const world = yield* Clock.Clock
    const scope = yield* Effect.scope
    const running = yield* Scope.fork(scope)
    const record = new Record()
    let lives = 0

    const live = Effect.fnUntraced(function* (at: number, life: Life, rng: Rng, clock: NodeClock) {
      const node = cluster.nodeIds[at % cluster.nodeIds.length]!
      let answers = 0
      let isCrashed = false
      const client = Layer.effect(
        ClusterMachine,
        Effect.map(cluster.connect(node), (methods) => VirtualRunner.silentWhile(methods, () => isCrashed))
      )
      // After a crash, the next process of a node continues at once. That of a client waits until its locks
      // end.
      const machineLayer =
        at % 2 === 0
          ? Layer.mergeAll(
              client,
              Layer.sync(ClusterMachine.Node, () => cluster.machineNode(node)),
              Layer.sync(RaftNode, () => cluster.raftNode(node))
            )
          : client
      const tasks = Array.from({ length: singletons }, (_, i) =>
        Singleton.make(
          `singleton ${i}`,
          Effect.acquireRelease(
            Effect.sync(() => record.begin(`singleton ${i}`, life)),
            () => Effect.sync(() => record.end(`singleton ${i}`, life))
          )
        )
      )
      const oracle = Oracle.toLayer({
        Ask: () =>
          Effect.delay(
            Effect.sync(() => `${life.name}/${answers++}`),
            rng.within([0, 1500])
          )
      })
      // The processes that run at the end crash.
      yield* Scope.addFinalizer(
        running,
        Effect.sync(() => {
          isCrashed = true
          life.counts = false
        })
      )
      const processScope = yield* Scope.make()
      const context = yield* Layer.buildWithScope(
        Layer.fresh(
          Layer.mergeAll(oracle, OrderLive, ...tasks).pipe(
            Layer.provideMerge(VirtualRunner.layer(`runner${at}`, machineLayer, config, options))
          )
        ),
        processScope
      )
      seen.started += 1

      const oracles = yield* Effect.provideContext(Oracle.client, context)
      const ask = Effect.suspend(() => {
        const question = String(
          Math.floor(Number(world.monotonicTimeNanosUnsafe()) / 1e9) + rng.within([0, 2])
        )
        return Effect.map(oracles(`oracle ${Number(question) % 5}`).Ask({ question }), (answer) => {
          if (isCrashed) return
          seen.answered += 1
          if (record.answer(question, answer)) seen.repeated += 1
        })
      })
      yield* Effect.exit(ask).pipe(
        Effect.andThen(Effect.suspend(() => Effect.sleep(rng.within([1, 400])))),
        Effect.forever,
        Effect.forkIn(processScope)
      )

      let orders = 0
      const startOrder = Effect.suspend(() =>
        Order.execute({ id: `${life.name}/${orders++}` }, { discard: true })
      )
      yield* startOrder.pipe(
        Effect.matchCause({
          onSuccess: (id) => void record.accepted.add(id),
          onFailure: (cause) => {
            if (Cause.pretty(cause).includes("new requests are refused")) seen.refused += 1
          }
        }),
        Effect.andThen(Effect.suspend(() => Effect.sleep(rng.within([500, 4000])))),
        Effect.forever,
        Effect.provideContext(context),
        Effect.forkIn(processScope)
      )

      yield* Effect.sleep(rng.within([500, 8000]))
      if (rng.happens(0.3)) {
        seen.suspended += 1
        life.counts = false
        clock.pause()
        yield* Effect.provideService(Effect.sleep(rng.within([500, 6000])), Clock.Clock, world)
        clock.resume()
        yield* Effect.sleep(rng.within([1, 5000]))
      }
      if (rng.happens(0.5)) {
        seen.crashed += 1
        isCrashed = true
        life.counts = false
      }
      const end = Scope.close(processScope, Exit.void)
      // What is left of a crashed process ends beside its next life. Otherwise two processes would have one
      // address.
      yield* isCrashed ? Effect.forkIn(end, scope) : end
    })

    const runProcess = Effect.fnUntraced(function* (at: number) {
      const rng = new Rng()
      rng.reset(hashText(`${seed}/runner ${at}`), 0)
      while (true) {
        const life = { name: `runner${at}/${lives++}`, counts: true }
        const clock = new NodeClock(world, rng.within([-10, 10]))
        yield* Effect.provideService(live(at, life, rng, clock), Clock.Clock, clock)
        yield* Effect.sleep(rng.within([1, 2000]))
      }
    })

    for (let at = 0; at < runners; at++) yield* Effect.forkIn(runProcess(at), running)

    /** One more runner, without faults, finishes what the others have left. */
    const finish = Effect.gen(function* () {
      const unfinished = () => {
        const runs = requestsOf(cluster).filter(isWorkflowRun)
        const ended = new Set(runs.filter(isSettled).map(({ entityId }) => entityId))
        return [...record.accepted, ...runs.map(({ entityId }) => entityId)].find((id) => !ended.has(id))
      }
      for (let seconds = 0; seconds < 120 && unfinished() !== undefined; seconds++)
        yield* Effect.sleep("1 second")
      const id = unfinished()
      if (id !== undefined) record.problem ??= `workflow ${id} was accepted, and has not ended`
      seen.ended += record.accepted.size
    })
    const client = Layer.effect(
      ClusterMachine,
      Effect.suspend(() => cluster.connect(leaderOf(cluster)))
    )
    const last = Layer.merge(OrderLive, Oracle.toLayer({ Ask: () => Effect.succeed("last") })).pipe(
      Layer.provide(VirtualRunner.layer("last", client, config, options))
    )
    // Under the faults of the nodes little is answered, so those of the runners continue for a while.
    return Effect.sleep("5 seconds").pipe(
      Effect.andThen(Scope.close(running, Exit.void)),
      Effect.andThen(Effect.provide(finish, Layer.fresh(last))),
      Effect.provideService(Clock.Clock, new NodeClock(world, 0)),
      Effect.map(() => record.problem ?? answeredTwice(cluster))
    )
  })

/** Another node may have been removed from the cluster. */
const leaderOf = ({ leaders, nodeIds }: RaftNodes) => leaders()[0] ?? nodeIds[0]!

const requestsOf = (cluster: RaftNodes): ReadonlyArray<Request> => {
  const read = cluster.node(leaderOf(cluster)).read((state) => Array.from(state.messages.records()), {
    consistency: "stale"
  })
  return Effect.runSync(Effect.orDie(read))
}

const answeredTwice = (cluster: RaftNodes): string | undefined => {
  const found = requestsOf(cluster).find(
    ({ replies }) => replies.filter(({ sequence }) => sequence === null).length > 1
  )
  return found && `request ${found.id} has two final replies`
}

/** Runs one simulation for each seed, and throws if a property does not hold. */
export const run = (seeds: { readonly first: number; readonly last: number }): Seen => {
  const seen: Seen = { started: 0, crashed: 0, suspended: 0, answered: 0, repeated: 0, ended: 0, refused: 0 }
  for (let seed = seeds.first; seed <= seeds.last; seed++) {
    const drawn = DrawPlan.draw(String(seed), { durationMillis: 15_000, operationsPerSecond: 1, clients: 1 })
    // Locks rely on clocks that run at most 1 % fast.
    const plan = { ...drawn, driftPerMille: drawn.driftPerMille.map((drift) => Math.sign(drift) * 10) }
    const { failure } = Simulation.run(
      ClusterMachine,
      {
        next: ({ client, count }) => ({ _tag: "ReleaseAllShards", address: `client ${client} ${count}` })
      },
      plan,
      {},
      alongside(seen, plan.seed, seed % 2 === 0 ? { maxBytes: "8 KiB" } : {})
    )
    if (failure !== undefined)
      throw new Error(`seed ${seed}: ${failure.property}: ${failure.message}`, { cause: failure })
  }
  return seen
}
