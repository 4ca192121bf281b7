/**
 * This commit beside the last release (see EarlierRelease.ts): a rolling upgrade as docs/compatibility.md
 * describes it, and back.
 */
import { afterAll, beforeAll, describe, expect } from "@effect/vitest"
import { Kv } from "@effect-raft/kv/Kv"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import type { Acknowledged } from "../support/Acknowledged.ts"
import * as Command from "../support/Command.ts"
import { scenario, until } from "../support/Command.ts"
import * as EarlierRelease from "./EarlierRelease.ts"
import * as MixedCluster from "./MixedCluster.ts"
import * as Outcomes from "./Outcomes.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"
import { KvMachine } from "@effect-raft/kv/KvMachine"

/**
 * Writes new keys one after the other. A write whose outcome is unknown is sent again, which changes nothing.
 */
const writeForever = Effect.fnUntraced(function* (kv: Kv["Service"], name: string, into: Acknowledged) {
  for (let count = 0; ; count++) {
    const key = `${name}-${count}`
    const put = kv.put(key, new TextEncoder().encode(`value of ${key}`))
    into.set(key, yield* Effect.retry(put, { while: ({ reason }) => reason._tag === "OutcomeUnknown" }))
  }
})

const connect = (places: ReadonlyArray<Serving.NodeSpec>, exactlyOnce: boolean) => {
  const endpoints = places.map(({ clientsPort }) => `127.0.0.1:${clientsPort}`)
  const client = NodeRaft.layerClient(KvMachine, { endpoints, exactlyOnce, queryAt: "any" })
  return Effect.map(Layer.build(Layer.provide(Kv.layer, client)), Context.get(Kv))
}

/** The acknowledged keys that a node does not have, with their value and their revision or a later one. */
const lostAt = Effect.fnUntraced(function* (place: Serving.NodeSpec, written: Acknowledged) {
  const kv = yield* connect([place], false)
  const entries = yield* Stream.runCollect(kv.entries({ prefix: "" }))
  const found = new Map(entries.map((entry) => [entry.key, entry]))
  return Array.from(written).filter(([key, revision]) => {
    const entry = found.get(key)
    return (
      entry === undefined ||
      entry.revision < revision ||
      new TextDecoder().decode(entry.value) !== `value of ${key}`
    )
  })
})

describe("a rolling upgrade", () => {
  let lastRelease: string
  beforeAll(() => {
    lastRelease = NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-release-"))
    EarlierRelease.checkOut(lastRelease)
  })
  afterAll(() => NodeFs.rmSync(lastRelease, { recursive: true }))

  scenario("from the last release and back keeps every write, while clients continue writing", () =>
    Effect.gen(function* () {
      const earlier = {
        program: NodePath.join(lastRelease, "packages/cli/src/main.ts"),
        env: { NODE_COMPILE_CACHE: NodePath.join(lastRelease, "node_modules/.cache/compiled") }
      }
      const places = yield* Serving.nodeSpecs(3)
      const serve = Effect.fnUntraced(function* (place: Serving.NodeSpec, options?: Command.StartOptions) {
        const address = `127.0.0.1:${place.clientsPort}`
        const running = yield* Command.start(["serve", ...place.flags, "--clients", address], "", options)
        yield* running.waitForOutput(new RegExp(address))
        return running
      })
      const nodes = yield* Effect.forEach(places, (place) => serve(place, earlier), { concurrency: 3 })

      const urls = places.map(({ url }) => url)
      yield* Effect.forEach(urls, Http.awaitReady)
      const clients = [
        ["session", yield* connect(places, true)],
        ["plain", yield* connect(places, false)]
      ] as const
      const written: Acknowledged = new Map()
      const writing = Effect.forEach(clients, ([name, kv]) => writeForever(kv, name, written), {
        concurrency: 2
      })

      /** Replaces the binary of a node, and continues when the clients have written with it. */
      const replace = Effect.fnUntraced(function* (at: number, options?: Command.StartOptions) {
        nodes[at]!.kill("SIGTERM")
        expect(yield* nodes[at]!.ended).toBe(0)
        const place = places[at]!
        nodes[at] = yield* serve(place, options)
        yield* Http.awaitReady(place.url)
        const before = written.size
        yield* until(Effect.sync(() => written.size >= before + 50))
      })
      const upgrade = Effect.gen(function* () {
        for (const at of places.keys()) yield* replace(at)
        const put = yield* Command.run(["put", "by", "an earlier client", "-e", urls.join(",")], "", earlier)
        expect(put.code, put.stderr).toBe(0)
        yield* replace(0, earlier)
      })
      yield* Effect.raceFirst(upgrade, writing)

      const withoutSession = [...written.keys()].filter((key) => key.startsWith("plain"))
      expect(withoutSession.length).toBeGreaterThan(0)
      for (const place of places) expect(yield* lostAt(place, written), place.id).toEqual([])
      expect((yield* Http.request("GET", `${urls[0]}/kv/by`)).text).toBe("an earlier client")
    })
  )

  scenario("stops no node of an application, however its commands, timers and jobs end", () =>
    Effect.gen(function* () {
      const [earlier, current] = [lastRelease, Command.root]
      const cluster = yield* MixedCluster.make({ n1: earlier, n2: earlier, n3: current })
      const outcomes = Outcomes.make(cluster)
      const lead = (to: string) => cluster.admin.transferLeadership({ to })

      // Both releases are in the cluster at every step.
      const steps = Effect.gen(function* () {
        // Some texts get into the log, so each release leads once.
        for (const leader of ["n1", "n3"]) yield* Effect.andThen(lead(leader), outcomes.ordinary)
        yield* outcomes.crashedJobs(lead("n1"), cluster.crash("n1", earlier))

        // An upgrade, after which the node takes snapshots often, and a rollback.
        yield* cluster.deploy("n2", current, { memoryQuotaBytes: 1, snapshotEveryEntries: 10 })
        yield* Effect.andThen(lead("n2"), outcomes.overMemoryQuota)
        yield* cluster.deploy("n3", earlier)
        yield* cluster.compareDigests

        // The same with all outcomes in the directory, and from a snapshot.
        yield* cluster.deploy("n1", current)
        yield* cluster.deploy("n2", earlier)
        yield* cluster.compareDigests
      })
      yield* Effect.raceFirst(steps, cluster.stopped)

      expect([...outcomes.reached]).toHaveLength(29)
    })
  )
})
