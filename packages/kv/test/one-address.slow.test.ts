/**
 * Tests remote clients that may be unable to reach the leader directly.
 *
 * Behind a tunnel or a load balancer, a client knows only one shared address, here `entry`, and cannot reach
 * the addresses of the individual nodes. A tunnel always leads to the same node, and a load balancer to a
 * random one for each connection. If that node is a follower, it _forwards_ the client's commands to the
 * leader, while the client keeps searching for a direct way in the background. The last group of tests checks
 * that a client which can reach the leader does not stay with a follower.
 *
 * The clients and the three nodes are real, and run in virtual time. The tests script which node a _dial_, an
 * attempt to connect, reaches. `nodes.drive` runs an effect, and advances the time until it ends. A test's
 * title is part of its seed.
 */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import * as Linearizability from "@effect-raft/testing/Linearizability"
import { describe, expect, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import { Kv } from "../src/Kv.ts"
import type { KvError } from "../src/KvError.ts"
import * as Lock from "../src/Lock.ts"
import * as VirtualNodes from "./support/VirtualNodes.ts"

const value = Uint8Array.of(1)
/** Ample time for anything that these tests wait for. */
const limit = { within: "2 minutes" } as const

/** The address for clients that each node may advertise, and to which followers redirect while it leads. */
const advertised = {
  "their own address": (nodeId: string) => ({ client: nodeId }),
  "the shared address": () => ({ client: "entry" }),
  "no address": () => ({})
}

/** Starts a cluster, waits for its leader, and returns the helpers that make and observe clients. */
const start = Effect.fnUntraced(function* (seed: string, advertises: keyof typeof advertised) {
  const defaultHistoryBytes = undefined
  const defaultConfig = {}
  const nodes = yield* VirtualNodes.make(seed, defaultHistoryBytes, defaultConfig, {
    attributesOf: advertised[advertises],
    trace: false
  })
  nodes.network.configure({ requestDelayMillis: [1, 15], replyDelayMillis: [1, 15], inOrder: true })
  const leader = yield* nodes.awaitLeader()
  yield* nodes.advance("500 millis")
  const [follower, otherFollower] = nodes.nodeIds.filter((nodeId) => nodeId !== leader)

  /** The endpoint of each dial that any client has made. */
  const dials: Array<string> = []

  /**
   * Makes a client with sessions, so that a retried write is applied once. `route` gives the node that a dial
   * to an endpoint reaches.
   */
  const connect = (endpoints: ReadonlyArray<string>, route: (endpoint: string) => Effect.Effect<string>) =>
    nodes.makeClientWith({ endpoints, exactlyOnce: true }, (transport): RaftClientTransport["Service"] => ({
      ...transport,
      connect: (options) => {
        dials.push(options.endpoint)
        return Effect.flatMap(route(options.endpoint), (endpoint) =>
          transport.connect({ ...options, endpoint })
        )
      }
    }))

  /**
   * Makes a client that knows only the shared address. `entry` chooses the node for each dial to that
   * address, and a dial to any other never gets an answer.
   */
  const clientThrough = (entry: Effect.Effect<string>) =>
    connect(["entry"], (endpoint) => (endpoint === "entry" ? entry : Effect.never))

  const randomNode = Effect.map(Random.shuffle(nodes.nodeIds), ([first]) => first!)

  /**
   * Writes four times for each of `seconds`, with pauses of 250 ms, and reports the slowest write.
   */
  const writeFor = (kv: Kv["Service"], { seconds }: { readonly seconds: number }) => {
    const timedWrite = Effect.delay(Effect.timed(kv.put("a", value)), "250 millis")
    const writes = nodes.drive(Effect.replicateEffect(timedWrite, 4 * seconds), limit)
    return Effect.map(writes, (timings) => ({
      slowestMillis: Math.max(...timings.map(([took]) => Duration.toMillis(took)))
    }))
  }

  /** Writes for a second, and returns whether a follower has forwarded any of these writes to the leader. */
  const writesAreForwarded = Effect.fnUntraced(function* (kv: Kv["Service"]) {
    nodes.network.resetTraffic()
    yield* writeFor(kv, { seconds: 1 })
    return nodes.network.traffic({ tag: "ForwardProposal" }).messages > 0
  })

  return {
    nodes,
    leader,
    follower: follower!,
    otherFollower: otherFollower!,
    dials,
    connect,
    clientThrough,
    randomNode,
    writeFor,
    writesAreForwarded
  }
})

type World = Effect.Success<ReturnType<typeof start>>

/** Declares a test whose `body` runs on a new cluster. */
const test = (
  name: string,
  advertises: keyof typeof advertised,
  body: (world: World) => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>
) =>
  it.effect(name, () => {
    const seed = name + advertises
    const program = Effect.gen(function* () {
      const world = yield* start(name, advertises)
      // The clients get a Scope of their own, because they close their sessions when it closes, and the
      // virtual time must advance for that.
      const clientScope = yield* Effect.acquireRelease(Scope.make(), (scope) =>
        Effect.orDie(world.nodes.drive(Scope.close(scope, Exit.void), limit))
      )
      yield* Scope.provide(
        Effect.gen(() => body(world)),
        clientScope
      )
    })
    return VirtualRuntime.run(program.pipe(Effect.scoped, Random.withSeed(seed)), { seed }).exit
  })

type Operation = "put" | "get"

/**
 * The model of one key for the linearizability check. Its state is the key's revision, and so is the output
 * of both operations: a put must return a higher revision, and a get the current one. `step` returns the next
 * state, or `undefined` for an impossible output.
 */
const revisionModel = (initial: number): Linearizability.Model<number, Operation, number> => ({
  initial,
  key: String,
  step: (revision, operation, output) => {
    // Every call in these tests must get an answer.
    if (output === Linearizability.Unknown) return undefined
    const isPossible = operation === "put" ? output > revision : output === revision
    return isPossible ? output : undefined
  }
})

/** How many pairs of a put and a get each caller makes in the test of linearizability. */
const roundsPerCaller = 50

const makeRecorder = () => Linearizability.makeRecorder<Operation, number>()
type Recorder = Effect.Success<ReturnType<typeof makeRecorder>>

/** The work of one caller: it puts and gets the key "a" in turn, and records each call with its revision. */
const putAndGetInTurn = (kv: Kv["Service"], recorder: Recorder, callerId: number) => {
  const calls: Record<Operation, Effect.Effect<number, KvError>> = {
    put: kv.put("a", value),
    get: Effect.map(kv.get("a"), (entry) => Option.getOrThrow(entry).revision)
  }
  const call = (input: Operation) =>
    recorder
      .record(calls[input], { client: callerId, input, output: Number, didNotHappen: () => false })
      .pipe(Effect.delay("50 millis"))
  return Effect.replicateEffect(Effect.andThen(call("put"), call("get")), roundsPerCaller)
}

/**
 * Causes one fault after another while `isBusy` returns true, and returns their number. The faults alternate
 * between a crash and an isolation, and each lasts 1.5 seconds. Two of three hit the leader, and the third a
 * random node.
 */
const causeFaultsWhile = Effect.fnUntraced(function* (
  { leader, nodes, randomNode }: World,
  isBusy: () => boolean
) {
  let faults = 0
  while (isBusy()) {
    yield* nodes.advance(yield* Random.nextIntBetween(1500, 2000))
    const victim = faults % 3 === 2 ? yield* randomNode : (nodes.leaders()[0] ?? leader)
    if (faults % 2 === 0) {
      yield* nodes.kill(victim)
      yield* nodes.advance("1500 millis")
      yield* nodes.start(victim)
    } else {
      nodes.network.isolate(victim)
      yield* nodes.advance("1500 millis")
      nodes.network.heal()
    }
    faults += 1
  }
  return faults
})

describe.each(["their own address", "the shared address", "no address"] as const)(
  "a client knows only a shared address, and the nodes advertise %s",
  (advertises) => {
    for (const way of ["a tunnel", "a balancer"]) {
      for (const seed of [1, 2])
        test(
          `calls through ${way} are linearizable under faults, and applied once (${seed})`,
          advertises,
          function* (world) {
            const { clientThrough, follower, nodes, otherFollower, randomNode } = world
            const clients = yield* Effect.forEach([follower, otherFollower, follower], (tunnelEnd) =>
              clientThrough(way === "a tunnel" ? Effect.succeed(tunnelEnd) : randomNode)
            )
            const firstRevision = yield* nodes.drive(clients[0]!.put("a", value))

            // Two callers share each client.
            const recorder = yield* makeRecorder()
            const callers = yield* Effect.forEach([...clients, ...clients], (kv, callerId) =>
              Effect.forkChild(putAndGetInTurn(kv, recorder, callerId))
            )

            const isAnyCallerRunning = () => callers.some((caller) => caller.pollUnsafe() === undefined)
            const faults = yield* causeFaultsWhile(world, isAnyCallerRunning)
            yield* Fiber.joinAll(callers)
            // Three faults include both kinds, and both ways to choose the victim.
            expect(faults).toBeGreaterThan(2)

            const verdict = Linearizability.check(revisionModel(firstRevision), yield* recorder.operations)
            expect(verdict._tag).toBe("Linearizable")
            // A key's version counts its writes, so a put that was applied twice would show here.
            const { version } = Option.getOrThrow(yield* nodes.drive(clients[0]!.get("a")))
            expect(version).toBe(1 + callers.length * roundsPerCaller)
          }
        )

      for (const fault of ["killed", "cut off"])
        test(
          `a lock through ${way} survives when the leader is ${fault}`,
          advertises,
          function* ({ randomNode, leader, nodes, otherFollower, clientThrough }) {
            const kv = yield* clientThrough(way === "a tunnel" ? Effect.succeed(otherFollower) : randomNode)
            // The task takes three times the lock's default TTL, so the lease must be renewed under the next
            // leader.
            const locked = Lock.withLock("l")(() => Effect.as(Effect.sleep("30 seconds"), "held"))
            const holder = yield* Effect.forkChild(Effect.provideService(locked, Kv, kv))
            yield* nodes.advance("4 seconds")
            if (fault === "killed") yield* nodes.kill(leader)
            else nodes.network.isolate(leader)
            expect(yield* nodes.drive(Fiber.join(holder), limit)).toBe("held")
          }
        )
    }

    test(
      "behind a tunnel, the search for the leader is rare and delays no call",
      advertises,
      function* ({ dials, follower, clientThrough, writeFor }) {
        const kv = yield* clientThrough(Effect.succeed(follower))
        yield* writeFor(kv, { seconds: 1 })
        // The first second was for connecting. From now on, a write takes only a few messages of at most 15
        // ms each.
        expect((yield* writeFor(kv, { seconds: 60 })).slowestMillis).toBeLessThan(100)
        // The pause between two dials of the search doubles each time.
        expect(dials.length).toBeLessThan(10)
      }
    )

    test(
      "the client moves to another node when its node is cut off from the leader",
      advertises,
      function* ({ follower, nodes, otherFollower, clientThrough, writeFor }) {
        let nodeBehindEntry = follower
        const kv = yield* clientThrough(Effect.sync(() => nodeBehindEntry))
        yield* writeFor(kv, { seconds: 1 })

        // Cut the client's node off from its peers, while the client keeps writing. The next dial reaches a
        // healthy node.
        nodes.network.isolate(follower)
        nodeBehindEntry = otherFollower
        expect((yield* writeFor(kv, { seconds: 1 })).slowestMillis).toBeLessThan(1000)
        nodes.network.heal()
        yield* nodes.advance("1000 millis")

        // Do the same to the second node, but let it lose its leader while the client is idle.
        nodes.network.isolate(otherFollower)
        nodeBehindEntry = follower
        yield* nodes.advance("1500 millis")
        expect((yield* writeFor(kv, { seconds: 1 })).slowestMillis).toBeLessThan(1000)
      }
    )
  }
)

describe.each(["their own address", "no address"] as const)(
  "a client reaches all nodes, which advertise %s",
  (advertises) => {
    test(
      "it writes directly to the leader, even after a failover in the middle of many calls",
      advertises,
      function* ({ connect, follower, writesAreForwarded, leader, nodes, otherFollower, writeFor }) {
        const kv = yield* connect([otherFollower, follower, leader], Effect.succeed)
        expect(yield* writesAreForwarded(kv)).toBe(false)

        // Start 100 writes, 3 ms apart, and kill the leader in the middle of them.
        const calls = Array.from({ length: 100 }, (_, index) => Effect.delay(kv.put("a", value), 3 * index))
        const writing = yield* Effect.forkChild(Effect.all(calls, { concurrency: "unbounded" }))
        yield* nodes.advance("30 millis")
        yield* nodes.kill(leader)
        yield* nodes.drive(Fiber.join(writing))

        // A second later, the client has found the new leader.
        yield* writeFor(kv, { seconds: 1 })
        expect(yield* writesAreForwarded(kv)).toBe(false)
      }
    )

    test(
      "it moves to the leader after its first dials there have failed",
      advertises,
      function* ({ connect, follower, writesAreForwarded, leader, writeFor }) {
        let isBlocked = true
        const kv = yield* connect([follower, leader], (endpoint) =>
          Effect.succeed(isBlocked && endpoint === leader ? "nowhere" : endpoint)
        )
        expect(yield* writesAreForwarded(kv)).toBe(true)

        isBlocked = false
        // Give the search time for several more dials.
        yield* writeFor(kv, { seconds: 15 })
        expect(yield* writesAreForwarded(kv)).toBe(false)
      }
    )
  }
)
