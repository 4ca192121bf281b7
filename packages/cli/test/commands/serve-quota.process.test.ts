/**
 * Tests the limits of the key-value store as an operator meets them: `effect-raft serve --quota`, the gauges
 * at `/metrics`, and the warnings that `status` prints once 80 % of a limit is used.
 *
 * Each test has one real node. The first runs it in the test's process, and the others as a child process.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** Limits the total size of keys and values to 1 MiB. */
const quotaFlag = ["--quota", "1"]
const quotaBytes = 1024 * 1024

/** What `effect-raft status` prints for the node at `url`. */
const statusOf = (url: string) =>
  Effect.map(InProcess.run(["status", "--endpoint", url]), ({ outputLines }) => outputLines.join("\n"))

scenario("a node refuses writes above --quota, and has gauges for its size, leases and watches", () =>
  Effect.gen(function* () {
    const spec = (yield* Serving.nodeSpecs(1))[0]!
    const { url } = spec
    yield* InProcess.serve(spec, [...quotaFlag, ...Serving.clientsFlag(spec)])
    /** The value of a gauge, from its line `name{labels} value`. */
    const gauge = (name: string) =>
      Effect.map(Http.request("GET", `${url}/metrics`), ({ text }) =>
        Number(new RegExp(`^${name}\\{.*\\} (\\d+)$`, "m").exec(text)?.[1])
      )
    const untilGauge = (name: string, value: number) => until(Effect.map(gauge(name), (now) => now === value))
    // The quota applies only once the node has become the leader, and has set it.
    yield* untilGauge("kv_quota_bytes", quotaBytes)

    // One such value fits into the quota, but two do not.
    const value = "x".repeat(600_000)
    yield* Http.put(url, "first", value)
    expect((yield* Http.request("PUT", `${url}/kv/second`, value)).text).toContain("QuotaExceeded")
    expect(yield* gauge("kv_size_bytes")).toBeGreaterThan(value.length)

    // The other gauges count the leases and watches of a client.
    const kv = yield* Serving.connect(spec)
    yield* kv.leases.grant("1 minute")
    expect(yield* gauge("kv_leases")).toBe(1)
    const watch = yield* Effect.forkChild(Stream.runDrain(kv.watch({ prefix: "a" })))
    yield* untilGauge("kv_watches", 1)
    yield* Fiber.interrupt(watch)
    yield* untilGauge("kv_watches", 0)
  })
)

scenario(
  "status warns when the key-value store is at 80 % of its quota and when it is full, until space is freed",
  () =>
    Effect.gen(function* () {
      const spec = (yield* Serving.nodeSpecs(1))[0]!
      const { url } = spec
      yield* Serving.serveWith(spec, quotaFlag)
      const metrics = Effect.map(Http.request("GET", `${url}/metrics`), ({ text }) => text)
      const hasQuota = new RegExp(`^kv_quota_bytes.* ${quotaBytes}$`, "m")
      yield* until(Effect.map(metrics, (text) => hasQuota.test(text)))
      const status = statusOf(url)

      // This is 80.1 % of the quota.
      yield* Http.put(url, "first", "x".repeat(840_000))
      expect(yield* status).toContain('uses 80 % of its limit "quota"')

      // Both values together are 99.9 %, which `status` rounds up.
      yield* Http.put(url, "second", "x".repeat(208_000))
      expect(yield* status).toContain('uses 100 % of its limit "quota"')
      expect(yield* metrics).toMatch(/^raft_limit_usage_ratio{.*limit="quota".*} 0\.99/m)

      yield* Http.put(url, "first", "")
      expect(yield* status).not.toContain("limit")
    })
)

scenario("status warns at 80 % of the limit on leases, and no longer after one is revoked", () =>
  Effect.gen(function* () {
    const spec = (yield* Serving.nodeSpecs(1))[0]!
    yield* Serving.serveWith(spec, Serving.clientsFlag(spec))
    const status = statusOf(spec.url)
    const kv = yield* Serving.connect(spec)

    // The key-value store allows 100,000 leases, so this is exactly the threshold.
    const leases = yield* Effect.replicateEffect(kv.leases.grant("1 day"), 80_000, { concurrency: 200 })
    expect(yield* status).toContain('uses 80 % of its limit "leases"')
    yield* kv.leases.revoke(leases[0]!)
    expect(yield* status).not.toContain("limit")
  })
)
