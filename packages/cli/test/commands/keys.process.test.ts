/**
 * Tests the subcommands `put`, `get`, `delete` and `status` against running nodes. The nodes and the CLI run
 * in the test's process, with real files and sockets.
 *
 * `-e` (`--endpoint`) takes the HTTP URLs of nodes. For keys, the CLI asks a node there for its _client
 * address_, and connects to that over TCP. A node listens for clients at `--clients`, and `--clients-at`
 * makes it advertise another address.
 */
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Lease from "@effect-raft/kv/Lease"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Net from "node:net"
import * as ExitCode from "../../src/ExitCode.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** A value with every possible byte, which is not valid UTF-8. */
const allBytes = Uint8Array.from({ length: 256 }, (_, index) => index)

/** The longest key that the key-value store accepts. */
const maxKeyBytes = 4_096

/** Waits until the node knows a leader and has caught up. */
const awaitReady = (url: string) => until(Effect.promise(async () => (await fetch(`${url}/readyz`)).ok))

/**
 * Plans a cluster of one node, n1, with free ports and a new directory. It does not start the node, and
 * nothing else answers at its ports.
 */
const soleNodeSpec = Effect.map(Serving.nodeSpecs(1), ([spec]) => spec!)

/** Listens until the Scope closes. It accepts and counts connections, but never replies. */
const startSilentServer = Effect.gen(function* () {
  let connectionCount = 0
  const ignore = (socket: Net.Socket) => {
    connectionCount += 1
    socket.on("error", () => {}).resume()
  }
  const server = yield* Effect.acquireRelease(
    Effect.sync(() => Net.createServer(ignore)),
    (server) => Effect.sync(() => server.close())
  )
  yield* Effect.callback<void>((resume) => {
    server.listen(0, "127.0.0.1", () => resume(Effect.void))
  })
  const { port } = server.address() as Net.AddressInfo
  return { address: `127.0.0.1:${port}`, countConnections: () => connectionCount }
})

/** Starts a cluster of one node. `client` runs the CLI against it. */
const startNode = Effect.gen(function* () {
  const spec = yield* soleNodeSpec
  yield* InProcess.serve(spec)
  const client = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", spec.url])
  return { client, url: spec.url }
})

describe("put, get and delete", () => {
  scenario("preserve any bytes in a value, and report the revision of a write", () =>
    Effect.gen(function* () {
      const { client, url } = yield* startNode

      // The value "-" stands for standard input. `get` writes the bytes unchanged, and nothing else.
      const key = "a key/with?signs"
      const put = yield* InProcess.run(["put", key, "-", "--endpoint", url], allBytes)
      expect(put.outputLines).toEqual([expect.stringMatching(/^revision \d+$/)])
      const got = yield* client("get", key)
      expect(got.bytes).toEqual(Buffer.from(allBytes))
      expect(got.outputLines).toEqual([])
      const stale = yield* client("get", key, "--consistency", "stale")
      expect(stale.bytes).toEqual(Buffer.from(allBytes))

      const [revision] = (yield* client("get", key, "--revision")).outputLines
      expect(put.outputLines).toEqual([`revision ${String(revision)}`])
    })
  )

  scenario("accept a key that is not valid UTF-8", () =>
    Effect.gen(function* () {
      const { client } = yield* startNode

      // With `--keys json`, a key is a JSON string, in which this escape stands for the byte 0xff.
      const binaryKey = String.raw`"bin/\udcff"`
      expect((yield* client("put", "--keys", "json", binaryKey, "v")).code).toBe(0)
      expect((yield* client("get", "--prefix", "bin/")).outputLines).toEqual([`${binaryKey}\tv`])
      expect((yield* client("delete", "--keys", "json", binaryKey)).outputLines).toEqual(["deleted"])
    })
  )

  scenario("fail for a key that has been deleted", () =>
    Effect.gen(function* () {
      const { client } = yield* startNode
      yield* client("put", "fresh", "1")
      expect((yield* client("delete", "fresh")).outputLines).toEqual(["deleted"])
      const gone = yield* client("get", "fresh")
      expect(gone.code).toBe(ExitCode.failed)
      expect(gone.bytes).toHaveLength(0)
      expect(gone.errorLines).toEqual(["effect-raft: fresh has no value"])
      expect((yield* client("delete", "fresh")).code).toBe(ExitCode.failed)
    })
  )

  scenario("refuse to delete all keys without --all, and refuse a key that is too long", () =>
    Effect.gen(function* () {
      const { client } = yield* startNode
      yield* client("put", "kept", "1")

      // The empty prefix matches every key, so the CLI asks for --all, and deletes nothing.
      const everything = yield* client("delete", "--prefix", "")
      expect([everything.code, everything.errorLines.join()]).toEqual([
        ExitCode.usage,
        expect.stringContaining("--all")
      ])
      expect((yield* client("get", "kept")).code).toBe(0)

      expect((yield* client("put", "k".repeat(maxKeyBytes + 1), "v")).code).toBe(ExitCode.usage)
    })
  )

  scenario("list the keys with a prefix, as lines or as JSON", () =>
    Effect.gen(function* () {
      const { client } = yield* startNode
      yield* client("put", "a/2", "two\nlines")
      yield* client("put", "a/1", "one")
      yield* client("put", "b", "other")

      // The keys are sorted, and a value with a line break is quoted.
      const listed = yield* client("get", "--prefix", "a/")
      expect([listed.code, listed.outputLines]).toEqual([0, ["a/1\tone", 'a/2\t"two\\nlines"']])

      const [first, ...rest] = (yield* client("get", "--prefix", "", "--json")).outputLines
      expect(JSON.parse(String(first))).toMatchObject({ key: "a/1", value: "one", version: 1, lease: null })
      expect(rest).toHaveLength(2)
      expect((yield* client("get", "--prefix", "c")).outputLines).toEqual([])
    })
  )

  scenario("attach a key to the lease that --lease names", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      yield* InProcess.serve(spec, Serving.clientsFlag(spec))
      // `connect` returns a client of the library for the key-value store.
      const { leases } = yield* Serving.connect(spec)
      const id = yield* leases.grant("1 minute")
      yield* InProcess.run(["put", "workers/7", "ready", "--lease", Lease.formatId(id), "-e", spec.url])
      expect((yield* leases.get(id)).keys).toEqual(["workers/7"])
    })
  )
})

