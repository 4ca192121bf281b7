/**
 * Tests `RaftTest.simulateService`, which runs a user's own service on `Raft` under random faults. It must
 * accept a correct service, and find each of the bugs that a test can switch on.
 *
 * The service stores one text, to which clients append. A _clerk_ is the client-side code that carries out a
 * request. The clerks here send a request again if it fails, so the service has to detect duplicates.
 *
 * A failed run names the _property_ that was violated: "History" if the answers are not linearizable,
 * "Liveness" if a client gets no answer after the faults have ended, and "App" if the service itself fails.
 */
import { Raft } from "@effect-raft/core/Raft"
import { assert, describe, it } from "@effect/vitest"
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

type Bug =
  | "none"
  | "applies duplicates"
  | "reads locally"
  | "throws"
  | "never answers"
  | "cannot start"
  | "takes no snapshots"

/** The bug that the service has. A test selects it with `Effect.provideService`. */
const SelectedBug = Context.Reference<Bug>("test/Bug", { defaultValue: () => "none" })

/** The service. `id` identifies a request, and is the same in all attempts to send it. */
class Store extends Context.Service<
  Store,
  { readonly handle: (id: string, input: Input) => Effect.Effect<string | null, unknown> }
>()("test/Store") {}

const snapshotEveryEntries = 5

/** Runs the service on one node. Reads go through the log like appends, which makes them linearizable. */
const storeLayer = Layer.effect(
  Store,
  Effect.gen(function* () {
    const raft = yield* Raft
    const bug = yield* SelectedBug
    if (bug === "cannot start" && raft.nodeId === "n3") return yield* Effect.die("no port")

    // The replicated state: the text, and the ids of the requests that have been applied.
    let value: string | null = null
    let appliedIds = new Set<string>()
    /** The replies to the requests that this node has received, by id. */
    const replies = new Map<string, Deferred.Deferred<string | null>>()

    const applyNext = Effect.gen(function* () {
      const message = yield* Queue.take(raft.applyCh)
      if (message._tag === "Snapshot") {
        const [savedValue, savedIds] = JSON.parse(text(message.snapshot)) as [string | null, Array<string>]
        value = savedValue
        appliedIds = new Set(savedIds)
      }
      if (message._tag !== "Command") return
      // This bug strikes only once the service has worked for a few entries.
      if (bug === "throws" && message.index > 5) throw new Error("a bug in the store")

      const [id, input] = JSON.parse(text(message.command)) as [string, Input]
      const isSkipped = appliedIds.has(id) && bug !== "applies duplicates"
      if (input.op === "append" && !isSkipped) value = (value ?? "") + input.value
      appliedIds.add(id)
      if (replies.has(id)) Deferred.doneUnsafe(replies.get(id)!, Effect.succeed(value))

      if (message.index % snapshotEveryEntries === 0 && bug !== "takes no snapshots")
        yield* raft.snapshot(message.index, bytes(JSON.stringify([value, [...appliedIds]])))
    })
    yield* Effect.forkScoped(Effect.forever(applyNext))

    const handle = Effect.fnUntraced(function* (id: string, input: Input) {
      if (bug === "never answers") return yield* Effect.fail("closed")
      if (bug === "reads locally" && input.op === "get") return value
      const reply = Deferred.makeUnsafe<string | null>()
      replies.set(id, reply)
      yield* raft.start(bytes(JSON.stringify([id, input])))
      return yield* Effect.timeout(Deferred.await(reply), "1 second")
    })
    return { handle }
  })
)

/**
 * Clients that read and append at random. Each Raft group stores one text, so the id of a group serves as the
 * key. The addresses of a group's nodes start with that id, as in `a/n1`.
 */
const workloadOf = (
  groupIds: ReadonlyArray<string>
): RaftTest.ServiceWorkload<Linearizability.KvState, Input, Linearizability.KvOutput> => ({
  model: Linearizability.KvModel,
  next: ({ client, count, rng }) => {
    const key = rng.oneOf(groupIds)
    return rng.happens(0.5) ? { op: "get", key } : { op: "append", key, value: `[${client}.${count}]` }
  },
  // The clerk tries each node of the key's group in turn. If all fail, it starts over after 100 ms.
  makeClerk: ({ addresses, client }) =>
    RaftTest.Network.useSync(({ connect }) => {
      let requestCount = 0
      return (input) => {
        const id = `${client}.${requestCount}`
        requestCount += 1
        const servers = addresses.filter((address) => address.startsWith(input.key))
        const attempts = servers.map((address) => connect(Store, address).handle(id, input))
        return Effect.retry(Effect.firstSuccessOf(attempts), { schedule: Schedule.spaced(100), times: 20 })
      }
    })
})

/** A single group has no id. The empty key is a prefix of all its addresses. */
const singleGroupWorkload = workloadOf([""])

const defaultOptions = { duration: "5 seconds", runs: 20 } as const

