/** Changes are followed over HTTP while the node that sends them is killed. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "./Command.ts"
import { scenario, until } from "./Command.ts"
import * as Http from "./Http.ts"
import * as Serving from "./Serving.ts"

/** Reads server-sent events until the connection is lost. */
const readEvents = (url: string, headers: Record<string, string>) => {
  const read = { text: "" }
  const reading = Effect.tryPromise(async (signal) => {
    const response = await fetch(url, { headers, signal })
    for await (const piece of response.body!.pipeThrough(new TextDecoderStream())) read.text += piece
  })
  return { read, reading: Effect.ignore(reading) }
}

const revisionsIn = (text: string) =>
  Array.from(text.matchAll(/^data: {"revision":(\d+)/gm), ([, id]) => Number(id))

describe("a watch", () => {
  scenario("continues at another node after kill -9, with each change once and in order", () =>
    Effect.gen(function* () {
      const places = yield* Serving.places(3)
      const [first, second, third] = yield* Effect.forEach(places, Serving.serve, {
        concurrency: "unbounded"
      })
      const [one, two] = places.map(({ url }) => url)
      const endpoints = places.map(({ url }) => url).join(",")

      const expected: Array<number> = []
      const write = (count: number) =>
        Effect.forEach(Array.from({ length: count }), () =>
          Effect.map(Http.put(two!, "a/key", "value"), (revision) => expected.push(revision))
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
      const before = readEvents(`${one}/watch?prefix=a/&after=0`, {})
      yield* Effect.forkScoped(before.reading)
      yield* write(20)
      yield* until(Effect.sync(() => revisionsIn(before.read.text).length > 10))
      first!.kill("SIGKILL")
      yield* first!.ended
      yield* write(20)

      const [lastId] = before.read.text.match(/(?<=^id: )\d+@\w+(?=\n(data.*\n)?\n(?![^]*^id))/m)!
      const after = readEvents(`${two}/watch?prefix=a/&after=0`, { "last-event-id": lastId })
      yield* Effect.forkScoped(after.reading)
      const seen = () => [...revisionsIn(before.read.text), ...revisionsIn(after.read.text)]
      yield* until(Effect.sync(() => seen().at(-1) === expected.at(-1)))
      expect(seen()).toEqual(expected)

      yield* command.waitForOutput(new RegExp(`"revision":${expected.at(-1)},`))
      const printed = command.stdout().trim().split("\n")
      expect(printed.map((line) => (JSON.parse(line) as { revision: number }).revision)).toEqual(expected)
      command.kill("SIGTERM")
      expect(yield* command.ended).toBe(0)

      // An open watch does not delay the stop of its node.
      for (const node of [second!, third!]) node.kill("SIGTERM")
      expect(yield* Effect.forEach([second!, third!], ({ ended }) => ended)).toEqual([0, 0])
    })
  )
})
