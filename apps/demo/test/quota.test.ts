/** `serve --quota`, and the gauges of the store. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario, until } from "./Command.ts"
import * as Http from "./Http.ts"
import * as InProcess from "./InProcess.ts"
import * as Serving from "./Serving.ts"

scenario("a node refuses writes above --quota, and has gauges for its size, leases and watches", () =>
  Effect.gen(function* () {
    const [place] = yield* Serving.places(1)
    const { url } = place!
    yield* InProcess.serve(place!, ["--quota", "1"])
    const gauge = (name: string) =>
      Effect.map(Http.request("GET", `${url}/metrics`), ({ text }) =>
        Number(new RegExp(`^${name}\\{.*\\} (\\d+)$`, "m").exec(text)?.[1])
      )
    const untilGauge = (name: string, value: number) => until(Effect.map(gauge(name), (now) => now === value))
    yield* untilGauge("kv_quota_bytes", 1024 * 1024)

    const value = "x".repeat(600_000)
    yield* Http.put(url, "first", value)
    expect((yield* Http.request("PUT", `${url}/kv/second`, value)).text).toContain("StoreFull")
    expect(yield* gauge("kv_size_bytes")).toBeGreaterThan(600_000)

    yield* InProcess.run(["lease", "grant", "60", "--endpoint", url])
    expect(yield* gauge("kv_leases")).toBe(1)
    const watch = yield* Effect.promise(() => fetch(`${url}/watch?prefix=a`))
    yield* untilGauge("kv_watches", 1)
    yield* Effect.promise(() => watch.body!.cancel())
    yield* untilGauge("kv_watches", 0)
  })
)