/** Simulates one group of a service that has this bug, and returns the failure. There must be one. */
const failureWith = (bug: Bug, seeds: { seed?: number; runs?: number } = {}) =>
  RaftTest.simulateService(storeLayer, singleGroupWorkload, { ...defaultOptions, ...seeds }).pipe(
    Effect.provideService(SelectedBug, bug),
    Effect.catchDefect(Effect.succeed),
    Effect.map((failed) =>
      failed instanceof RaftTest.SimulationFailed ? failed : assert.fail(`${bug} passes`)
    )
  )

it.effect(
  "a correct service in two groups passes, and both groups have calls, faults and lost messages",
  () =>
    Effect.gen(function* () {
      const runs = 8
      const groupIds = ["a", "b"]
      /** The lines about faults and lost messages in the traces of all runs. */
      const traceLines: Array<string> = []
      const groupsThatAnswered = new Set<string>()
      let backgroundRounds = 0
      const countRound = Effect.sync(() => {
        backgroundRounds += 1
      })
      const background = Effect.forever(Effect.delay(countRound, "1 second"))

      const { counters, operations } = yield* RaftTest.simulateService(
        { a: storeLayer, b: storeLayer },
        { ...workloadOf(groupIds), background },
        {
          ...defaultOptions,
          runs,
          trace: true,
          onRun: (_, { history, trace }): undefined => {
            traceLines.push(...trace.filter((line) => /fault|is lost$/.test(line)))
            for (const { input, outcome } of history) {
              if (outcome._tag === "Ok") groupsThatAnswered.add(input.key)
            }
          }
        }
      )

      // The runs have done real work: on average, each has had more than 40 answers.
      assert.isAbove(operations - counters.unknownOutcomes, runs * 40)
      // Followers have caught up both from snapshots, and from entries that the leader read from its disk.
      for (const name of ["snapshotsInstalled", "pagesRead"] as const) assert.isAbove(counters[name], 0, name)
      // In a run of five seconds, the background task completes at least four rounds.
      assert.isAtLeast(backgroundRounds, runs * 4)

      const assertTraceHas = (pattern: RegExp) =>
        assert.isTrue(
          traceLines.some((line) => pattern.test(line)),
          String(pattern)
        )
      for (const groupId of groupIds) {
        assert.include([...groupsThatAnswered], groupId)
        assertTraceHas(new RegExp(`fault .*=${groupId}\\b`))
        // In the trace, "xx" and an address mark a call that has failed in the network.
        assertTraceHas(new RegExp(`xx ${groupId}/n.* request is lost`))
        assertTraceHas(new RegExp(`xx ${groupId}/n.* reply is lost`))
      }
    })
)

describe("a service with a bug", () => {
  it.effect("fails with a counterexample if it applies duplicates, and its seed repeats that exactly", () =>
    Effect.gen(function* () {
      const { message, report } = yield* failureWith("applies duplicates")
      // The message has, in this order: the verdict, the times of the calls that contradict each other, the
      // settings of the smallest run that still fails, and the end of its trace, in which ">>" marks a
      // request.
      assert.match(
        message,
        /^History: Not linearizable[^]* ms\][^]*after shrinking: {"size"[^]* client \d+ >> n\d handle/
      )
      const again = yield* failureWith("applies duplicates", { seed: report.seed, runs: 1 })
      assert.deepEqual([again.message, again.report.trace], [message, report.trace])
    })
  )

  it.effect("fails with a message that lists no fault if it throws even without faults", () =>
    Effect.map(failureWith("throws"), ({ message }) => {
      assert.match(message, /^App: The app of n\d has a fiber that died: Error: a bug in the store/)
      // Each fault that is needed for the failure would have a line such as "  at 1200 ms for 300 ms: …".
      assert.notMatch(message, /^ {2}at \d+ ms for/m)
    })
  )

  it.effect.each([
    ["reads locally", "History"],
    ["never answers", "Liveness"],
    ["cannot start", "App"]
  ] as const)("violates the property $1 if it $0", ([bug, property]) =>
    Effect.map(failureWith(bug), ({ report }) => assert.strictEqual(report.failure?.property, property))
  )
})

it.effect.each([
  [{ runs: 0 }, /^runs: /],
  [{ clients: 0 }, /^clients: /],
  [{ size: 0 }, /^size: /],
  [{ duration: 0 }, /^duration: /],
  // These options are useless only because the service of this test takes no snapshots.
  [{ runs: 1, duration: 1000, compareSnapshots: true }, /had nothing to compare/]
] as const)("options with which nothing would be tested are refused: $0", ([uselessOptions, expected]) =>
  RaftTest.simulateService(storeLayer, singleGroupWorkload, uselessOptions).pipe(
    Effect.provideService(SelectedBug, "takes no snapshots"),
    Effect.catchDefect(Effect.succeed),
    Effect.map((error) => assert.match((error as Error).message, expected))
  )
)
