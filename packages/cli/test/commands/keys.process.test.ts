/** `put`, `get`, `delete` and `status` with a running node: values as bytes, and exit codes. */
import * as Lease from "@effect-raft/kv/Lease"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Net from "node:net"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

const bytes = Uint8Array.from({ length: 256 }, (_, at) => at)

const awaitReady = (url: string) => until(Effect.promise(async () => (await fetch(`${url}/readyz`)).ok))

describe("the commands of a client", () => {
  scenario("read and write keys, and have an exit code for each outcome", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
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
      expect(put.outputLines).toEqual([`revision ${String(revision)}`])

      yield* client(["put", "fresh", "1"])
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
      const [place] = yield* Serving.nodeSpecs(1)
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

  scenario("write a key with a lease", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      yield* InProcess.serve(place!, Serving.clientsFlag(place!))
      const { leases } = yield* Serving.connect(place!)
      const id = yield* leases.grant("1 minute")
      yield* InProcess.run(["put", "workers/7", "ready", "--lease", Lease.formatId(id), "-e", place!.url])
      expect((yield* leases.get(id)).keys).toEqual(["workers/7"])
    })
  )

  scenario("find the cluster's name and its leader from the HTTP URL of any node", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecs(3)
      const flags = ["--cluster-name", "shop"]
      yield* Effect.forEach(places, (place) => InProcess.serve(place, flags), { concurrency: 3 })
      for (const { id, url } of places) {
        yield* InProcess.run(["put", "k", id, "-e", url])
        expect((yield* InProcess.run(["get", "k", "-e", url])).bytes.toString()).toBe(id)
      }
    })
  )

  scenario("reach a node that listens at all addresses, and has no --clients", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      const { httpPort, url } = place!
      const flags = place!.flags.map((flag) =>
        flag === `127.0.0.1:${httpPort}` ? `0.0.0.0:${httpPort}` : flag
      )
      yield* InProcess.serve({ ...place!, flags }, ["--http-url", url, "--insecure"])
      expect((yield* InProcess.run(["put", "k", "v", "-e", url])).code).toBe(0)
    })
  )

  scenario(
    "write nothing if the node's address for clients leads to another cluster, as through a tunnel",
    () =>
      Effect.gen(function* () {
        const [local] = yield* Serving.nodeSpecs(1)
        yield* InProcess.serve(local!, Serving.clientsFlag(local!))
        const [remote] = yield* Serving.nodeSpecs(1)
        const advertised = ["--clients-at", `127.0.0.1:${local!.clientsPort}`]
        yield* InProcess.serve(remote!, [...Serving.clientsFlag(remote!), ...advertised])
        for (const { url } of [local!, remote!]) yield* awaitReady(url)

        const { code, errorLines } = yield* InProcess.run(["put", "k", "v", "-e", remote!.url])
        expect(code).toBe(2)
        expect(errorLines.join()).toMatch(/belongs to cluster .* forwarded port/)
        expect((yield* InProcess.run(["get", "k", "-e", local!.url])).code).toBe(1)
      })
  )

  scenario("name the address for clients if only HTTP answers, as behind a firewall", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      let dials = 0
      const silent = yield* Effect.acquireRelease(
        Effect.sync(() => Net.createServer((socket) => socket.on("error", () => {}).resume())),
        (server) => Effect.sync(() => server.close())
      )
      silent.on("connection", () => dials++)
      yield* Effect.callback<void>((resume) => void silent.listen(0, "127.0.0.1", () => resume(Effect.void)))
      const address = `127.0.0.1:${(silent.address() as Net.AddressInfo).port}`
      yield* InProcess.serve(place!, [...Serving.clientsFlag(place!), "--clients-at", address])
      yield* awaitReady(place!.url)

      const { code, errorLines } = yield* InProcess.run(["get", "k", "-e", place!.url, "--timeout", "3000"])
      expect(code).toBe(3)
      expect(errorLines.join()).toContain(`${address}: no reply`)
      expect(errorLines.join()).toContain("--clients-at")
      expect(dials, "the command keeps its handshake, because the node may only be slow").toBe(1)
    })
  )

  scenario("read the stale state of a node without a majority", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecs(2)
      const [, other] = yield* Effect.forEach(places, (place) => InProcess.serve(place), { concurrency: 2 })
      const client = (...args: ReadonlyArray<string>) => InProcess.run([...args, "-e", places[0]!.url])
      yield* client("put", "k", "v")
      yield* client("get", "k")
      yield* other!.stop
      expect((yield* client("get", "k", "--timeout", "1500")).code).toBe(3)
      expect((yield* client("get", "k", "--consistency", "stale")).bytes.toString()).toBe("v")
    })
  )

  scenario("ask the next endpoint if one does not answer, and report if no endpoint answers", () =>
    Effect.gen(function* () {
      const [place, gone] = yield* Serving.nodeSpecs(2).pipe(
        Effect.map(([, absent]) => absent!),
        Effect.flatMap((absent) =>
          Effect.map(Serving.nodeSpecs(1), ([present]) => [present!, absent] as const)
        )
      )
      yield* InProcess.serve(place)
      const both = ["--endpoint", `${gone.url},${place.url}`]
      expect((yield* InProcess.run(["put", "k", "v", ...both])).code).toBe(0)

      const status = yield* InProcess.run(["status", ...both, ...LongTimeouts.clientFlags])
      expect(status.code).toBe(0)
      expect(String(status.outputLines[0]).split("\n")).toEqual([
        expect.stringMatching(
          /^ENDPOINT +NODE +MEMBER +ROLE +TERM +LEADER +COMMIT +APPLIED +LAST +FSYNC +HEALTH$/
        ),
        expect.stringMatching(new RegExp(`^${gone.url} +no answer$`)),
        expect.stringMatching(
          new RegExp(`^${place.url} +n1 +voter +Leader +1 +n1 +\\d+ +\\d+ +\\d+ +[\\d.]+ms +Healthy$`)
        ),
        "",
        expect.stringMatching(/^MACHINE +STATE +VERSION +SCHEDULED +SCHEDULE BYTES +OLDEST OVERDUE$/),
        expect.stringMatching(/^effect-raft\/kv\/KvMachine +Active +0 +0 +0 +-$/)
      ])
      const json = JSON.parse(
        String(
          (yield* InProcess.run(["status", "--json", ...both, ...LongTimeouts.clientFlags])).outputLines[0]
        )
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
          "effect-raft: no node answers at these endpoints; try other nodes with --endpoint"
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
      const [first, second, third] = yield* Serving.nodeSpecs(3)
      const nodes = yield* Effect.forEach([first!, second!, third!], (place) => InProcess.serve(place), {
        concurrency: 3
      })
      const client = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", first!.url])
      yield* client("member", "add", "n4=127.0.0.1:1", "--learner")
      yield* nodes[2]!.stop
      yield* client("put", "k", "v")
      const { code, errorLines, outputLines } = yield* client("status")
      expect(code).toBe(0)
      const [nodeTable = ""] = String(outputLines[0]).split("\n\n")
      expect(nodeTable.split("\n").slice(1)).toEqual([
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
