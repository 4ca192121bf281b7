/** The story of `pnpm demo`, on the in-memory cluster and in virtual time. */
import { Kv, getText, putText } from "@effect-raft/kv/Kv"
import { expect, it } from "@effect/vitest"
import { Effect, Layer, Option } from "effect"
import { TestClock, TestConsole } from "effect/testing"
import { Cluster, type RunningNode } from "../src/Cluster.ts"
import * as MemoryCluster from "../src/MemoryCluster.ts"
import * as Node from "../src/Node.ts"
import * as Story from "../src/Story.ts"

const entries = new Map([["a", new TextEncoder().encode("1")]])

/** Moves the clock forward for as long as the effect runs. No real time passes while it waits. */
const withTime = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
  Effect.raceFirst(effect, Effect.forever(TestClock.adjust("1 second")))

it.effect("a cluster that loses its leader loses no write", () =>
  Effect.gen(function* () {
    yield* withTime(Story.tell(entries))
    expect(yield* TestConsole.logLines).toContain("kill    n1, the leader, is dead")
    expect(yield* TestConsole.logLines).toContain("read    n1 has 2 of 2 keys as written")
  }).pipe(Effect.provide(MemoryCluster.layer))
)

it.effect("nodes that are all killed and restarted find their old storage", () =>
  Effect.gen(function* () {
    const startAll = Effect.forEach(Node.ids, (yield* Cluster).start)
    const nodes = yield* startAll
    yield* Effect.provide(putText("a", "1"), nodes[0].kv)
    for (const node of nodes) yield* node.kill
    const [restarted] = yield* startAll
    expect(yield* withTime(Effect.provide(getText("a"), restarted.kv))).toEqual(Option.some("1"))
  }).pipe(Effect.provide(MemoryCluster.layer))
)

/**
 * Tells the story on a cluster with a bug, and returns the message with which it fails. `bug` is called for
 * each node that starts, and returns the fields of the node to replace.
 */
const failureWith = (bug: (node: RunningNode, isRestart: boolean) => Partial<RunningNode>) =>
  Effect.gen(function* () {
    const cluster = yield* Cluster
    let starts = 0
    const start = (id: Node.Id) =>
      Effect.map(cluster.start(id), (node) => {
        starts += 1
        const isRestart = starts > Node.ids.length
        return { ...node, ...bug(node, isRestart) }
      })
    const story = Effect.provideService(Story.tell(entries), Cluster, { start })
    const error = yield* Effect.flip(withTime(story))
    return error.message
  }).pipe(Effect.provide(MemoryCluster.layer))

/** A bug for `failureWith`: the node's key-value store changes each key and value before it writes them. */
const corruptWrites =
  (corrupt: (key: string, value: Uint8Array) => [string, Uint8Array]) => (node: RunningNode) => {
    const faultyKv = Kv.useSync((kv) => Kv.of({ ...kv, put: (key, value) => kv.put(...corrupt(key, value)) }))
    return { kv: Layer.provide(Layer.effect(Kv, faultyKv), node.kv) }
  }

it.effect("the story fails if a write after the failover is acknowledged but lost", () =>
  Effect.gen(function* () {
    // Only "a" is written before the failover. The later write goes to the wrong key.
    const message = yield* failureWith(
      corruptWrites((key, value) => [key === "a" ? key : "elsewhere", value])
    )
    expect(message).toMatch(/^n\d has nothing for missed-by\/n1; expected "written while it was down"$/)
  })
)

it.effect("the story fails if a value is changed", () =>
  Effect.gen(function* () {
    const message = yield* failureWith(corruptWrites((key) => [key, new TextEncoder().encode("2")]))
    expect(message).toBe('n3 has "2" for a; expected "1"')
  })
)

it.effect("the story fails if only the restarted node has lost the data", () =>
  Effect.gen(function* () {
    // `Kv.layerMemory` is a new, empty store that is not part of the cluster.
    const message = yield* failureWith((_, isRestart) => (isRestart ? { kv: Kv.layerMemory } : {}))
    expect(message).toBe('n1 has nothing for a; expected "1"')
  })
)

it.effect("the story fails, and does not wait for ever, if no node becomes the leader", () =>
  Effect.gen(function* () {
    const message = yield* failureWith(() => ({ status: Effect.succeed({ role: "Follower", term: 1 }) }))
    expect(message).toBe("No leader was elected within a minute")
  })
)
