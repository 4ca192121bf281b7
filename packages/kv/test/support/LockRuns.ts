/**
 * Runs simulations in which three processes compete for one `Lock`, while the simulator injects its usual
 * faults into the cluster.
 *
 * A process is a fiber with a clock of its own, which runs up to 1 % fast or slow. Sometimes it crashes after
 * it has asked for the lock. Sometimes it is _suspended_ while it holds the lock, as by a long pause for
 * garbage collection: its timers stop, and later its task continues where it was, although another process
 * may hold the lock by then.
 *
 * A run fails unless these properties hold:
 *
 * - Among the processes that are not suspended, at most one believes at any time that it holds the lock.
 * - Once a holder has written with the condition `held.condition`, no earlier holder succeeds with such a
 *   write, even if it was suspended.
 * - After the faults are over, all leases end, including those of crashed processes. That frees the lock.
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

/** The time to live of the lease with which a process holds the lock, or waits for it. */
const ttlMillis = 1000
const processCount = 3
/** Leases rely on clocks that run at most 1 % fast or slow. */
const maxDriftPerMille = 10
/** The probability that an attempt to get the lock is a crash. */
const crashProbability = 0.35
/** The probability that a process is suspended as soon as it has got the lock. */
const suspensionProbability = 0.4
/** The range of a suspension's length. Most suspensions outlast the lease. */
const suspensionMillis = [500, 5000] as const

/** How often each event has happened in a run. */
type Counts = {
  /** A process got the lock. */
  held: number
  crashed: number
  suspended: number
  /** A write with the lock's condition succeeded. */
  written: number
  /** Such a write was refused, because its process had lost the lock. */
  refused: number
}

/** The simulator's own clients write unrelated keys, as background traffic. */
const workload: Workload<KvState, KvCommand> = {
  next: ({ client, count }) => ({ _tag: "Put", key: `other/${client}`, value: Uint8Array.of(count) })
}

/** Observes the processes, and finds violations of the first two properties. */
class Holders {
  /** Describes the first time that two processes believed that they held the lock. */
  overlap: string | undefined
  /** The successful writes with the lock's condition. A later holder has a higher fencing token. */
  private readonly writes: Array<{ readonly revision: number; readonly fencingToken: number }> = []
  /** The processes that believe that they hold the lock, and are not suspended. */
  private readonly active = new Set<string>()

  /** Notes that a process has got the lock, or continues with its task after it was suspended. */
  begin(name: string): void {
    for (const other of this.active) this.overlap ??= `${name} holds the lock, and so does ${other}`
    this.active.add(name)
  }

  /** Notes that a process has released or lost the lock, or is suspended. */
  end(name: string): void {
    this.active.delete(name)
  }

  wrote(revision: number, fencingToken: number): void {
    this.writes.push({ revision, fencingToken })
  }

  /** Describes the first write that a holder made after a later holder had written, if there is one. */
  findLateWrite(): string | undefined {
    let latestToken = -Infinity
    for (const { fencingToken, revision } of this.writes.toSorted(
      (one, other) => one.revision - other.revision
    )) {
      if (fencingToken < latestToken)
        return `holder ${fencingToken} wrote at ${revision}, after a later holder`
      latestToken = fencingToken
    }
    return undefined
  }
}

/**
 * Starts the processes, as the `Simulation.Alongside` of one run. The resulting Effect is the final check,
 * which the simulator runs after the cluster has recovered. It gives the description of a problem, or
 * `undefined`.
 */
