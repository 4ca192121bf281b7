/**
 * Simulates clusters with processes that want the same lock, under all faults.
 *
 * Their clocks run up to 1 % fast or slow. Some processes crash while they hold the lock, and some are
 * suspended: their timers stop, and their task continues where it was when they are resumed, although another
 * process may hold the lock by then.
 *
 * These properties are checked with the true time:
 *
 * - Of the processes that were not suspended, at most one believes at any time that it holds the lock.
 * - After a holder has written with `held.condition`, no holder before it does, also if it was suspended.
 * - When the faults are over, all leases of processes that have crashed end, and the lock can be had.
 */
import { makeRng, type Rng } from "@effect-raft/testing/Faults"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import { NodeClock } from "@effect-raft/testing/internal/simulation/NodeProcess"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import type { Workload } from "@effect-raft/testing/internal/simulation/Workload"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Kv } from "../../src/Kv.ts"
import * as Lock from "../../src/Lock.ts"
import { type KvCommand, KvMachine, type KvState } from "../../src/KvMachine.ts"
import * as Txn from "../../src/Txn.ts"
import * as Fixture from "../../../../tests/support/fixtures/KvFixture.ts"
import { keyOf } from "../../src/internal/LockQueue.ts"

const ttlMillis = 1000
const programs = 3

/** What happened in all runs. */
export interface Seen {
  held: number
  crashed: number
  suspended: number
  /** Writes that depended on the lock. */
  written: number
  refused: number
}

const workload: Workload<KvState, KvCommand> = {
  next: ({ client, count }) => ({ _tag: "Put", key: `other/${client}`, value: Uint8Array.of(count) })
}

/** The processes that believe that they hold the lock. */
class Holders {
  problem: string | undefined
  /** The writes that depended on the lock: their revisions, and the fencing tokens of their holders. */
  private readonly writes: Array<{ readonly revision: number; readonly holder: number }> = []
  private readonly awake = new Set<string>()

  /** A process has got the lock, or continues with its task after it was suspended. */
  begin(program: string): void {
    for (const other of this.awake) this.problem ??= `${program} holds the lock, and so does ${other}`
    this.awake.add(program)
  }

  wrote(revision: number, holder: number): void {
    this.writes.push({ revision, holder })
  }

  /** The first write of a holder after one of a later holder. */
  lateWrite(): string | undefined {
    const inOrder = this.writes.toSorted((one, other) => one.revision - other.revision)
    const late = inOrder.find(({ holder }, at) => at > 0 && holder < inOrder[at - 1]!.holder)
    return late && `holder ${late.holder} wrote at ${late.revision}, after a later holder`
  }

  /** A process has released or lost the lock, or is suspended. */
  end(program: string): void {
    this.awake.delete(program)
  }
}

