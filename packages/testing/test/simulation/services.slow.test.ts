/**
 * `simulateService` on a register whose clerks may send a request again, and which has mistakes that a test
 * can switch on.
 */
import { Raft } from "@effect-raft/core/Raft"
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import * as Schedule from "effect/Schedule"
import * as Linearizability from "../../src/Linearizability.ts"
import * as RaftTest from "../../src/RaftTest.ts"
import { bytes, text } from "../support/Notebook.ts"

type Input = Linearizability.KvInput
type Mistake =
  | "none"
  | "applies duplicates"
  | "reads locally"
  | "throws"
  | "never answers"
  | "cannot start"
  | "takes no snapshots"
const Mistake = Context.Reference<Mistake>("test/Mistake", { defaultValue: () => "none" })

class Store extends Context.Service<
  Store,
  { readonly handle: (id: string, input: Input) => Effect.Effect<string | null, unknown> }
>()("test/Store") {}

/** Appends to one text. Reads go through the log too. */
const layer = Layer.effect(
  Store,
  Effect.gen(function* () {
    const [raft, mistake] = [yield* Raft, yield* Mistake]
    if (mistake === "cannot start" && raft.nodeId === "n3") return yield* Effect.die("no port")
    let value: string | null = null
    let applied = new Set<string>()
    const waiters = new Map<string, Deferred.Deferred<string | null>>()
    const applyNext = Effect.gen(function* () {
      const message = yield* Queue.take(raft.applyCh)
      if (message._tag === "Snapshot") {
        const saved = JSON.parse(text(message.snapshot)) as [string | null, Array<string>]
        value = saved[0]
        applied = new Set(saved[1])
      }
      if (message._tag !== "Command") return
      if (mistake === "throws" && message.index > 5) throw new Error("a bug in the store")
      const [id, input] = JSON.parse(text(message.command)) as [string, Input]
      if (input.op === "append" && (mistake === "applies duplicates" || !applied.has(id)))
        value = (value ?? "") + input.value
      applied.add(id)
      if (waiters.has(id)) Deferred.doneUnsafe(waiters.get(id)!, Effect.succeed(value))
      if (message.index % 5 === 0 && mistake !== "takes no snapshots")
        yield* raft.snapshot(message.index, bytes(JSON.stringify([value, [...applied]])))
    })
    yield* Effect.forkScoped(Effect.forever(applyNext))
    const handle = Effect.fnUntraced(function* (id: string, input: Input) {
      if (mistake === "never answers") return yield* Effect.fail("closed")
      if (mistake === "reads locally" && input.op === "get") return value
      const reply = Deferred.makeUnsafe<string | null>()
      waiters.set(id, reply)
      yield* raft.start(bytes(JSON.stringify([id, input])))
      return yield* Effect.timeout(Deferred.await(reply), "1 second")
    })
    return { handle }
  })
)

/** The key is the group that stores it. */
const workloadOf = (
  groups: ReadonlyArray<string>
): RaftTest.ServiceWorkload<Linearizability.KvState, Input, Linearizability.KvOutput> => ({
  model: Linearizability.KvModel,
  next: ({ client, count, rng }) => {
    const key = rng.oneOf(groups)
    return rng.happens(0.5) ? { op: "get", key } : { op: "append", key, value: `[${client}.${count}]` }
  },
  makeClerk: ({ addresses, client }) =>
    RaftTest.Network.useSync(({ connect }) => {
      let count = 0
      return (input) => {
        const id = `${client}.${count++}`
        const servers = addresses.filter((address) => address.startsWith(input.key))
        const attempts = servers.map((address) => connect(Store, address).handle(id, input))
        return Effect.retry(Effect.firstSuccessOf(attempts), { schedule: Schedule.spaced(100), times: 20 })
      }
    })
})

const options = { duration: "5 seconds", runs: 20 } as const
const failureWith = (mistake: Mistake, seeds: { seed?: number; runs?: number } = {}) =>
  RaftTest.simulateService(layer, workloadOf([""]), { ...options, ...seeds }).pipe(
    Effect.provideService(Mistake, mistake),
    Effect.catchDefect(Effect.succeed),
    Effect.map((failed) =>
      failed instanceof RaftTest.SimulationFailed ? failed : assert.fail(`${mistake} passes`)
    )
  )

it.effect("a correct service in two groups passes, and both groups have calls, faults and lost replies", () =>
  Effect.gen(function* () {
    const lines: Array<string> = []
    let rounds = 0
    const background = Effect.forever(
      Effect.delay(
        Effect.sync(() => rounds++),
        "1 second"
      )
    )
    const { counters, operations } = yield* RaftTest.simulateService(
      { a: layer, b: layer },
      { ...workloadOf(["a", "b"]), background },
      {
        ...options,
        runs: 8,
        trace: true,
        onRun: (_, { trace }) => void lines.push(...trace.filter((line) => /fault|is lost$/.test(line)))
      }
    )
    assert.isAbove(operations - counters.unknownOutcomes, 8 * 40)
    for (const name of ["snapshotsInstalled", "pagesRead"] as const) assert.isAbove(counters[name], 0, name)
    assert.isAtLeast(rounds, 8 * 4)
    for (const pattern of [
      /fault .*=a\b/,
      /fault .*=b\b/,
      /xx a\/n.* reply is lost/,
      /xx b\/n.* request is lost/
    ])
      assert.isTrue(
        lines.some((line) => pattern.test(line)),
        String(pattern)
      )
  })
)

it.effect(
  "a service that applies duplicates fails with a counterexample, and its seed repeats that exactly",
  () =>
    Effect.gen(function* () {
      const { message, report } = yield* failureWith("applies duplicates")
      assert.match(
        message,
        /^History: Not linearizable[^]* ms\][^]*after shrinking: {"size"[^]* client \d+ >> n\d handle/
      )
      const again = yield* failureWith("applies duplicates", { seed: report.seed, runs: 1 })
      assert.deepEqual([again.message, again.report.trace], [message, report.trace])
    })
)

it.effect("a failure that needs no fault is reduced to none", () =>
  Effect.map(failureWith("throws"), ({ message }) => {
    assert.match(message, /^App: The app of n\d has a fiber that died: Error: a bug in the store/)
    assert.notMatch(message, /^ {2}at \d+ ms for/m)
  })
)

it.effect.each([
  ["reads locally", "History"],
  ["never answers", "Liveness"],
  ["cannot start", "App"]
] as const)("a service that $0 fails with $1", ([mistake, property]) =>
  Effect.map(failureWith(mistake), ({ report }) => assert.strictEqual(report.failure?.property, property))
)

it.effect.each([
  [{ runs: 0 }, /^runs: /],
  [{ clients: 0 }, /^clients: /],
  [{ size: 0 }, /^size: /],
  [{ duration: 0 }, /^duration: /],
  [{ runs: 1, duration: 1000, compareSnapshots: true }, /had nothing to compare/]
] as const)("options with which nothing would be tested are refused: $0", ([wrong, expected]) =>
  RaftTest.simulateService(layer, workloadOf([""]), wrong).pipe(
    Effect.provideService(Mistake, "takes no snapshots"),
    Effect.catchDefect(Effect.succeed),
    Effect.map((error) => assert.match((error as Error).message, expected))
  )
)
