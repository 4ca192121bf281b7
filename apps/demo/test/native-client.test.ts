/** The commands over the native protocol, `raft://HOST:PORT`. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "./Command.ts"
import * as InProcess from "./InProcess.ts"
import * as Serving from "./Serving.ts"

const bytes = Uint8Array.from({ length: 256 }, (_, at) => at)

/** Runs nodes that listen for native clients too. */
const serveAll = Effect.fnUntraced(function* (count: number) {
  const places = yield* Serving.places(count)
  return yield* Effect.forEach(places, (place) => {
    const address = `127.0.0.1:${place.clientsPort}`
    return Effect.as(InProcess.serve(place, ["--clients", address]), { place, address })
  })
})

describe("the commands over the native protocol", () => {
  scenario("have the same results and exit codes as over HTTP", () =>
    Effect.gen(function* () {
      const nodes = yield* serveAll(3)
      const [first] = nodes
      for (const { address } of nodes) {
        const client = (args: ReadonlyArray<string>, stdin?: Uint8Array) =>
          InProcess.run([...args, "--endpoint", `raft://${address}`], stdin)
        expect((yield* client(["put", "a key", "-"], bytes)).outputLines).toEqual([
          expect.stringMatching(/^revision \d+$/)
        ])
        expect((yield* client(["get", "a key"])).bytes).toEqual(Buffer.from(bytes))
        expect((yield* client(["get", "a key", "--consistency", "stale"])).code).toBe(0)
        expect((yield* client(["cas", "a key", "1", "--absent"])).code).toBe(1)
        expect((yield* client(["delete", "a key"])).outputLines).toEqual(["deleted"])
        expect((yield* client(["get", "a key"])).code).toBe(1)
      }
      const foreign = yield* InProcess.run(["get", "k", "-e", `raft://${first!.address}/other`])
      expect([foreign.code, foreign.errorLines.join()]).toEqual([
        2,
        expect.stringContaining("belongs to cluster effect-raft, but the client expects cluster other")
      ])
      const mixed = yield* InProcess.run(["get", "k", "-e", `raft://${first!.address},${first!.place.url}`])
      expect([mixed.code, mixed.errorLines.join()]).toEqual([2, expect.stringContaining("of one kind")])
      const noStatus = yield* InProcess.run(["status", "-e", `raft://${first!.address}`])
      expect([noStatus.code, noStatus.errorLines.join()]).toEqual([
        2,
        expect.stringContaining("HTTP addresses")
      ])
    })
  )
})