const startProcesses = (counts: Counts, seed: string) => (cluster: Fixture.KvCluster) =>
  Effect.gen(function* () {
    /** The simulation's true time, which never drifts or pauses. */
    const worldClock = yield* Clock.Clock
    const holders = new Holders()
    const scope = yield* Effect.scope
    /** Closing this scope stops the processes. */
    const processScope = yield* Scope.fork(scope)
    /** Set when the run is being torn down. From then on, no process is suspended. */
    let isOver = false

    /**
     * What a process does while it holds the lock: it may be suspended, and it writes before and after a
     * pause.
     */
    const task = Effect.fnUntraced(function* (held: Lock.Held, name: string, clock: NodeClock, rng: Rng) {
      const kv = yield* Kv
      const write = kv.txn({ if: [held.condition], then: [Txn.put("data", new Uint8Array())] }).pipe(
        Effect.map(({ revision, succeeded }) => {
          counts[succeeded ? "written" : "refused"] += 1
          if (succeeded) holders.wrote(revision, held.fencingToken)
        }),
        Effect.ignore
      )
      counts.held += 1
      holders.begin(name)
      if (rng.happens(suspensionProbability) && !isOver) {
        counts.suspended += 1
        holders.end(name)
        clock.pause()
        // The process's own timers have stopped, so the world's clock must wake it.
        const resume = Effect.sync(() => clock.resume())
        const resumeLater = Effect.delay(resume, rng.within(suspensionMillis))
        yield* Effect.forkIn(Effect.provideService(resumeLater, Clock.Clock, worldClock), scope)
        // This delay lasts until the process is resumed. The write stands for one that was already under way,
        // so the loss of the lock cannot interrupt it, and only its condition can stop it.
        yield* Effect.uninterruptible(Effect.delay(write, 1))
        // If the lock was lost in the meantime, `withLock` must interrupt the task here at the latest.
        yield* Effect.sleep(1)
        holders.begin(name)
      }
      yield* write
      yield* Effect.sleep(rng.within([1, 3000]))
      yield* write
    })

    /** One process. It asks for the lock again and again, each time through a random node. */
    const runProcess = Effect.fnUntraced(function* (number: number) {
      // The name is part of the seed, so changing it changes the runs.
      const name = `program ${number}`
      const rng = makeRng(`${seed}/${name}`)
      const clock = new NodeClock(worldClock, rng.within([-maxDriftPerMille, maxDriftPerMille]))
      // Resume the process when the run is torn down. If the run ends without a quorum, a suspended process
      // would otherwise wait forever for the end of its lease.
      yield* Scope.addFinalizer(
        scope,
        Effect.sync(() => {
          isOver = true
          clock.resume()
        })
      )
      const lockOrCrash = (): Effect.Effect<unknown, unknown, Kv> =>
        rng.happens(crashProbability)
          ? crash(counts)
          : Lock.withLock("lock", { ttl: ttlMillis })((held) =>
              Effect.ensuring(
                task(held, name, clock, rng),
                Effect.sync(() => holders.end(name))
              )
            )
      while (true) {
        const nodeId = rng.oneOf(cluster.nodeIds)
        // `Kv` is built anew for each attempt, because the node may have been restarted since the last one.
        const kvLayer = Layer.provide(Kv.layer, Fixture.layerOn(cluster, nodeId))
        const attempt = Effect.provideService(lockOrCrash(), Clock.Clock, clock)
        // Attempts are expected to fail during faults.
        yield* Effect.exit(Effect.provide(attempt, Layer.fresh(kvLayer)))
        yield* Effect.sleep(rng.within([1, 300]))
      }
    })

    for (let number = 0; number < processCount; number++)
      yield* Effect.forkIn(
        Effect.suspend(() => runProcess(number)),
        processScope
      )
    // Keep a `Kv` service running on each node, as an application would. Whenever the node's stream of status
    // changes ends, as when the node stops, the service is built again.
    for (const nodeId of cluster.nodeIds)
      yield* Effect.suspend(() =>
        Effect.provide(
          Stream.runDrain(cluster.node(nodeId).statusChanges),
          Layer.provide(Kv.layer, Fixture.layerOn(cluster, nodeId)),
          { local: true }
        )
      ).pipe(Effect.ignore, Effect.andThen(Effect.sleep(100)), Effect.forever, Effect.forkScoped)

    /** The number of leases in the leader's state. There must be a leader. */
    const leasesLeft = () =>
      Effect.runSync(
        cluster.node(cluster.leaders()[0]!).read((state) => state.usage().leases, {
          consistency: "stale"
        })
      )
    // The final check stops the processes, and waits until their leases have ended.
    return Effect.gen(function* () {
      yield* Scope.close(processScope, Exit.void)
      const ended = cluster.until(
        "all leases end",
        () => cluster.leaders().length > 0 && leasesLeft() === 0,
        {
          within: 5 * ttlMillis
        }
      )
      return yield* Effect.match(ended, {
        onSuccess: () => holders.overlap ?? holders.findLateWrite(),
        onFailure: ({ message }) => holders.overlap ?? message
      })
    })
  })

/**
 * Leaves behind what a crashed process would: a key in the lock's queue, with a lease that nobody renews or
 * revokes. The processes behind it in the queue must wait until that lease expires.
 */
const crash = (counts: Counts) =>
  Effect.gen(function* () {
    const kv = yield* Kv
    const lease = yield* kv.leases.grant(ttlMillis)
    yield* kv.put(keyOf("lock", lease), new Uint8Array(), { lease })
    counts.crashed += 1
  })

export const run = (seed: number, trace: boolean) => {
  const counts: Counts = { held: 0, crashed: 0, suspended: 0, written: 0, refused: 0 }
  const bounds = { durationMillis: 10_000, operationsPerSecond: 5, withDatabase: false }
  const drawn = DrawPlan.draw(String(seed), bounds)
  // The drawn plan can let a node's clock drift by more than leases tolerate. Keep only the direction.
  const driftPerMille = drawn.driftPerMille.map((drift) => Math.sign(drift) * maxDriftPerMille)
  const plan = { ...drawn, driftPerMille }
  const { failure } = Simulation.run(KvMachine, workload, plan, { trace }, startProcesses(counts, plan.seed))
  return { failure, reached: counts }
}
