/** A native client whose endpoints lead to a machine that is off or to another cluster. */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { ConnectFailed } from "@effect-raft/core/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Election from "../src/Election.ts"
import { Kv } from "../src/Kv.ts"
import * as VirtualNodes from "./support/VirtualNodes.ts"
import type { KvError } from "../src/KvError.ts"

const value = Uint8Array.of(1)
const limit = { within: "1 minute" } as const

/** Adds the endpoints `off`, which never answers, `down`, which refuses the connection, and `foreign`. */
const withBrokenEndpoints = (transport: RaftClientTransport["Service"]): RaftClientTransport["Service"] => ({
  ...transport,
  connect: (options) => {
    const { endpoint } = options
    if (endpoint === "off") return Effect.never
    if (endpoint === "down") return new ConnectFailed({ endpoint, detail: "ECONNREFUSED", isRefusal: false })
    if (endpoint === "foreign")
      return new ConnectFailed({ endpoint, detail: "it is of another cluster", isRefusal: true })
    return transport.connect(options)
  }
})

const start = Effect.fnUntraced(function* (seed: string, ...broken: ReadonlyArray<string>) {
  const nodes = yield* VirtualNodes.make(seed)
  const leader = yield* nodes.awaitLeader()
  const clientOf = (...endpoints: ReadonlyArray<string>) =>
    nodes.kvFor({ endpoints: [...broken, ...endpoints] }, withBrokenEndpoints)
  return { ...nodes, clientOf, leader }
})

it.effect("while the first endpoint's machine is off, writes, reads and watches go to the next one", () =>
  Effect.gen(function* () {
    const { clientOf, drive, leader } = yield* start("off", "off", "down")
    const kv = yield* clientOf(leader)
    const revision = yield* drive(kv.put("a", value), limit)
    assert.strictEqual(Option.getOrThrow(yield* drive(kv.get("a"), limit)).revision, revision)
    const first = yield* drive(Stream.runHead(kv.watch("a", { after: 0 })), limit)
    assert.strictEqual(Option.getOrThrow(first).revision, revision)
  })
)

it.effect("while all machines are off, a write and a watch end as Unavailable, without an effect", () =>
  Effect.gen(function* () {
    const { clientOf, drive } = yield* start("all off", "off", "down")
    const kv = yield* clientOf()
    for (const call of [Effect.asVoid(kv.put("a", value)), Stream.runDrain(kv.watch("a"))]) {
      const { outcome, reason } = yield* drive(Effect.flip<void, KvError, never>(call), {
        within: "11 seconds"
      })
      assert.deepStrictEqual([reason._tag, outcome], ["Unreachable", "none"])
    }
  })
)

it.effect("calls and elections fail with Refused when the only node that answers is of another cluster", () =>
  Effect.gen(function* () {
    const { clientOf, drive } = yield* start("foreign", "foreign", "down")
    const kv = yield* clientOf()
    const election = Effect.provideService(
      Election.runWhileLeader("e")(() => Effect.void),
      Kv,
      kv
    )
    for (const call of [Effect.asVoid(kv.put("a", value)), Effect.asVoid(kv.get("a")), election]) {
      const { message, reason } = yield* drive(Effect.flip<void, KvError, never>(call), limit)
      assert.include(reason, { _tag: "Unreachable", isRetryable: false })
      assert.include(message, "another cluster")
    }
  })
)

it.effect("an open watch fails with Refused when its node has gone, and only another cluster answers", () =>
  Effect.gen(function* () {
    const { advance, clientOf, drive, kill, leader } = yield* start("replaced", "foreign", "down")
    const kv = yield* clientOf(leader)
    const watch = yield* Effect.forkChild(Effect.flip(Stream.runDrain(kv.watch("a"))))
    yield* advance(2_000)
    yield* kill(leader)
    assert.include((yield* drive(Fiber.join(watch), limit)).reason, {
      _tag: "Unreachable",
      isRetryable: false
    })
  })
)

it.effect("a call fails as Unavailable, not as Refused, while a node of its cluster answers", () =>
  Effect.gen(function* () {
    const { advance, clientOf, drive, kill, leader, nodeIds } = yield* start("leaderless", "foreign", "down")
    const [survivor, other] = nodeIds.filter((id) => id !== leader)
    yield* Effect.forEach([leader, other!], kill)
    yield* advance(5_000)
    const kv = yield* clientOf(survivor!)
    assert.include((yield* drive(Effect.flip(kv.get("a")), limit)).reason, {
      _tag: "Unreachable",
      isRetryable: true
    })
  })
)

it.effect("a watch without changes outlasts the restarts of all nodes, one after the other", () =>
  Effect.gen(function* () {
    const nodes = yield* start("restarts")
    const kv = yield* nodes.clientOf(...nodes.nodeIds)
    const watch = yield* Effect.forkChild(Stream.runHead(kv.watch("a")))
    for (const id of nodes.nodeIds) {
      yield* nodes.advance(5_000)
      yield* Effect.andThen(nodes.kill(id), nodes.start(id))
    }
    yield* nodes.advance(5_000)
    const revision = yield* nodes.drive(kv.put("a", value), limit)
    assert.strictEqual(Option.getOrThrow(yield* nodes.drive(Fiber.join(watch), limit)).revision, revision)
  })
)
