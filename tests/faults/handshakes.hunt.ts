/**
 * A _hunt_, or long random search, for bugs in the handshake between two nodes. A handshake takes no time in
 * the simulator, so this runs nodes with the real TCP transport, and restarts them behind proxies that delay
 * bytes. The nodes run in the test's process, and their disks are in memory.
 *
 * Bytes are never lost, reordered or forged. So once the delays end, every member must receive new entries,
 * and none may report a _refusal_, which is a connection that was rejected in its handshake.
 *
 * A seed fixes the restarts, but not the timing, so a failure may take several runs to repeat.
 */
import * as Net from "node:net"
import * as Raft from "@effect-raft/core/Raft"
import { layerMemory, RaftStorage } from "@effect-raft/core/RaftStorage"
import { hashText, Rng } from "@effect-raft/testing/internal/Rng"
import * as TcpTransport from "@effect-raft/transport-tcp/TcpTransport"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Random from "effect/Random"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as Ports from "../../packages/cli/src/cluster/Ports.ts"
import { scaled } from "../../tools/vitest/Scale.ts"
import { drainApplyCh } from "../support/ClusterTest.ts"

/** The longest time for which a proxy holds back a chunk. */
const maxDelayMillis = 600

/** A chunk below this size is taken for a ping or a pong. */
const smallChunkBytes = 12

/** The probabilities with which a proxy delays each kind of event. It delays no other chunks. */
const delayProbabilities = {
  /** The first and the second chunk from the node that has opened the connection. */
  firstChunksOfDialer: [0.5, 0.1],
  /** The first and the second chunk from the node that has accepted it. */
  firstChunksOfListener: [0.15, 0.15],
  smallChunk: 0.5,
  close: 0.3
}

const addressOf = (port: number) => `127.0.0.1:${port}`

type Delays = ReturnType<typeof makeDelays>

/** The source of the random delays of one cluster. Both of its proxies share it. */
const makeDelays = (seed: string) => {
  const rng = new Rng()
  rng.reset(hashText(seed), 0)
  /** For each delay in progress, the function that ends it. */
  const held = new Set<() => void>()
  let hasEnded = false
  return {
    /** With this probability, resolves after a random delay, and otherwise at once. */
    hold: (probability: number) =>
      new Promise<void>((resolve) => {
        if (hasEnded || rng.next() >= probability) return resolve()
        const release = () => {
          held.delete(release)
          resolve()
        }
        held.add(release)
        setTimeout(release, rng.next() * maxDelayMillis)
      }),
    /** Ends the delays that are in progress. */
    releaseAll: () => held.forEach((release) => release()),
    /** From now on, nothing new is delayed. */
    end: () => {
      hasEnded = true
    }
  }
}

/** Forwards connections from `port` to `port + 1`. Delays their first chunks, pings, pongs and closes. */
const openProxy = (port: number, delays: Delays) => {
  /**
   * Forwards one direction of a connection. `ofFirstChunks` has the probability of a delay for each first
   * chunk.
   */
  const forward = (from: Net.Socket, to: Net.Socket, ofFirstChunks: ReadonlyArray<number>) => {
    let chunkCount = 0
    /** The latest delivery. The next one waits for it, which keeps the order. */
    let previous: Promise<unknown> = Promise.resolve()
    const enqueue = (probability: number, deliver: () => unknown) => {
      previous = Promise.all([previous, delays.hold(probability)]).then(deliver)
    }
    from.setNoDelay()
    from.on("data", (bytes: Buffer) => {
      const bySize = bytes.length < smallChunkBytes ? delayProbabilities.smallChunk : 0
      const probability = ofFirstChunks[chunkCount] ?? bySize
      chunkCount += 1
      enqueue(probability, () => to.writable && to.write(bytes))
    })
    from.on("error", () => from.destroy())
    from.on("close", () => enqueue(delayProbabilities.close, () => to.destroySoon()))
  }
  const server = Net.createServer((dialer) => {
    const listener = Net.connect(port + 1, "127.0.0.1")
    forward(dialer, listener, delayProbabilities.firstChunksOfDialer)
    forward(listener, dialer, delayProbabilities.firstChunksOfListener)
  })
  return Effect.acquireRelease(
    Effect.sync(() => server.listen(port, "127.0.0.1")),
    () => Effect.sync(() => server.close())
  )
}

/**
 * Makes an empty storage in memory, whose writes take time. When the node saves the id of its cluster, the
 * storage releases all delayed bytes, so that they arrive during that save. Chance would rarely hit that
 * moment.
 */