describe("to connect to a cluster, put and get", () => {
  scenario("find the cluster's name and its leader from the HTTP URL of any node", () =>
    Effect.gen(function* () {
      const specs = yield* Serving.nodeSpecs(3)
      const flags = ["--cluster-name", "shop"]
      yield* Effect.forEach(specs, (spec) => InProcess.serve(spec, flags), { concurrency: 3 })
      for (const { id, url } of specs) {
        yield* InProcess.run(["put", "k", id, "-e", url])
        expect((yield* InProcess.run(["get", "k", "-e", url])).bytes.toString()).toBe(id)
      }
    })
  )

  scenario("reach a node whose HTTP server listens at 0.0.0.0, and that was started without --clients", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      const { httpPort, url } = spec
      const flags = spec.flags.map((flag) =>
        flag === `127.0.0.1:${httpPort}` ? `0.0.0.0:${httpPort}` : flag
      )
      yield* InProcess.serve({ ...spec, flags }, ["--http-url", url, "--insecure"])
      expect((yield* InProcess.run(["put", "k", "v", "-e", url])).code).toBe(0)
    })
  )

  scenario("write nothing if the node's client address leads to another cluster, as through a tunnel", () =>
    Effect.gen(function* () {
      // Two separate clusters. A user has forwarded only the HTTP port of the remote one, and at the client
      // address that it advertises, the user's own local node happens to listen.
      const local = yield* soleNodeSpec
      yield* InProcess.serve(local, Serving.clientsFlag(local))
      const remote = yield* soleNodeSpec
      const advertised = ["--clients-at", `127.0.0.1:${local.clientsPort}`]
      yield* InProcess.serve(remote, [...Serving.clientsFlag(remote), ...advertised])
      for (const { url } of [local, remote]) yield* awaitReady(url)

      const { code, errorLines } = yield* InProcess.run(["put", "k", "v", "-e", remote.url])
      expect(code).toBe(ExitCode.usage)
      expect(errorLines.join()).toMatch(/belongs to cluster .* forwarded port/)
      expect((yield* InProcess.run(["get", "k", "-e", local.url])).code).toBe(ExitCode.failed)
    })
  )

  scenario("name the client address if only HTTP answers, as behind a firewall", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      const { address, countConnections } = yield* startSilentServer
      yield* InProcess.serve(spec, [...Serving.clientsFlag(spec), "--clients-at", address])
      yield* awaitReady(spec.url)

      const { code, errorLines } = yield* InProcess.run(["get", "k", "-e", spec.url, "--timeout", "3000"])
      expect(code).toBe(ExitCode.unavailable)
      expect(errorLines.join()).toContain(`${address}: no reply`)
      expect(errorLines.join()).toContain("--clients-at")
      expect(
        countConnections(),
        "the CLI keeps waiting on its first connection, because the node may only be slow"
      ).toBe(1)
    })
  )
})

