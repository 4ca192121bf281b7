/**
 * Fuzzes three real nodes: with transactions at the limits of the store, and with inputs that are derived
 * from the Schemas of their routes and of the native protocol. `SEED=7 TEST_SCALE=20 pnpm hunt requests` runs
 * longer. The requests depend on the seed; their timing does not.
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
import * as NodeSpawn from "@effect-raft/cli/cluster/NodeSpawn"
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
const rounds = scaled(24)

/** docs/guides/store/docker.md: three times the data, and 512 MiB. */
const maxRssBytes = 3 * Extremes.maxDataBytes + 512 * 1024 * 1024

const Usage = Schema.fromJsonString(
  Schema.Struct({ peakBytes: Schema.Finite, longestBlockMillis: Schema.Finite })
)
const usageFile = ({ directory }: NodeSpec) => `${directory}.usage`
const usageOf = (place: NodeSpec) => Schema.decodeSync(Usage)(NodeFs.readFileSync(usageFile(place), "utf8"))

const startAll = (places: ReadonlyArray<NodeSpec>) =>
  Effect.forEach(
    places,
    Effect.fnUntraced(function* (place) {
      const flags = ["--clients", `127.0.0.1:${place.clientsPort}`]
      const running = yield* Command.start(["serve", ...place.flags, ...flags], "", {
        preload: NodePath.resolve(import.meta.dirname, "fuzz/Container.ts"),
        env: { ...NodeSpawn.environmentWith(process.env), USAGE_FILE: usageFile(place) }
      })
      yield* running.waitForOutput(/ ready: /)
      return running
    }),
    { concurrency: "unbounded" }
  )

/** The hunt overloads the nodes and changes their leader, so its own calls may fail. */
const patiently = <A, E>(call: Effect.Effect<A, E>) =>
  Effect.retry(call, { schedule: Schedule.spaced(200), times: 100 })

const fill = Effect.fnUntraced(function* (kv: Kv["Service"]) {
  for (const key of Extremes.allLargeKeys)
    yield* patiently(kv.put(key, new Uint8Array(Extremes.largeValueBytes)))
  for (let first = 0; first < Extremes.smallKeys; first += 100)
    yield* patiently(
      kv.txn({ then: times(100, (at) => Txn.put(Extremes.smallKey(first + at), new Uint8Array(20))) })
    )
})

/** No id of a member, because a valid change of the membership could leave the cluster without a quorum. */
const values = new Values(seed, ["n9", KvMachine.key, "large/0", "large/", "small0", "127.0.0.1:1", 1, 5000])

/**
 * Sends each request to a random node, and on to the leader if that node says so. Returns the GETs that
 * succeeded.
 */
const fuzzRoutes = Effect.fnUntraced(function* (places: ReadonlyArray<NodeSpec>) {
  const { paths } = yield* Effect.promise(async () => {
    const document = await fetch(`${places[0]!.url}/openapi.json`)
    return (await document.json()) as { readonly paths: Record<string, object> }
  })
  expect(Object.values(paths).flatMap(Object.keys), "the routes of a node").toHaveLength(Routes.count)
  const faults: Array<string> = []
  const succeeded = new Set<Apis.Request>()
  const requests = Routes.derive(values, 8 * rounds).map((request) => ({ request, ...values.pick(places) }))
  yield* Effect.forEach(
    requests,
    Effect.fnUntraced(function* ({ request, url }) {
      if (faults.length >= 5) return
      const first = yield* Apis.send(url, request, "head")
      const leader =
        first.status === 421 ? (JSON.parse(first.text) as { readonly url: string | null }).url : null
      const { status, text } = leader === null ? first : yield* Apis.send(leader, request, "head")
      if (status === 200) succeeded.add(request)
      if (status === 0 || status === 500 || hasStackTrace(text) || text.includes("InvariantBroken"))
        faults.push(`${show(request)}: ${status} ${text}`)
    }),
    { concurrency: 4, discard: true }
  )
  yield* Console.log(`${requests.length} requests to ${Routes.count} routes`)
  expect(faults).toEqual([])
  return requests
    .map(({ request }) => request)
    .filter((request) => request.method === "GET" && succeeded.has(request))
})

const fuzzNative = (places: ReadonlyArray<NodeSpec>) =>
  Effect.forEach(places, ({ clientsPort }) => Native.fuzz(clientsPort, values, rounds / 2)).pipe(
    Effect.map((reasons) => reasons.flatMap((ofNode) => [...ofNode])),
    Effect.provide(TcpClientTransport.layer())
  )

/**
 * Each transaction also writes a key of its own, whose version says how often the transaction was applied.
 */
