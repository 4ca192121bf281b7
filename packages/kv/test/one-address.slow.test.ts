/** Clients behind a tunnel or a load balancer, which can't reach the addresses that the nodes advertise. */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import * as Linearizability from "@effect-raft/testing/Linearizability"
import { describe, expect, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Scope from "effect/Scope"
import { virtually } from "../../../tests/support/ClusterTest.ts"
import { Kv } from "../src/Kv.ts"
import type { KvError } from "../src/KvError.ts"
import * as Lock from "../src/Lock.ts"
import * as VirtualNodes from "./support/VirtualNodes.ts"

const value = Uint8Array.of(1)
const limit = { within: "2 minutes" } as const

const advertised = {
  "their own address": (nodeId: string) => ({ client: nodeId }),
  "the shared address": () => ({ client: "entry" }),
  "no address": () => ({})
}

const start = Effect.fnUntraced(function* (seed: string, advertises: keyof typeof advertised) {
  const nodes = yield* VirtualNodes.make(
    seed,
    undefined,
    {},
    { attributesOf: advertised[advertises], trace: false }
  )
  nodes.network.configure({ requestDelayMillis: [1, 15], replyDelayMillis: [1, 15], inOrder: true })
  const leader = yield* nodes.awaitLeader()
  yield* nodes.advance(500)
  const [follower, other] = nodes.nodeIds.filter((nodeId) => nodeId !== leader)
  const dials: Array<string> = []
  /** `route` gives the node that a dial reaches. */
  const connect = (endpoints: ReadonlyArray<string>, route: (endpoint: string) => Effect.Effect<string>) =>
    nodes.kvFor({ endpoints, exactlyOnce: true }, (transport): RaftClientTransport["Service"] => ({
      ...transport,
      connect: (options) => {
        dials.push(options.endpoint)
        return Effect.flatMap(route(options.endpoint), (endpoint) =>
          transport.connect({ ...options, endpoint })
        )
      }
    }))
  const through = (entry: Effect.Effect<string>) =>
    connect(["entry"], (endpoint) => (endpoint === "entry" ? entry : Effect.never))
  const anyNode = Effect.map(Random.shuffle(nodes.nodeIds), ([first]) => first!)
  /** Writes for some seconds, and returns the longest time that a write took. */
  const write = (kv: Kv["Service"], seconds: number) =>
    Effect.map(
      nodes.drive(
        Effect.replicateEffect(Effect.delay(Effect.timed(kv.put("a", value)), 250), 4 * seconds),
        limit
      ),
      (writes) => Math.max(...writes.map(([took]) => Duration.toMillis(took)))
    )
  const isForwarded = Effect.fnUntraced(function* (kv: Kv["Service"]) {
    nodes.network.resetTraffic()
    yield* write(kv, 1)
    return nodes.network.traffic({ tag: "ForwardProposal" }).messages > 0
  })
  return {
    nodes,
    leader,
    follower: follower!,
    other: other!,
    dials,
    connect,
    through,
    anyNode,
    write,
    isForwarded
  }
})

const test = (
  name: string,
  advertises: keyof typeof advertised,
  body: (
    world: Effect.Success<ReturnType<typeof start>>
  ) => Generator<Effect.Effect<unknown, unknown, Scope.Scope>, void, never>
) =>
  it.effect(name, () =>
    virtually(
      name + advertises,
      Effect.gen(function* () {
        const world = yield* start(name, advertises)
        // Closing a session takes time.
        const clients = yield* Effect.acquireRelease(Scope.make(), (scope) =>
          Effect.orDie(world.nodes.drive(Scope.close(scope, Exit.void), limit))
        )
        yield* Scope.provide(
          Effect.gen(() => body(world)),
          clients
        )
      })
    )
  )

/** A put raises the key's revision, and a get returns it. */
const revisions = (initial: number): Linearizability.Model<number, "put" | "get", number> => ({
  initial,
  key: String,
  step: (revision, input, output) =>
    output !== Linearizability.Unknown && (input === "put" ? output > revision : output === revision)
      ? output
      : undefined
})

describe.each(["their own address", "the shared address", "no address"] as const)(
  "nodes advertise %s",
  (advertises) => {
    for (const way of ["a tunnel", "a balancer"]) {
      for (const seed of [1, 2])
        test(
          `calls through ${way} are linearizable under faults, and applied once (${seed})`,
          advertises,
          function* ({ anyNode, follower, leader, nodes, other, through }) {
            const clients = yield* Effect.forEach([follower, other, follower], (end) =>
              through(way === "a tunnel" ? Effect.succeed(end) : anyNode)
            )
            const first = yield* nodes.drive(clients[0]!.put("a", value))
            const recorder = yield* Linearizability.makeRecorder<"put" | "get", number>()
            const callers = yield* Effect.forEach([...clients, ...clients], (kv, client) => {
              const calls: Record<"put" | "get", Effect.Effect<number, KvError>> = {
                put: kv.put("a", value),
                get: Effect.map(kv.get("a"), (entry) => Option.getOrThrow(entry).revision)
              }
              const call = (input: "put" | "get") =>
                Effect.delay(
                  recorder.record(calls[input], { client, input, output: Number, didNotHappen: () => false }),
                  50
                )
              return Effect.forkChild(Effect.replicateEffect(Effect.andThen(call("put"), call("get")), 50))
            })
            let faults = 0
            for (; callers.some((caller) => caller.pollUnsafe() === undefined); faults++) {
              yield* nodes.advance(yield* Random.nextIntBetween(1500, 2000))
              const victim = faults % 3 === 2 ? yield* anyNode : (nodes.leaders()[0] ?? leader)
              if (faults % 2 === 0) yield* nodes.kill(victim)
              else nodes.network.isolate(victim)
              yield* nodes.advance(1500)
              if (faults % 2 === 0) yield* nodes.start(victim)
              else nodes.network.heal()
            }
            yield* Fiber.joinAll(callers)
            expect(faults).toBeGreaterThan(2)
            expect(Linearizability.check(revisions(first), yield* recorder.operations)._tag).toBe(
              "Linearizable"
            )
            expect(Option.getOrThrow(yield* nodes.drive(clients[0]!.get("a"))).version).toBe(1 + 6 * 50)
          }
        )

      for (const fault of ["killed", "cut off"])
        test(
          `a lock through ${way} survives when the leader is ${fault}`,
          advertises,
          function* ({ anyNode, leader, nodes, other, through }) {
            const kv = yield* through(way === "a tunnel" ? Effect.succeed(other) : anyNode)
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
      function* ({ dials, follower, through, write }) {
        const kv = yield* through(Effect.succeed(follower))
        yield* write(kv, 1)
        expect(yield* write(kv, 60)).toBeLessThan(100)
        expect(dials.length).toBeLessThan(10)
      }
    )

    test(
      "a client dials again when its node has lost its leader",
      advertises,
      function* ({ follower, nodes, other, through, write }) {
        let chosen = follower
        const kv = yield* through(Effect.sync(() => chosen))
        yield* write(kv, 1)
        nodes.network.isolate(follower)
        chosen = other
        expect(yield* write(kv, 1)).toBeLessThan(1000)
        nodes.network.heal()
        yield* nodes.advance(1000)
        // This time no command is on its way.
        nodes.network.isolate(other)
        chosen = follower
        yield* nodes.advance(1500)
        expect(yield* write(kv, 1)).toBeLessThan(1000)
      }
    )
  }
)

describe.each(["their own address", "no address"] as const)(
  "a client reaches all nodes, which advertise %s",
  (advertises) => {
    test(
      "it writes straight to the leader, also after a failover during many calls",
      advertises,
      function* ({ connect, follower, isForwarded, leader, nodes, other, write }) {
        const kv = yield* connect([other, follower, leader], Effect.succeed)
        expect(yield* isForwarded(kv)).toBe(false)
        const calls = Array.from({ length: 100 }, (_, at) => Effect.delay(kv.put("a", value), 3 * at))
        const writing = yield* Effect.forkChild(Effect.all(calls, { concurrency: "unbounded" }))
        yield* nodes.advance(30)
        yield* nodes.kill(leader)
        yield* nodes.drive(Fiber.join(writing))
        yield* write(kv, 1)
        expect(yield* isForwarded(kv)).toBe(false)
      }
    )

    test(
      "it moves to the leader after its first dials there have failed",
      advertises,
      function* ({ connect, follower, isForwarded, leader, write }) {
        let isBlocked = true
        const kv = yield* connect([follower, leader], (endpoint) =>
          Effect.succeed(isBlocked && endpoint === leader ? "nowhere" : endpoint)
        )
        expect(yield* isForwarded(kv)).toBe(true)
        isBlocked = false
        yield* write(kv, 15)
        expect(yield* isForwarded(kv)).toBe(false)
      }
    )
  }
)