describe("with nodes that do not answer", () => {
  scenario("get reads from a node without a majority only with --consistency stale", () =>
    Effect.gen(function* () {
      const specs = yield* Serving.nodeSpecs(2)
      const [, other] = yield* Effect.forEach(specs, (spec) => InProcess.serve(spec), { concurrency: 2 })
      const client = (...args: ReadonlyArray<string>) => InProcess.run([...args, "-e", specs[0]!.url])
      yield* client("put", "k", "v")
      // This read makes sure that the write has been applied before the majority is lost.
      yield* client("get", "k")

      yield* other!.stop
      expect((yield* client("get", "k", "--timeout", "1500")).code).toBe(ExitCode.unavailable)
      expect((yield* client("get", "k", "--consistency", "stale")).bytes.toString()).toBe("v")
    })
  )

  scenario("put uses the next endpoint, and status shows which one does not answer", () =>
    Effect.gen(function* () {
      const gone = yield* soleNodeSpec
      const { url } = yield* startNode
      const both = ["--endpoint", `${gone.url},${url}`]
      expect((yield* InProcess.run(["put", "k", "v", ...both])).code).toBe(0)

      // A new store begins at version 0, and soon switches to the latest.
      const { version } = KvMachine.internals.machine
      const storeRow = new RegExp(`^effect-raft/kv/KvMachine +Active +${version} +0 +0 +-$`, "m")
      const readReport = InProcess.run(["status", "--endpoint", url, ...LongTimeouts.clientFlags])
      yield* until(Effect.map(readReport, ({ outputLines }) => storeRow.test(String(outputLines[0]))))

      // The report has a table of the nodes, and one of the state machines.
      const status = yield* InProcess.run(["status", ...both, ...LongTimeouts.clientFlags])
      expect(status.code).toBe(0)
      expect(String(status.outputLines[0]).split("\n")).toEqual([
        expect.stringMatching(
          /^ENDPOINT +NODE +MEMBER +ROLE +TERM +LEADER +COMMIT +APPLIED +LAST +FSYNC +HEALTH$/
        ),
        expect.stringMatching(new RegExp(`^${gone.url} +no answer$`)),
        expect.stringMatching(
          new RegExp(`^${url} +n1 +voter +Leader +1 +n1 +\\d+ +\\d+ +\\d+ +[\\d.]+ms +Healthy$`)
        ),
        "",
        expect.stringMatching(/^MACHINE +STATE +VERSION +SCHEDULED +SCHEDULE BYTES +OLDEST OVERDUE$/),
        expect.stringMatching(storeRow)
      ])

      const asJson = yield* InProcess.run(["status", "--json", ...both, ...LongTimeouts.clientFlags])
      expect(JSON.parse(String(asJson.outputLines[0]))).toMatchObject([
        { endpoint: gone.url, status: null },
        { endpoint: url, status: { nodeId: "n1", role: "Leader" } }
      ])
    })
  )

  scenario("status and put exit with 3, and give the reason, if no endpoint answers", () =>
    Effect.gen(function* () {
      const gone = yield* soleNodeSpec
      const unreachable = yield* InProcess.run(["status", "--endpoint", gone.url])
      expect([unreachable.code, unreachable.errorLines]).toEqual([
        ExitCode.unavailable,
        [
          expect.stringMatching(`^effect-raft: ${gone.url} does not answer: .*ECONNREFUSED`),
          "effect-raft: no node answers at these endpoints; try other nodes with --endpoint"
        ]
      ])
      const write = yield* InProcess.run(["put", "k", "v", "--endpoint", gone.url, "--timeout", "1000"])
      expect([write.code, write.errorLines]).toEqual([
        ExitCode.unavailable,
        [expect.stringMatching(new RegExp(`^effect-raft: .*${gone.url}: connect ECONNREFUSED`))]
      ])
    })
  )

  scenario("status lists every member, including a stopped one and one whose URL no node knows", () =>
    Effect.gen(function* () {
      const [first, second, third] = yield* Serving.nodeSpecs(3)
      const nodes = yield* Effect.forEach([first!, second!, third!], (spec) => InProcess.serve(spec), {
        concurrency: 3
      })
      const client = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", first!.url])

      // Add a learner that has never run, and stop n3. The write waits until the other two have a leader.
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