const makeDisk = Effect.fnUntraced(function* (delays: Delays) {
  const memory = Context.get(yield* Layer.build(Layer.fresh(layerMemory)), RaftStorage)
  return RaftStorage.of({
    open: (owner) =>
      Effect.map(memory.open(owner), (store) => ({
        ...store,
        write: (batch) => Effect.delay(store.write(batch), 20),
        saveIdentity: (identity) =>
          identity.cluster === null
            ? store.saveIdentity(identity)
            : Effect.andThen(Effect.sync(delays.releaseAll), Effect.delay(store.saveIdentity(identity), 100))
      }))
  })
})

/** Starts a node that listens at `port + 1`, behind a proxy at `port`. Returns the steps of its restarts. */
const startNode = Effect.fnUntraced(function* (
  nodeId: string,
  port: number,
  members: Record<string, string>,
  delays: Delays
) {
  yield* openProxy(port, delays)
  let disk = yield* makeDisk(delays)
  const start = Effect.gen(function* () {
    const scope = yield* Scope.fork(yield* Effect.scope)
    const layer = drainApplyCh.pipe(
      Layer.provideMerge(Raft.layer({ nodeId, members })),
      Layer.provide([TcpTransport.layer({ listen: addressOf(port + 1) }), Layer.succeed(RaftStorage, disk)]),
      Layer.fresh
    )
    return { scope, raft: Context.get(yield* Layer.buildWithScope(layer, scope), Raft.Raft) }
  })
  let running = yield* start
  return {
    raft: () => running.raft,
    crash: Effect.suspend(() => Scope.close(running.scope, Exit.die("crash"))),
    /** Gives the next start an empty disk. */
    loseDisk: Effect.map(makeDisk(delays), (emptyDisk) => {
      disk = emptyDisk
    }),
    start: Effect.map(start, (restarted) => {
      running = restarted
    })
  }
})

/** Retries for at least 15 seconds. It counts attempts instead of time, so it waits longer on a busy host. */
const eventually = <A, E>(attempt: Effect.Effect<A, E>) =>
  Effect.retry(attempt, { schedule: Schedule.spaced(50), times: 300 })

/** One run of the search. Fails if the cluster does not recover after its restarts. */
const runCluster = Effect.fnUntraced(function* (seed: string) {
  const delays = makeDelays(seed)

  // Start a sole voter and a learner. Each takes two ports, of which the first is that of its proxy.
  const port = yield* Ports.reserve((base) => [base, base + 1, base + 2, base + 3])
  const n1 = addressOf(port)
  const n2 = addressOf(port + 2)
  const leader = yield* startNode("n1", port, { n1 }, delays)
  yield* eventually(leader.raft().changeMembership({ _tag: "AddLearner", nodeId: "n2", address: n2 }))
  const learner = yield* startNode("n2", port + 2, { n1, n2 }, delays)

  // Perform four restarts, each of a random kind and after a random pause.
  const restarts = [
    [learner.crash, learner.start],
    [learner.crash, learner.loseDisk, learner.start],
    [leader.crash, leader.start],
    // As after a restore: the empty node is already waiting when the other one starts and wins its election.
    [leader.crash, learner.crash, learner.loseDisk, learner.start, leader.start]
  ]
  yield* Effect.gen(function* () {
    yield* Effect.sleep(yield* Random.nextBetween(0, maxDelayMillis / 2))
    const [steps] = yield* Random.shuffle(restarts)
    for (const step of steps!) yield* step
  }).pipe(Effect.repeat({ times: 3 }), Random.withSeed(seed))

  // Let the delays go on for a while, end them, and wait until the last one is over.
  yield* Effect.sleep(maxDelayMillis)
  delays.end()
  yield* Effect.sleep(maxDelayMillis)

  // Append an entry (`Raft.start`). Both nodes must commit it, and must neither report a refusal nor fail.
  const { index } = yield* eventually(leader.raft().start(new Uint8Array(1)))
  for (const node of [leader, learner])
    yield* node.raft().status.pipe(
      Effect.filterOrFail(
        ({ commitIndex, refusals }) => commitIndex >= index && refusals.length === 0,
        ({ commitIndex, nodeId, refusals }) =>
          `${nodeId} has committed ${commitIndex} of ${index} entries; refusals: ${JSON.stringify(refusals)}`
      ),
      eventually,
      Effect.raceFirst(node.raft().failure)
    )
}, Effect.scoped)

it.live("after restarts with delayed handshakes, every member gets new entries and reports no refusal", () =>
  Effect.gen(function* () {
    const problems: Array<string> = []
    yield* Effect.forEach(
      Array.from({ length: scaled(120) }, (_, seed) => `seed ${seed}`),
      (seed) =>
        Effect.catch(runCluster(seed), (error) =>
          Effect.sync(() => problems.push(`${seed}: ${String(error)}`))
        ),
      { concurrency: 20 }
    )
    assert.deepStrictEqual(problems, [])
  }).pipe(Effect.provide(Logger.layer([])))
)
