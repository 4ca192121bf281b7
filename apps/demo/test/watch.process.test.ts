/** Changes are followed while the node that sends them is killed. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "./Command.ts"
import { scenario } from "./Command.ts"
import * as Http from "./Http.ts"
import * as Serving from "./Serving.ts"

describe("a watch", () => {
  scenario("continues at another node after kill -9, with each change once and in order", () =>
    Effect.gen(function* () {
      const places = yield* Serving.places(3)
      const [first, second, third] = yield* Effect.forEach(places, Serving.serve, {
        concurrency: "unbounded"
      })
      const [, two] = places.map(({ url }) => url)
      const endpoints = places.map(({ url }) => url).join(",")

      const expected: Array<number> = []
      const write = (count: number, put = Http.put) =>
        Effect.forEach(Array.from({ length: count }), () =>
          Effect.map(put(two!, "a/key", "value"), (revision) => expected.push(revision))
        )
      yield* write(1)
      const command = yield* Command.start([
        "watch",
        "--prefix",
        "a/",
        "--after",
        "0",
        "--json",
        "-e",
        endpoints
      ])
      yield* write(20)
      yield* command.waitForOutput(new RegExp(`"revision":${expected[10]},`))
      first!.kill("SIGKILL")
      yield* first!.ended
      yield* write(20, Http.putDuringFault)

      yield* command.waitForOutput(new RegExp(`"revision":${expected.at(-1)},`))
      const printed = command.stdout().trim().split("\n")
      expect(printed.map((line) => (JSON.parse(line) as { revision: number }).revision)).toEqual(expected)
      command.kill("SIGTERM")
      expect(yield* command.ended).toBe(0)

      for (const node of [second!, third!]) node.kill("SIGTERM")
      expect(yield* Effect.forEach([second!, third!], ({ ended }) => ended)).toEqual([0, 0])
    })
  )
})
