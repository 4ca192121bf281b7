/**
 * Tests a remote client of the key-value store whose endpoints are partly or wholly broken.
 *
 * The client and the three nodes are real, and run in virtual time with in-memory transports. Only the broken
 * endpoints are scripted. `drive` runs an effect and advances the time until it ends.
 *
 * A call that reaches no usable node fails with `Unreachable`. That error is retryable, unless the only nodes
 * that answer refuse the client.
 */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import { ConnectFailed } from "@effect-raft/core/unstable"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Election from "../src/Election.ts"
import { Kv } from "../src/Kv.ts"
import type { KvError } from "../src/KvError.ts"
import * as VirtualNodes from "./support/VirtualNodes.ts"

const value = Uint8Array.of(1)
/** Ample time for any call, since the client gives up after 10 seconds by default. */
const limit = { within: "1 minute" } as const

/**
 * Adds three broken endpoints to a transport:
 *
 * - `off` is a host that is switched off, and never answers.
 * - `down` is a host on which no node listens, so the connection fails at once.
 * - `foreign` is a node of another cluster, which refuses the client.
 */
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

/**
 * Starts a cluster. `clientOf` makes a client that has the `broken` endpoints first, and then the given
 * nodes.
 */
const start = Effect.fnUntraced(function* ({
  broken,
  seed
}: {
  readonly seed: string
  readonly broken: ReadonlyArray<string>
}) {
  const nodes = yield* VirtualNodes.make(seed)
  const leader = yield* nodes.awaitLeader()
  const clientOf = (...endpoints: ReadonlyArray<string>) =>
    nodes.makeClientWith({ endpoints: [...broken, ...endpoints] }, withBrokenEndpoints)
  return { ...nodes, clientOf, leader }
})

it.effect("writes, reads and watches skip the endpoints that are off or down, and reach a node", () =>
  Effect.gen(function* () {
    const { clientOf, drive, leader } = yield* start({ seed: "off", broken: ["off", "down"] })
    const kv = yield* clientOf(leader)
    const revision = yield* drive(kv.put("a", value), limit)
    assert.strictEqual(Option.getOrThrow(yield* drive(kv.get("a"), limit)).revision, revision)
    const firstChange = yield* drive(Stream.runHead(kv.watch("a", { after: 0 })), limit)
    assert.strictEqual(Option.getOrThrow(firstChange).revision, revision)
  })
)

it.effect("if all endpoints are off or down, a write and a watch fail as Unreachable, with no effect", () =>
  Effect.gen(function* () {
    const { clientOf, drive } = yield* start({ seed: "all off", broken: ["off", "down"] })
    const kv = yield* clientOf()
    for (const call of [Effect.asVoid(kv.put("a", value)), Stream.runDrain(kv.watch("a"))]) {
      const { outcome, reason } = yield* drive(Effect.flip<void, KvError, never>(call), {
        // One second more than the client's default timeout.
        within: "11 seconds"
      })
      assert.deepStrictEqual([reason._tag, outcome], ["Unreachable", "none"])
    }
  })
)

it.effect("if only another cluster answers, calls and elections fail with a non-retryable error", () =>
  Effect.gen(function* () {
    const { clientOf, drive } = yield* start({ seed: "foreign", broken: ["foreign", "down"] })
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

it.effect("an open watch fails for good if its node is killed and only another cluster answers", () =>
  Effect.gen(function* () {
    const { advance, clientOf, drive, kill, leader } = yield* start({
      seed: "replaced",
      broken: ["foreign", "down"]
    })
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

it.effect("a failure is retryable if a leaderless node of the right cluster answers as well", () =>
  Effect.gen(function* () {
    const { advance, clientOf, drive, kill, leader, nodeIds } = yield* start({
      seed: "leaderless",
      broken: ["foreign", "down"]
    })
    // Kill two of the three nodes, and give the third time to notice that it has no leader.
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

it.effect("an idle watch survives a restart of each node in turn, and reports the next write", () =>
  Effect.gen(function* () {
    const nodes = yield* start({ seed: "restarts", broken: [] })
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
