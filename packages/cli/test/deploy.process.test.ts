/**
 * Checks that the files in `deploy` (Docker, Kubernetes, systemd and monitoring) agree with the code and the
 * docs, so that a renamed flag, metric or heading is noticed. The files are only searched as text; nothing is
 * deployed.
 */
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
import { scenario, temporaryDirectory } from "../../../tests/support/Command.ts"
import * as InProcess from "../../../tests/support/InProcess.ts"
import * as Serving from "../../../tests/support/Serving.ts"

const deploy = resolve(import.meta.dirname, "../../../deploy")

/**
 * All distinct matches of a pattern in the files that `glob` selects, relative to `deploy`. Comment lines are
 * skipped.
 */
const findInFiles = (glob: string, pattern: RegExp): ReadonlySet<string> =>
  new Set(
    globSync(glob, { cwd: deploy }).flatMap((file) =>
      readFileSync(resolve(deploy, file), "utf8")
        .split("\n")
        .filter((line) => !/^\s*#/.test(line))
        .flatMap((line) => line.match(pattern) ?? [])
    )
  )

/** Starts a real node, and returns the names of all metrics that its `/metrics` reports. */
const metricNamesOfNode = Effect.gen(function* () {
  // A metric is reported only once it has been used, which for some takes a fault. Reading one registers it.
  for (const group of [RaftMetrics, MachineMetrics, gauges, Autopilot.metrics]) {
    for (const metric of Object.values<Metric.Metric<number, unknown>>(group)) yield* Metric.value(metric)
  }

  // The node uses TLS and serves a request for a key, so that the metrics of these exist too.
  const [spec] = yield* Serving.nodeSpecs(1)
  const files = new Authority().issue(yield* temporaryDirectory, { name: spec!.id })
  const { caFile, certFile, keyFile } = files
  yield* InProcess.serve(spec!, [`--tls-cert=${certFile}`, `--tls-key=${keyFile}`, `--tls-ca=${caFile}`])
  const get = (path: string) => HttpClient.get(`https://127.0.0.1:${spec!.httpPort}${path}`)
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
      const named = findInFiles("monitoring/*", /\b(raft|kv|tls|cluster|process|nodejs)_\w+/g)
      // Here and below, a lower bound makes sure that the search still finds something to check.
      expect(named.size).toBeGreaterThan(15)
      const existing = yield* metricNamesOfNode
      // The series of a histogram have its name with one of these suffixes.
      const unknown = [...named].filter(
        (name) => !existing.includes(name.replace(/_(bucket|sum|count)$/, ""))
      )
      expect(unknown).toEqual([])
    })
  )

  it("link only to sections that the runbook has", () => {
    const runbook = readFileSync(resolve(deploy, "../docs/guides/operate/runbook.md"), "utf8")
    const anchors = runbook.match(/(?<=^## ).*/gm)!.map((title) => title.toLowerCase().replaceAll(" ", "-"))
    const linked = findInFiles("monitoring/alerts.yaml", /(?<=runbook\.md#).*/g)
    expect(linked.size).toBeGreaterThan(0)
    expect(anchors).toEqual(expect.arrayContaining([...linked]))
  })

  scenario("pass only flags that `serve` has", () =>
    Effect.gen(function* () {
      // A flag follows white space, a quote, a bracket or `=`.
      const flagPattern = /(?<=[\s"[=])--[a-z-]+/g
      const passed = findInFiles("{compose.yaml,systemd/*,kubernetes/templates/_node.tpl}", flagPattern)
      expect(passed.size).toBeGreaterThan(10)
      const help = (yield* InProcess.run(["serve", "--help"])).outputLines.join("\n")
      // The flag must end where it ends in the help, so that `--http-url` does not count for `--http`.
      const isInHelp = (flag: string) => new RegExp(`${flag}(?![a-z-])`).test(help)
      expect([...passed].filter((flag) => !isInHelp(flag))).toEqual([])
    })
  )

  it.for([
    "../packages/cli/src/MemorySettings.ts",
    "../examples/shop/Dockerfile",
    "../tools/bench/src/postgres/Stack.ts",
    "../docs/guides/operate/one-server.md"
  ])("set the initial heap size that the reference recommends: %s", (file) => {
    const flag = /--initial-old-space-size=\d+/g
    expect(findInFiles(file, flag).size).toBe(1)
    expect(findInFiles(file, flag)).toEqual(findInFiles("../docs/reference/operating.md", flag))
  })

  it("give the Helm chart the version of the packages", () => {
    expect(findInFiles("kubernetes/Chart.yaml", /(?<=^version: ).+/g)).toEqual(new Set([manifest.version]))
  })
})