const alongside = (seen: Seen, seed: string) => (cluster: Fixture.KvCluster) =>
  Effect.gen(function* () {
    const world = yield* Clock.Clock
    const holders = new Holders()
    const scope = yield* Effect.scope
    const running = yield* Scope.fork(scope)
    let isOver = false

    /** Holds the lock for a while. A suspended process loses the lock at the latest when it continues. */
    const task = Effect.fnUntraced(function* (held: Lock.Held, name: string, clock: NodeClock, rng: Rng) {
      const kv = yield* Kv
      const write = kv.txn({ if: [held.condition], then: [Txn.put("data", new Uint8Array())] }).pipe(
        Effect.map(({ revision, succeeded }) => {
          seen[succeeded ? "written" : "refused"] += 1
          if (succeeded) holders.wrote(revision, held.fencingToken)
        }),
        Effect.ignore
      )
      seen.held += 1
      holders.begin(name)
      if (rng.happens(0.4) && !isOver) {
        seen.suspended += 1
        holders.end(name)
        clock.pause()
        const resumed = Effect.sync(() => clock.resume())
        yield* Effect.forkIn(
          Effect.provideService(Effect.delay(resumed, rng.within([500, 5000])), Clock.Clock, world),
          scope
        )
        // The write was already under way when the process was suspended.
        yield* Effect.uninterruptible(Effect.delay(write, 1))
        yield* Effect.sleep(1)
        holders.begin(name)
      }
      yield* write
      yield* Effect.sleep(rng.within([1, 3000]))
      yield* write
    })

    const runProgram = Effect.fnUntraced(function* (at: number) {
      const name = `program ${at}`
      const rng = makeRng(`${seed}/${name}`)
      const clock = new NodeClock(world, rng.within([-10, 10]))
      // If the run ends without a quorum, a suspended process would wait for ever for the end of its lease.
      yield* Scope.addFinalizer(
        scope,
        Effect.sync(() => {
          isOver = true
          clock.resume()
        })
      )
      const use = (): Effect.Effect<unknown, unknown, Kv> =>
        rng.happens(0.35)
          ? crash(seen)
          : Lock.withLock("lock", { ttl: ttlMillis })((held) =>
              Effect.ensuring(
                task(held, name, clock, rng),
                Effect.sync(() => holders.end(name))
              )
            )
      while (true) {
        const node = rng.within([0, cluster.nodeIds.length - 1])
        // A node that is restarted has another `Kv`.
        const kv = Layer.provide(Kv.layer, Fixture.layerOn(cluster, cluster.nodeIds[node]!))
        yield* Effect.exit(Effect.provide(Effect.provideService(use(), Clock.Clock, clock), Layer.fresh(kv)))
        yield* Effect.sleep(rng.within([1, 300]))
      }
    })

    for (let at = 0; at < programs; at++)
      yield* Effect.forkIn(
        Effect.suspend(() => runProgram(at)),
        running
      )
    for (const nodeId of cluster.nodeIds)
      yield* Effect.suspend(() =>
        // Expires leases until the node stops.
        Effect.provide(
          Stream.runDrain(cluster.node(nodeId).statusChanges),
          Layer.provide(Kv.layer, Fixture.layerOn(cluster, nodeId)),
          { local: true }
        )
      ).pipe(Effect.ignore, Effect.andThen(Effect.sleep(100)), Effect.forever, Effect.forkScoped)

    const leasesLeft = () =>
      Effect.runSync(
        cluster.node(cluster.leaders()[0]!).read((state) => state.usage().leases, {
          consistency: "stale"
        })
      )
    return Effect.gen(function* () {
      yield* Scope.close(running, Exit.void)
      const ended = cluster.until(
        "all leases end",
        () => cluster.leaders().length > 0 && leasesLeft() === 0,
        {
          within: 5 * ttlMillis
        }
      )
      return yield* Effect.match(ended, {
        onSuccess: () => holders.problem ?? holders.lateWrite(),
        onFailure: ({ message }) => holders.problem ?? message
      })
    })
  })

/** Asks for the lock, and is not heard of again. */
const crash = (seen: Seen) =>
  Effect.gen(function* () {
    const kv = yield* Kv
    const lease = yield* kv.leases.grant(ttlMillis)
    yield* kv.put(keyOf("lock", lease), new Uint8Array(), { lease })
    seen.crashed += 1
  })

/** Runs one simulation for each seed, and throws if a property does not hold. */
export const run = (seeds: { readonly first: number; readonly last: number }): Seen => {
  const seen: Seen = { held: 0, crashed: 0, suspended: 0, written: 0, refused: 0 }
  for (let seed = seeds.first; seed <= seeds.last; seed++) {
    const drawn = DrawPlan.draw(String(seed), {
      durationMillis: 10_000,
      operationsPerSecond: 5,
      withDatabase: false
    })
    // Leases rely on clocks that run at most 1 % fast.
    const plan = { ...drawn, driftPerMille: drawn.driftPerMille.map((drift) => Math.sign(drift) * 10) }
    const { failure } = Simulation.run(KvMachine, workload, plan, {}, alongside(seen, plan.seed))
    if (failure !== undefined)
      throw new Error(`seed ${seed}: ${failure.property}: ${failure.message}`, { cause: failure })
  }
  return seen
}
