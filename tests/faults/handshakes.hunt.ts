/**
 * Restarts nodes behind TCP proxies that delay handshakes, which take no time in the simulator. Bytes are
 * never lost, reordered or forged. So once the delays end, every member must receive new entries, and none
 * may report a refusal.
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

const maxDelayMillis = 600

const addressOf = (port: number) => `127.0.0.1:${port}`

type Delays = ReturnType<typeof makeDelays>

const makeDelays = (seed: string) => {
  const rng = new Rng()
  rng.reset(hashText(seed), 0)
  const held = new Set<() => void>()
  let hasEnded = false
  return {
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
    releaseAll: () => held.forEach((release) => release()),
    end: () => void (hasEnded = true)
  }
}

/** Forwards connections from `port` to the next port. Delays their first chunks, pings, pongs and closes. */
const openProxy = (port: number, delays: Delays) => {
  const forward = (from: Net.Socket, to: Net.Socket, probabilities: Array<number>) => {
    let previous: Promise<unknown> = Promise.resolve()
    const enqueue = (probability: number, deliver: () => unknown) => {
      previous = Promise.all([previous, delays.hold(probability)]).then(deliver)
    }
    from.setNoDelay()
    from.on("data", (bytes: Buffer) =>
      enqueue(probabilities.shift() ?? (bytes.length < 12 ? 0.5 : 0), () => to.writable && to.write(bytes))
    )
    from.on("error", () => from.destroy())
    from.on("close", () => enqueue(0.3, () => to.destroySoon()))
  }
  const server = Net.createServer((dialer) => {
    const listener = Net.connect(port + 1, "127.0.0.1")
    forward(dialer, listener, [0.5, 0.1])
    forward(listener, dialer, [0.15, 0.15])
  })
  return Effect.acquireRelease(
    Effect.sync(() => server.listen(port, "127.0.0.1")),
    () => Effect.sync(() => server.close())
  )
}

/**
 * Delivers the delayed bytes while the node saves its cluster's id, because chance would rarely hit that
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
    empty: Effect.map(makeDisk(delays), (next) => void (disk = next)),
    start: Effect.map(start, (next) => void (running = next))
  }
})

/** Counts attempts instead of time, so it waits longer on a busy host. */
const eventually = <A, E>(attempt: Effect.Effect<A, E>) =>
  Effect.retry(attempt, { schedule: Schedule.spaced(50), times: 300 })

const runCluster = Effect.fnUntraced(function* (seed: string) {
  const delays = makeDelays(seed)
  const port = yield* Ports.reserve((base) => [base, base + 1, base + 2, base + 3])
  const [n1, n2] = [addressOf(port), addressOf(port + 2)]
  const leader = yield* startNode("n1", port, { n1 }, delays)
  yield* eventually(leader.raft().changeMembership({ _tag: "AddLearner", nodeId: "n2", address: n2 }))
  const learner = yield* startNode("n2", port + 2, { n1, n2 }, delays)

  const restarts = [
    [learner.crash, learner.start],
    [learner.crash, learner.empty, learner.start],
    [leader.crash, leader.start],
    // As after a restore: the empty node is already waiting when the other one starts and wins its election.
    [leader.crash, learner.crash, learner.empty, learner.start, leader.start]
  ]
  yield* Effect.gen(function* () {
    yield* Effect.sleep(yield* Random.nextBetween(0, maxDelayMillis / 2))
    for (const step of (yield* Random.shuffle(restarts))[0]!) yield* step
  }).pipe(Effect.repeat({ times: 3 }), Random.withSeed(seed))
  yield* Effect.sleep(maxDelayMillis)
  delays.end()
  yield* Effect.sleep(maxDelayMillis)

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
      Array.from({ length: scaled(300) }, (_, seed) => `seed ${seed}`),
      (seed) =>
        Effect.catch(runCluster(seed), (error) =>
          Effect.sync(() => problems.push(`${seed}: ${String(error)}`))
        ),
      { concurrency: 20 }
    )
    assert.deepStrictEqual(problems, [])
  }).pipe(Effect.provide(Logger.layer([])))
)
