/** `serve --trace`: the file has the events of a real node. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as TraceEvent from "@effect-raft/core/internal/trace/TraceEvent"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "./Command.ts"
import * as Http from "./Http.ts"
import * as InProcess from "./InProcess.ts"
import * as Serving from "./Serving.ts"

const alone = Effect.map(Serving.places(1), ([place]) => place!)

const traced = (place: Serving.Place, file: string): Serving.Place => ({
  ...place,
  flags: [...place.flags, "--trace", file]
})

/** Runs a node, puts a key, and stops it in an orderly way. */
const serveOnce = Effect.fnUntraced(function* (place: Serving.Place) {
  const node = yield* InProcess.serve(place)
  const put = yield* Http.request("PUT", `${place.url}/kv/colour`, "blue")
  expect(put.status, put.text).toBe(200)
  yield* node.stop
}, Effect.scoped)

const linesOf = (file: string): ReadonlyArray<string> => {
  const lines = NodeFs.readFileSync(file, "utf8").split("\n")
  expect(lines.pop()).toBe("")
  return lines
}

const tagsOf = (events: ReadonlyArray<TraceEvent.TraceEvent>) => events.map(({ _tag }) => _tag)

describe("a node with --trace", () => {
  scenario("writes its events from start to stop, and appends to the same file after a restart", () =>
    Effect.gen(function* () {
      const place = yield* alone
      const file = NodePath.join(place.directory, "..", "trace.ndjson")
      yield* serveOnce(traced(place, file))
      expect(NodeFs.statSync(file).mode & 0o777, "no other user can read it").toBe(0o600)
      const first = linesOf(file).map((line) => TraceEvent.fromLine(line))
      expect(first[0]).toMatchObject({ _tag: "Started", node: "n1", recovered: false, voters: ["n1"] })
      expect(first.at(-1)).toMatchObject({ _tag: "Stopped", reason: "ShuttingDown" })
      expect(new Set(tagsOf(first))).toEqual(
        new Set([
          "Started",
          "TimerFired",
          "RoleChanged",
          "HardStateChanged",
          "Durable",
          "Appended",
          "Committed",
          "Applied",
          "Proposed",
          // A new leader confirms its leadership before it expires leases.
          "ReadsRequested",
          "ReadsConfirmed",
          // Before the node stops it tries to transfer the leadership, but there is no other node.
          "TransferRequested",
          "TransferRefused",
          "Stopped"
        ])
      )
      expect(first.filter((event, at) => event.timeMillis < (first[at - 1]?.timeMillis ?? 0))).toEqual([])

      // An incomplete line, as a node leaves it that is killed during a write.
      NodeFs.appendFileSync(file, '{"_tag":"Sent","node"')
      yield* serveOnce(traced(place, file))
      const second = linesOf(file).slice(first.length + 1)
      expect(TraceEvent.fromLine(second[0]!)).toMatchObject({
        _tag: "Started",
        recovered: true,
        log: { first: 1 }
      })
      expect(tagsOf(second.map((line) => TraceEvent.fromLine(line))).at(-1)).toBe("Stopped")
    })
  )

  scenario("writes a received message exactly as its sender wrote it", () =>
    Effect.gen(function* () {
      const places = yield* Serving.places(3)
      const fileOf = (place: Serving.Place) => NodePath.join(place.directory, "..", `${place.id}.ndjson`)
      const nodes = yield* Effect.forEach(places, (place) => InProcess.serve(traced(place, fileOf(place))), {
        concurrency: "unbounded"
      })
      for (const place of places) {
        const put = yield* Http.request("PUT", `${place.url}/kv/${place.id}`, "blue")
        expect(put.status, put.text).toBe(200)
      }
      yield* Effect.forEach(nodes, ({ stop }) => stop, { concurrency: "unbounded" })

      const events = places.flatMap((place) =>
        linesOf(fileOf(place)).map((line) => TraceEvent.fromLine(line))
      )
      const lineOf = (from: string, to: string, message: object) => `${from} ${to} ${JSON.stringify(message)}`
      const sent = new Set(
        events.flatMap((event) =>
          event._tag === "Sent" ? [lineOf(event.node, event.to, event.message)] : []
        )
      )
      const received = events.flatMap((event) =>
        event._tag === "Received" ? [lineOf(event.from, event.node, event.message)] : []
      )
      expect(received.filter((words) => !sent.has(words))).toEqual([])
      for (const tag of ["AppendEntries", "AppendEntriesAccepted", "ForwardProposal", "ForwardReply"]) {
        expect(
          received.some((words) => words.includes(`"${tag}"`)),
          tag
        ).toBe(true)
      }
    })
  )

  scenario("does not start if the file cannot be written, and reports why", () =>
    Effect.gen(function* () {
      const place = yield* alone
      const file = NodePath.join(place.directory, "missing", "trace.ndjson")
      const ended = yield* InProcess.run(["serve", ...traced(place, file).flags])
      expect(ended.errorLines).toEqual([
        expect.stringMatching(
          /^effect-raft: Cannot write the trace to .*trace.ndjson \(--trace\): its directory does not exist$/
        )
      ])
      expect(ended.code).toBe(1)
    })
  )
})
