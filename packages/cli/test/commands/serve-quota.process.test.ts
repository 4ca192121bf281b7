/** `serve --quota`, the gauges of the store, and its limits in `status`. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

scenario("a node refuses writes above --quota, and has gauges for its size, leases and watches", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.nodeSpecs(1)
    const { url } = place!
    yield* InProcess.serve(place!, ["--quota", "1", ...Serving.clientsFlag(place!)])
    const gauge = (name: string) =>
      Effect.map(Http.request("GET", `${url}/metrics`), ({ text }) =>
        Number(new RegExp(`^${name}\\{.*\\} (\\d+)$`, "m").exec(text)?.[1])
      )
    const untilGauge = (name: string, value: number) => until(Effect.map(gauge(name), (now) => now === value))
    yield* untilGauge("kv_quota_bytes", 1024 * 1024)

    const value = "x".repeat(600_000)
    yield* Http.put(url, "first", value)
    expect((yield* Http.request("PUT", `${url}/kv/second`, value)).text).toContain("QuotaExceeded")
    expect(yield* gauge("kv_size_bytes")).toBeGreaterThan(600_000)

    const kv = yield* Serving.connect(place!)
    yield* kv.leases.grant("1 minute")
    expect(yield* gauge("kv_leases")).toBe(1)
    const watch = yield* Effect.forkChild(Stream.runDrain(kv.watch({ prefix: "a" })))
    yield* untilGauge("kv_watches", 1)
    yield* Fiber.interrupt(watch)
    yield* untilGauge("kv_watches", 0)
  })
)

scenario("status names a store at 80 % and a full one, and is silent once there is space", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.nodeSpecs(1)
    const { url } = place!
    yield* Serving.serveWith(place!, ["--quota", "1"])
    const metrics = Effect.map(Http.request("GET", `${url}/metrics`), ({ text }) => text)
    yield* until(Effect.map(metrics, (text) => /^kv_quota_bytes.* 1048576$/m.test(text)))
    const status = Effect.map(InProcess.run(["status", "--endpoint", url]), ({ outputLines }) =>
      outputLines.join("\n")
    )

    yield* Http.put(url, "first", "x".repeat(840_000))
    expect(yield* status).toContain('uses 80 % of its limit "quota"')
    yield* Http.put(url, "second", "x".repeat(208_000))
    expect(yield* status).toContain('uses 100 % of its limit "quota"')
    expect(yield* metrics).toMatch(/^raft_limit_usage_ratio{.*limit="quota".*} 0\.99/m)

    yield* Http.put(url, "first", "")
    expect(yield* status).not.toContain("limit")
  })
)

scenario("status names the limit on leases, and is silent once some have ended", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.nodeSpecs(1)
    yield* Serving.serveWith(place!, Serving.clientsFlag(place!))
    const status = Effect.map(InProcess.run(["status", "--endpoint", place!.url]), ({ outputLines }) =>
      outputLines.join("\n")
    )
    const kv = yield* Serving.connect(place!)
    const leases = yield* Effect.replicateEffect(kv.leases.grant("1 day"), 80_000, { concurrency: 200 })
    expect(yield* status).toContain('uses 80 % of its limit "leases"')
    yield* kv.leases.revoke(leases[0]!)
    expect(yield* status).not.toContain("limit")
  })
)
