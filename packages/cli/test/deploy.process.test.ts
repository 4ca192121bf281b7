/** The files in `deploy`. They use only flags and metrics that exist, so that a renamed one is noticed. */
import { globSync, readFileSync } from "node:fs"
import { resolve } from "node:path"
import { gauges } from "@effect-raft/workflows/internal/http/Metrics"
import { MachineMetrics, RaftMetrics } from "@effect-raft/core/unstable"
import * as Autopilot from "@effect-raft/node/internal/autopilot/Metrics"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import * as HttpClient from "effect/http/HttpClient"
import manifest from "../package.json" with { type: "json" }
import * as ClientEndpoint from "../src/client/ClientEndpoint.ts"
import * as NodeSpawn from "../src/cluster/NodeSpawn.ts"
import { scenario, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as InProcess from "../../../tests/support/InProcess.ts"
import * as Serving from "../../../tests/support/Serving.ts"

const deploy = resolve(import.meta.dirname, "../../../deploy")

/** What matches the pattern in these files, without comments. */
const found = (files: string, pattern: RegExp): ReadonlySet<string> =>
  new Set(
    globSync(files, { cwd: deploy }).flatMap((file) =>
      readFileSync(resolve(deploy, file), "utf8")
        .split("\n")
        .filter((line) => !/^\s*#/.test(line))
        .flatMap((line) => line.match(pattern) ?? [])
    )
  )

/** The metrics of a node. Some exist only after a fault; reading them here is enough. */
const metrics = Effect.gen(function* () {
  for (const metric of [RaftMetrics, MachineMetrics, gauges, Autopilot.metrics].flatMap((all) =>
    Object.values<Metric.Metric<number, unknown>>(all)
  ))
    yield* Metric.value(metric)
  const [place] = yield* Serving.nodeSpecs(1)
  const files = new Authority().issue(yield* temporaryDirectory, { name: place!.id })
  const { caFile, certFile, keyFile } = files
  yield* InProcess.serve(place!, [`--tls-cert=${certFile}`, `--tls-key=${keyFile}`, `--tls-ca=${caFile}`])
  const get = (path: string) => HttpClient.get(`https://127.0.0.1:${place!.httpPort}${path}`)
  const text = yield* get("/kv/missing").pipe(
    Effect.andThen(get("/metrics")),
    Effect.flatMap((response) => response.text),
    Effect.provide(ClientEndpoint.layerHttpWith(files))
  )
  return Array.from(text.matchAll(/^# TYPE (\w+)/gm), ([, name]) => name!)
}).pipe(Effect.provideService(Metric.MetricRegistry, new Map()))

describe("the files in deploy", () => {
  scenario("name only metrics that a node has", () =>
    Effect.gen(function* () {
      const named = found("monitoring/*", /\b(raft|kv|tls|cluster|process|nodejs)_\w+/g)
      expect(named.size).toBeGreaterThan(15)
      const existing = yield* metrics
      const unknown = [...named].filter(
        (name) => !existing.includes(name.replace(/_(bucket|sum|count)$/, ""))
      )
      expect(unknown).toEqual([])
    })
  )

  it("link only to sections that the runbook has", () => {
    const runbook = readFileSync(resolve(deploy, "../docs/guides/operate/runbook.md"), "utf8")
    const anchors = runbook.match(/(?<=^## ).*/gm)!.map((title) => title.toLowerCase().replaceAll(" ", "-"))
    const linked = found("monitoring/alerts.yaml", /(?<=runbook\.md#).*/g)
    expect(linked.size).toBeGreaterThan(0)
    expect(anchors).toEqual(expect.arrayContaining([...linked]))
  })

  scenario("give only flags that the command has", () =>
    Effect.gen(function* () {
      const given = found(
        "{compose.yaml,systemd/*,kubernetes/templates/_node.tpl}",
        /(?<=[\s"[=])(?<!NODE_OPTIONS=)--(?!initial-old-space-size)[a-z-]+/g
      )
      expect(given.size).toBeGreaterThan(10)
      const help = (yield* InProcess.run(["serve", "--help"])).outputLines.join("\n")
      expect([...given].filter((flag) => !new RegExp(`${flag}(?![a-z-])`).test(help))).toEqual([])
    })
  )

  it.for(["Dockerfile", "systemd/effect-raft.service"])("set the variables that `up` sets: %s", (file) => {
    const wanted = Object.entries(NodeSpawn.environmentWith({})).map(([name, value]) => `${name}=${value}`)
    expect([...found(file, /(?<=^(ENV |Environment=)).+/g)]).toEqual([wanted.join(" ")])
  })

  it.for([
    "Dockerfile",
    "compose.yaml",
    "systemd/node.env",
    "../examples/shop/Dockerfile",
    "../docs/guides/operate/one-server.md"
  ])("give the heap the size that the reference recommends: %s", (file) => {
    const flag = /--initial-old-space-size=\d+/g
    expect(found(file, flag).size).toBe(1)
    expect(found(file, flag)).toEqual(found("../docs/reference/operating.md", flag))
  })

  it("give the chart the version of the packages", () => {
    expect(found("kubernetes/Chart.yaml", /(?<=^version: ).+/g)).toEqual(new Set([manifest.version]))
  })
})