const fuzzLimits = Effect.fnUntraced(function* (
  places: ReadonlyArray<NodeSpec>,
  gets: ReadonlyArray<Apis.Request>
) {
  const draw = new Extremes.Extremes(seed)
  const { apis, clients } = yield* Apis.connect(places)
  const answers = new Map<string, Apis.Outcome>()
  const write = (api: Apis.Api, key: string, operations: ReadonlyArray<Extremes.Operation>) =>
    Effect.map(api.txn([{ _tag: "Put", key, bytes: 0, previous: false }, ...operations]), (outcome) =>
      answers.set(key, outcome)
    )
  const forASecond = Effect.timeoutOption("1 second")

  for (let round = 0; round < rounds / 4; round++) {
    const api = apis[round % apis.length]!
    const [operations, request, range] = [draw.operations(), draw.pick(gets), draw.range()]
    const [{ url }, kv] = [draw.pick(places), draw.pick(clients)]
    const [copies, isRead] = [draw.pick([1, 16, 64]), draw.pick([true, false])]
    // Reads may be refused, and only their cost matters here.
    const reads: ReadonlyArray<Effect.Effect<unknown>> = [
      forASecond(Apis.send(url, request, isRead ? "all" : "nothing")),
      forASecond(Effect.result(kv.range(range))),
      forASecond(Effect.result(Stream.runForEach(kv.follow(range), () => Effect.never)))
    ]
    const calls = times(copies, (at) => [
      write(api, `mark/${round}/${at}/${api.name}`, operations),
      reads[at % 3]!
    ])
    yield* Effect.all(calls.flat(), { concurrency: "unbounded", discard: true })
  }
  return answers
}, Effect.scoped)

/** The versions of the marks, and a hash of all entries, as this node has them. */
const contentsAt = Effect.fnUntraced(function* (place: NodeSpec) {
  const kv = yield* Apis.nativeClient([place], false, "any")
  // Nothing that was proposed earlier can be applied after this write.
  yield* patiently(kv.delete("barrier"))
  // A lease that expires would change the entries later.
  for (const lease of yield* patiently(kv.leases.list)) yield* Effect.result(kv.leases.revoke(lease))
  const entries = yield* patiently(Stream.runCollect(kv.entries({ prefix: "" })))
  const hash = NodeCrypto.createHash("sha256")
  for (const { key, revision, value } of entries) hash.update(`${key} ${revision}`).update(value)
  return { versions: new Map(entries.map(({ key, version }) => [key, version])), hash: hash.digest("hex") }
}, Effect.scoped)

const allowedVersions = { applied: [1], none: [0], unknown: [0, 1] }

Command.scenario(
  `invalid and extreme requests get true answers, stop no node, stay within the memory bound, and are replayed (seed ${seed})`,
  Effect.fnUntraced(function* () {
    const places = yield* Serving.nodeSpecs(3)
    const nodes = yield* startAll(places)
    const gets = yield* fuzzRoutes(places)
    yield* Effect.scoped(Effect.flatMap(Apis.nativeClient(places, true), fill))
    const answers = yield* fuzzLimits(places, gets)
    const { versions } = yield* contentsAt(places[0]!)
    const counts = { applied: 0, none: 0, unknown: 0 }
    for (const [key, outcome] of answers) {
      counts[outcome] += 1
      expect(allowedVersions[outcome], `${key} was answered "${outcome}"`).toContain(versions.get(key) ?? 0)
    }

    const reasons = yield* fuzzNative(places)
    expect(reasons).toEqual(expect.arrayContaining(["InvalidCommand", "InvalidQuery"]))
    expect(reasons).not.toContain("InvariantBroken")
    for (const node of nodes) expect(node.stderr().split("\n").filter(hasStackTrace)).toEqual([])

    const { hash } = yield* contentsAt(places[0]!)
    const before = places.map(usageOf)
    const showUsage = (usages: typeof before) =>
      usages
        .map(
          (usage) =>
            `${Math.round(usage.peakBytes / 2 ** 20)} MiB, ${Math.round(usage.longestBlockMillis)} ms`
        )
        .join("; ")
    yield* Console.log(
      `outcomes: ${JSON.stringify(counts)}\npeak RSS and longest block of the event loop: ${showUsage(before)}`
    )
    expect(Math.min(counts.applied, counts.none)).toBeGreaterThan(0)

    for (const node of nodes) node.kill("SIGKILL")
    for (const node of nodes) expect(yield* node.ended).toBe("SIGKILL")
    yield* startAll(places)
    for (const place of places) expect((yield* contentsAt(place)).hash, place.id).toBe(hash)
    const after = places.map(usageOf)
    yield* Console.log(`after the restart: ${showUsage(after)}`)
    for (const { peakBytes } of [...before, ...after]) expect(peakBytes).toBeLessThan(maxRssBytes)
  }),
  rounds * 20_000
)
