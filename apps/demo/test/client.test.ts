/** `put`, `get`, `delete`, `cas` and `status` with a running node: values as bytes, and exit codes. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "./Command.ts"
import * as InProcess from "./InProcess.ts"
import * as Serving from "./Serving.ts"

const bytes = Uint8Array.from({ length: 256 }, (_, at) => at)

describe("the commands of a client", () => {
  scenario("read and write keys, and have an exit code for each outcome", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.places(1)
      yield* InProcess.serve(place!)
      const client = (args: ReadonlyArray<string>, stdin?: Uint8Array) =>
        InProcess.run([...args, "--endpoint", place!.url], stdin)

      const put = yield* client(["put", "a key/with?signs", "-"], bytes)
      expect(put.outputLines).toEqual([expect.stringMatching(/^revision \d+$/)])
      const got = yield* client(["get", "a key/with?signs"])
      expect(got.bytes).toEqual(Buffer.from(bytes))
      expect(got.outputLines).toEqual([])
      const stale = yield* client(["get", "a key/with?signs", "--consistency", "stale"])
      expect(stale.bytes).toEqual(Buffer.from(bytes))

      const [revision] = (yield* client(["get", "a key/with?signs", "--revision"])).outputLines
      const swapped = yield* client(["cas", "a key/with?signs", "--revision", String(revision), "new"])
      expect(swapped.code).toBe(0)
      const again = yield* client(["cas", "a key/with?signs", "--revision", String(revision), "newer"])
      expect(again.code).toBe(1)
      expect(again.errorLines[0]).toContain(`nothing was written: a key/with?signs has revision`)
      expect((yield* client(["get", "a key/with?signs"])).bytes.toString()).toBe("new")

      expect((yield* client(["cas", "fresh", "1", "--absent"])).code).toBe(0)
      expect((yield* client(["cas", "fresh", "2", "--absent"])).code).toBe(1)

      expect((yield* client(["delete", "fresh"])).outputLines).toEqual(["deleted"])
      const gone = yield* client(["get", "fresh"])
      expect([gone.code, gone.bytes.length, gone.errorLines]).toEqual([
        1,
        0,
        ["effect-raft: fresh has no value"]
      ])
      expect((yield* client(["delete", "fresh"])).code).toBe(1)
      const everything = yield* client(["delete", "--prefix", ""])
      expect([everything.code, everything.errorLines.join()]).toEqual([2, expect.stringContaining("--all")])
      expect((yield* client(["get", "a key/with?signs"])).code).toBe(0)
      expect((yield* client(["put", "k".repeat(4_097), "v"])).code).toBe(2)

      const binary = String.raw`"bin/\udcff"`
      expect((yield* client(["put", "--keys", "json", binary, "v"])).code).toBe(0)
      expect((yield* client(["get", "--prefix", "bin/"])).outputLines).toEqual([`${binary}\tv`])
      expect((yield* client(["delete", "--keys", "json", binary])).outputLines).toEqual(["deleted"])
    })
  )

  scenario("list the keys with a prefix, as lines or as JSON", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.places(1)
      yield* InProcess.serve(place!)
      const client = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", place!.url])
      yield* client("put", "a/2", "two\nlines")
      yield* client("put", "a/1", "one")
      yield* client("put", "b", "other")
      const listed = yield* client("get", "--prefix", "a/")
      expect([listed.code, listed.outputLines]).toEqual([0, ["a/1\tone", 'a/2\t"two\\nlines"']])
      const [first, ...rest] = (yield* client("get", "--prefix", "", "--json")).outputLines
      expect(JSON.parse(String(first))).toMatchObject({ key: "a/1", value: "one", version: 1, lease: null })
      expect(rest).toHaveLength(2)
      expect((yield* client("get", "--prefix", "c")).outputLines).toEqual([])
    })
  )

  scenario("grant a lease, and show it with its keys until it is revoked", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.places(1)
      yield* InProcess.serve(place!)
      const client = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", place!.url])
      const id = String((yield* client("lease", "grant", "60")).outputLines[0])
      yield* client("put", "workers/7", "ready", "--lease", id)
      expect((yield* client("lease", "list")).outputLines).toEqual([id])
      expect((yield* client("lease", "list", "--json")).outputLines).toEqual([`{"leases":["${id}"]}`])
      expect((yield* client("lease", "show", id)).outputLines).toEqual([
        expect.stringMatching(/^[\d.]+ of 60 seconds remain$/),
        "workers/7"
      ])
      const status = JSON.parse(String((yield* client("lease", "show", id, "--json")).outputLines)) as unknown
      expect(status).toMatchObject({ lease: id, ttlMillis: 60_000, keys: ["workers/7"] })
      yield* client("lease", "revoke", id)
      const gone = yield* client("lease", "show", id)
      expect([gone.code, gone.outputLines, gone.errorLines.length]).toEqual([1, [], 1])
    })
  )

  scenario("ask the next endpoint if one does not answer, and report if no endpoint answers", () =>
    Effect.gen(function* () {
      const [place, gone] = yield* Serving.places(2).pipe(
        Effect.map(([, absent]) => absent!),
        Effect.flatMap((absent) => Effect.map(Serving.places(1), ([present]) => [present!, absent] as const))
      )
      yield* InProcess.serve(place)
      const both = ["--endpoint", `${gone.url},${place.url}`]
      expect((yield* InProcess.run(["put", "k", "v", ...both])).code).toBe(0)

      const status = yield* InProcess.run(["status", ...both])
      expect(status.code).toBe(0)
      expect(String(status.outputLines[0]).split("\n")).toEqual([
        expect.stringMatching(
          /^ENDPOINT +NODE +MEMBER +ROLE +TERM +LEADER +COMMIT +APPLIED +LAST +FSYNC +HEALTH$/
        ),
        expect.stringMatching(new RegExp(`^${gone.url} +no answer$`)),
        expect.stringMatching(
          new RegExp(`^${place.url} +n1 +voter +Leader +1 +n1 +\\d+ +\\d+ +\\d+ +[\\d.]+ms +Healthy$`)
        )
      ])
      const json = JSON.parse(
        String((yield* InProcess.run(["status", "--json", ...both])).outputLines[0])
      ) as unknown
      expect(json).toMatchObject([
        { endpoint: gone.url, status: null },
        { endpoint: place.url, status: { nodeId: "n1", role: "Leader" } }
      ])
      const unreachable = yield* InProcess.run(["status", "--endpoint", gone.url])
      expect([unreachable.code, unreachable.errorLines]).toEqual([
        3,
        [
          expect.stringMatching(`^effect-raft: ${gone.url} does not answer: .*ECONNREFUSED`),
          "effect-raft: no node answers at these endpoints; name other nodes with --endpoint"
        ]
      ])
      const write = yield* InProcess.run(["put", "k", "v", "--endpoint", gone.url, "--timeout", "1000"])
      expect([write.code, write.errorLines]).toEqual([
        3,
        [expect.stringMatching(new RegExp(`^effect-raft: .*${gone.url}: connect ECONNREFUSED`))]
      ])
    })
  )

  scenario("show all members, also those without an endpoint and those that do not answer", () =>
    Effect.gen(function* () {
      const [first, second, third] = yield* Serving.places(3)
      const nodes = yield* Effect.forEach([first!, second!, third!], (place) => InProcess.serve(place), {
        concurrency: 3
      })
      const client = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", first!.url])
      yield* client("member", "add", "n4=127.0.0.1:1", "--learner")
      yield* nodes[2]!.stop
      yield* client("put", "k", "v")
      const { code, errorLines, outputLines } = yield* client("status")
      expect(code).toBe(0)
      expect(String(outputLines[0]).split("\n").slice(1)).toEqual([
        expect.stringMatching(new RegExp(`^${first!.url} +n1 +voter +(Leader|Follower) `)),
        expect.stringMatching(new RegExp(`^${second!.url} +n2 +voter +(Leader|Follower) `)),
        expect.stringMatching(new RegExp(`^${third!.url} +n3 +voter +no answer$`)),
        expect.stringMatching(/^unknown +n4 +learner +no answer$/)
      ])
      expect(errorLines).toEqual([
        expect.stringMatching(/does not answer: .*ECONNREFUSED/),
        expect.stringContaining("n4 does not answer: no node knows")
      ])
    })
  )
})
