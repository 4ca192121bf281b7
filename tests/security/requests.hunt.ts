/**
 * Fuzzes three real processes of `effect-raft serve` in three ways: with HTTP requests that are derived from
 * the Schemas of their routes, with transactions at the limits of the key-value store, and with requests of
 * the native protocol. No request may cause a defect, stop a node, get a false answer, or take more memory
 * than the docs promise. Finally the nodes are killed, and must recover the same data.
 *
 * A _hunt_ is a long search for bugs. `SEED=7 TEST_SCALE=20 pnpm hunt requests` runs longer, with another
 * seed. The requests depend on the seed; their timing does not.
 */
import { expect } from "@effect/vitest"
import type { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Txn from "@effect-raft/kv/Txn"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as NodeCrypto from "node:crypto"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Apis from "./fuzz/Apis.ts"
import * as Extremes from "./fuzz/Extremes.ts"
import { times } from "./fuzz/Extremes.ts"
import { hasStackTrace } from "./fuzz/Library.ts"
import * as Native from "./fuzz/Native.ts"
import * as Routes from "./fuzz/Routes.ts"
import { show, Values } from "./fuzz/Values.ts"
import type { NodeSpec } from "../support/Serving.ts"
import * as Serving from "../support/Serving.ts"

const seed = Number(process.env["SEED"] ?? 1)

/** The size of a run. The number of requests in each phase is proportional to it. */
const rounds = scaled(12)

/** Further faults mostly have the same cause, so the HTTP fuzzer stops after this many. */
const maxFaults = 5

/** The memory that docs/guides/store/docker.md asks for: three times the data, plus 512 MiB. */
const maxRssBytes = 3 * Extremes.maxDataBytes + 512 * 1024 * 1024

/** What `fuzz/Container.ts` measures in the process of a node, and keeps writing to a file. */
const Usage = Schema.fromJsonString(
  Schema.Struct({ peakBytes: Schema.Finite, longestBlockMillis: Schema.Finite })
)
const usageFile = ({ directory }: NodeSpec) => `${directory}.usage`
const usageOf = (spec: NodeSpec) => Schema.decodeSync(Usage)(NodeFs.readFileSync(usageFile(spec), "utf8"))

const showUsage = (usages: ReadonlyArray<typeof Usage.Type>) =>
  usages
    .map(
      (usage) => `${Math.round(usage.peakBytes / 2 ** 20)} MiB, ${Math.round(usage.longestBlockMillis)} ms`
    )
    .join("; ")

/** Starts or restarts the nodes, and waits until they are ready. */
const startAll = (specs: ReadonlyArray<NodeSpec>) =>
  Effect.forEach(
    specs,
    Effect.fnUntraced(function* (spec) {
      const flags = ["--clients", `127.0.0.1:${spec.clientsPort}`]
      const running = yield* Command.start(["serve", ...spec.flags, ...flags], "", {
        preload: NodePath.resolve(import.meta.dirname, "fuzz/Container.ts"),
        env: { USAGE_FILE: usageFile(spec) }
      })
      yield* running.waitForOutput(/ ready: /)
      return running
    }),
    { concurrency: "unbounded" }
  )

/** The hunt overloads the nodes and changes their leader, so its own calls may fail. */
const withRetries = <A, E>(call: Effect.Effect<A, E>) =>
  Effect.retry(call, { schedule: Schedule.spaced(200), times: 100 })

/** Writes the large values and the many small ones that the transactions of `Extremes` work on. */
const fillStore = Effect.fnUntraced(function* (kv: Kv["Service"]) {
  for (const key of Extremes.allLargeKeys)
    yield* withRetries(kv.put(key, new Uint8Array(Extremes.largeValueBytes)))
  for (let first = 0; first < Extremes.smallKeyCount; first += 100)
    yield* withRetries(
      kv.txn({ then: times(100, (at) => Txn.put(Extremes.smallKey(first + at), new Uint8Array(20))) })
    )
})

/**
 * The source of fuzzed inputs. The list holds values that mean something to a node, such as existing keys, so
 * that some requests get past the validation. It has no id of a member, because a valid change of the
 * membership could leave the cluster without a quorum.
 */
const values = new Values(seed, ["n9", KvMachine.key, "large/0", "large/", "small0", "127.0.0.1:1", 1, 5000])

/**
 * Fuzzes every HTTP route. Each request goes to a random node, and on to the leader if that node answers 421
 * and names it. Returns the GETs that succeeded, which `fuzzLimits` repeats.
 */
const fuzzRoutes = Effect.fnUntraced(function* (specs: ReadonlyArray<NodeSpec>) {
  // The fuzzer must know as many routes as the node's OpenAPI document lists.
  const { paths } = yield* Effect.promise(async () => {
    const document = await fetch(`${specs[0]!.url}/openapi.json`)
    return (await document.json()) as { readonly paths: Record<string, object> }
  })
  expect(Object.values(paths).flatMap(Object.keys), "the routes of a node").toHaveLength(Routes.routeCount)

  const faults: Array<string> = []
  const succeeded = new Set<Apis.Request>()
  const requests = Routes.derive(values, 8 * rounds).map((request) => ({ request, ...values.pick(specs) }))
  yield* Effect.forEach(
    requests,
    Effect.fnUntraced(function* ({ request, url }) {
      if (faults.length >= maxFaults) return
      const first = yield* Apis.send(url, request, "head")
      const leader =
        first.status === 421 ? (JSON.parse(first.text) as { readonly url: string | null }).url : null
      const { status, text } = leader === null ? first : yield* Apis.send(leader, request, "head")
      if (status === 200) succeeded.add(request)
      const isUnanswered = status === 0
      const isDefect = status === 500 || hasStackTrace(text) || text.includes("InvariantBroken")
      if (isUnanswered || isDefect) faults.push(`${show(request)}: ${status} ${text}`)
    }),
    { concurrency: 4, discard: true }
  )
  yield* Console.log(`${requests.length} requests to ${Routes.routeCount} routes`)
  expect(faults).toEqual([])
  return requests
    .map(({ request }) => request)
    .filter((request) => request.method === "GET" && succeeded.has(request))
})

/** Fuzzes each node's port for native clients, and returns the reasons with which requests have failed. */
const fuzzNative = (specs: ReadonlyArray<NodeSpec>) =>
  Effect.forEach(specs, ({ clientsPort }) => Native.fuzz(clientsPort, values, rounds / 2)).pipe(
    Effect.map((reasons) => reasons.flatMap((ofNode) => [...ofNode])),
    Effect.provide(TcpClientTransport.layer())
  )

/**
 * Sends bursts of extreme transactions, together with costly reads. Each transaction also writes a key of its
 * own, its _marker_, whose version later shows how often the transaction was applied. Returns, for each
 * marker, the outcome that the answer has claimed.
 */
const fuzzLimits = Effect.fnUntraced(function* (
  specs: ReadonlyArray<NodeSpec>,
  gets: ReadonlyArray<Apis.Request>
) {
  const draw = new Extremes.Extremes(seed)
  const { apis, clients } = yield* Apis.connect(specs)
  const outcomes = new Map<string, Apis.Outcome>()
  const write = (api: Apis.Api, key: string, operations: ReadonlyArray<Extremes.Operation>) =>
    Effect.map(api.txn([{ _tag: "Put", key, bytes: 0, previous: false }, ...operations]), (outcome) =>
      outcomes.set(key, outcome)
    )
  const forASecond = Effect.timeoutOption("1 second")

  for (let round = 0; round < rounds / 2; round++) {
    const api = apis[round % apis.length]!
    const operations = draw.operations()
    const request = draw.pick(gets)
    const range = draw.range()
    const { url } = draw.pick(specs)
    const kv = draw.pick(clients)
    const burstSize = draw.pick([1, 16, 64])
    const readsAnswer = draw.pick([true, false])
    // An HTTP GET, a range, and a watch whose client is stuck. They may be refused, because only their cost
    // matters here.
    const reads: ReadonlyArray<Effect.Effect<unknown>> = [
      forASecond(Apis.send(url, request, readsAnswer ? "all" : "nothing")),
      forASecond(Effect.result(kv.range(range))),
      forASecond(Effect.result(Stream.runForEach(kv.follow(range), () => Effect.never)))
    ]
    const calls = times(burstSize, (at) => [
      write(api, `mark/${round}/${at}/${api.name}`, operations),
      reads[at % reads.length]!
    ])
    yield* Effect.all(calls.flat(), { concurrency: "unbounded", discard: true })
  }
  return outcomes
}, Effect.scoped)

/** Reads the whole store at this node. Returns the version of each key, and a hash of all entries. */
const contentsAt = Effect.fnUntraced(function* (spec: NodeSpec) {
  const kv = yield* Apis.nativeClient([spec], { exactlyOnce: false, queryAt: "any" })
  // Nothing that was proposed earlier can be applied after this write.
  yield* withRetries(kv.delete("barrier"))
  // Revoke the leases, because one that expired later would change the entries.
  for (const lease of yield* withRetries(kv.leases.list)) yield* Effect.result(kv.leases.revoke(lease))
  const entries = yield* withRetries(Stream.runCollect(kv.entries({ prefix: "" })))
  const hash = NodeCrypto.createHash("sha256")
  for (const { key, revision, value } of entries) hash.update(`${key} ${revision}`).update(value)
  return { versions: new Map(entries.map(({ key, version }) => [key, version])), hash: hash.digest("hex") }
}, Effect.scoped)

/** The versions that a marker may have after each outcome. Version 0 stands for a missing key. */
const allowedVersions = { applied: [1], none: [0], unknown: [0, 1] }

Command.scenario(
  `under invalid and extreme requests, the nodes answer truthfully, keep running within their memory bound, and recover their data after a kill (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const specs = yield* Serving.nodeSpecs(3)
    const nodes = yield* startAll(specs)

    // Fuzz the HTTP routes.
    const gets = yield* fuzzRoutes(specs)

    // Send extreme transactions to a filled store, and compare each answer with what was really applied.
    yield* Effect.scoped(Effect.flatMap(Apis.nativeClient(specs, { exactlyOnce: true }), fillStore))
    const outcomes = yield* fuzzLimits(specs, gets)
    const { versions } = yield* contentsAt(specs[0]!)
    const counts = { applied: 0, none: 0, unknown: 0 }
    for (const [key, outcome] of outcomes) {
      counts[outcome] += 1
      expect(allowedVersions[outcome], `${key} was answered "${outcome}"`).toContain(versions.get(key) ?? 0)
    }

    // Fuzz the native protocol.
    const reasons = yield* fuzzNative(specs)
    expect(reasons).toEqual(expect.arrayContaining(["InvalidCommand", "InvalidQuery"]))
    expect(reasons).not.toContain("InvariantBroken")
    for (const node of nodes) expect(node.stderr().split("\n").filter(hasStackTrace)).toEqual([])

    // Record the data and the usage. The run must have had both applied and refused transactions.
    const { hash } = yield* contentsAt(specs[0]!)
    const usageBeforeKill = specs.map(usageOf)
    yield* Console.log(
      `outcomes: ${JSON.stringify(counts)}\npeak RSS and longest block of the event loop: ${showUsage(usageBeforeKill)}`
    )
    expect(Math.min(counts.applied, counts.none)).toBeGreaterThan(0)

    // Kill the nodes, which must all have been running until now. They must recover the same data.
    for (const node of nodes) node.kill("SIGKILL")
    for (const node of nodes) expect(yield* node.ended).toBe("SIGKILL")
    yield* startAll(specs)
    for (const spec of specs) expect((yield* contentsAt(spec)).hash, spec.id).toBe(hash)
    const usageAfterRestart = specs.map(usageOf)
    yield* Console.log(`after the restart: ${showUsage(usageAfterRestart)}`)
    for (const { peakBytes } of [...usageBeforeKill, ...usageAfterRestart])
      expect(peakBytes).toBeLessThan(maxRssBytes)
  }),
  rounds * 40_000
)
