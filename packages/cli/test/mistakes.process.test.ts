/**
 * Mistakes of users and invalid input from the network: each gets a message that names the problem, and does
 * no harm.
 */
import * as NodeCrypto from "node:crypto"
import * as NodeFs from "node:fs"
import * as Net from "node:net"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import type * as Scope from "effect/Scope"
import * as ClusterPlan from "../src/cluster/ClusterPlan.ts"
import * as Ports from "../src/cluster/Ports.ts"
import { scenario, temporaryDirectory, until } from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import { type Ended, run } from "../../../tests/support/InProcess.ts"
import * as InProcess from "../../../tests/support/InProcess.ts"
import * as Serving from "../../../tests/support/Serving.ts"

/** Standard error has one line that names the problem, and no stack trace. */
const expectPlain = (ended: Ended, code: number, message: RegExp) => {
  const errors = ended.errorLines.join("\n")
  const messages = errors.split("\n").filter((line) => line.startsWith("effect-raft: "))
  expect(messages, errors).toHaveLength(1)
  expect(messages[0]).toMatch(message)
  expect(errors).not.toMatch(/^\s+at /m)
  expect(ended.code).toBe(code)
}

/** A cluster of one node. */
const alone = Effect.map(Serving.nodeSpecs(1), ([place]) => place!)

/** A server that occupies a port. */
const occupy = (port: number): Effect.Effect<Net.Server, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.callback<Net.Server>((resume) => {
      const server = Net.createServer().listen(port, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    (server) => Effect.callback<void>((resume) => void server.close(() => resume(Effect.void)))
  )

const put = (place: Serving.NodeSpec, key: string, body: Uint8Array<ArrayBuffer> | string) =>
  Http.requestKey("PUT", place.url, key, body)

const textOf = (place: Serving.NodeSpec, key: string) =>
  Effect.map(Http.requestKey("GET", place.url, key), ({ text }) => text)

/** Runs a node, writes a key, and stops the node. */
const leaveData = Effect.fnUntraced(function* (place: Serving.NodeSpec) {
  const node = yield* InProcess.serve(place)
  for (const key of ["first", "kept", "last"]) {
    const { status, text } = yield* put(place, key, `value of ${key}`)
    expect(status, text).toBe(200)
  }
  yield* node.stop
}, Effect.scoped)

/** The log files of a directory and their contents, to see that nothing has changed. */
const fingerprint = (directory: string): ReadonlyArray<string> =>
  NodeFs.readdirSync(directory)
    .filter((name) => name.endsWith(".wal"))
    .toSorted()
    .map((name) => `${name} ${NodeCrypto.hash("sha256", NodeFs.readFileSync(`${directory}/${name}`))}`)

describe("a port in use", () => {
  scenario("stops serve, which names the address and its purpose", () =>
    Effect.gen(function* () {
      const place = yield* alone
      yield* occupy(place.httpPort).pipe(
        Effect.andThen(run(["serve", ...place.flags])),
        Effect.map((ended) =>
          expectPlain(
            ended,
            1,
            new RegExp(`HTTP clients at 127.0.0.1:${place.httpPort}: the address is in use`)
          )
        ),
        Effect.scoped
      )
      yield* occupy(place.peerPort)
      expectPlain(
        yield* run(["serve", ...place.flags]),
        1,
        new RegExp(`peers at 127.0.0.1:${place.peerPort}`)
      )
    })
  )

  scenario("for native clients stops serve too, which names the purpose of the port", () =>
    Effect.gen(function* () {
      const place = yield* alone
      yield* occupy(place.clientsPort)
      const address = `127.0.0.1:${place.clientsPort}`
      expectPlain(
        yield* run(["serve", ...place.flags, "--clients", address]),
        1,
        new RegExp(`Cannot listen for clients at ${address}: the address is in use`)
      )
    })
  )

  scenario("stops learn, which names the flag for another one", () =>
    Effect.gen(function* () {
      const { httpPort } = yield* alone
      yield* occupy(httpPort)
      const ended = yield* run(["learn", "--port", String(httpPort)])
      expectPlain(ended, 1, new RegExp(`127.0.0.1:${httpPort}: the port is in use. Choose .* --port`))
    })
  )

  scenario("stops up before it starts anything", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 3)))
      yield* occupy(base + 103)
      const ended = yield* run(["up", "--directory", directory, "--base-port", String(base)])
      expectPlain(ended, 1, new RegExp(`Port ${base + 103} \\(HTTP, node n3\\) is in use`))
      expect(ended.outputLines).toEqual([])
    })
  )
})

describe("the HTTP address that a node announces to clients", () => {
  scenario("is refused if it is not a URL", () =>
    Effect.gen(function* () {
      const place = yield* alone
      const ended = yield* run(["serve", ...place.flags, "--http-url", "nonsense"])
      expectPlain(ended, 2, /--http-url: "nonsense".*an HTTP address, such as/)
    })
  )

  scenario("gives a warning if browsers do not connect to its port", () =>
    Effect.gen(function* () {
      const place = yield* alone
      const node = yield* InProcess.serve(place, ["--http-url", "http://127.0.0.1:6000"])
      const isWarned = Effect.map(node.errorLines, (lines) =>
        lines.join("\n").includes("but browsers and fetch refuse to connect to this port")
      )
      yield* until(isWarned)
    })
  )
})

describe("a directory", () => {
  scenario("in use is refused to a second process, and the first process is not affected", () =>
    Effect.gen(function* () {
      const place = yield* alone
      const [other] = yield* Serving.nodeSpecs(1)
      yield* InProcess.serve(place)
      yield* put(place, "kept", "yes")
      const second = yield* run(
        ["serve", ...other!.flags, "--directory", place.directory].filter(isNot(other!.directory))
      )
      expectPlain(second, 1, new RegExp(`${place.directory} is in use by .*n1`))
      expect(yield* textOf(place, "kept")).toBe("yes")
    })
  )

  scenario("of another cluster or node is refused and not changed", () =>
    Effect.gen(function* () {
      const place = yield* alone
      yield* leaveData(place)
      const before = fingerprint(place.directory)
      const otherCluster = yield* run(["serve", ...place.flags, "--cluster-name", "other"])
      expectPlain(
        otherCluster,
        1,
        /holds the data of node n1 of cluster effect-raft.*not of node n1 of cluster other/
      )
      const otherNode = yield* run(["serve", ...place.flags.map((flag) => flag.replace(/^n1/, "n7"))])
      expectPlain(otherNode, 1, /holds the data of node n1.*not of node n7/)
      expect(fingerprint(place.directory)).toEqual(before)
      yield* InProcess.serve(place)
      expect(yield* textOf(place, "kept")).toBe("value of kept")
    })
  )

  scenario("whose log was truncated is refused with the file and byte, and not changed", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const place = yield* alone
      yield* leaveData(place)
      const log = NodeFs.readdirSync(place.directory).find((name) => name.endsWith(".wal"))
      const file = `${place.directory}/${log}`
      const bytes = yield* fs.readFile(file)
      yield* fs.truncate(file, bytes.lastIndexOf("value of last".charCodeAt(0)))
      const before = fingerprint(place.directory)
      const ended = yield* run(["serve", ...place.flags])
      expectPlain(ended, 1, new RegExp(`${place.directory}.* is damaged at byte \\d+: .*nothing was changed`))
      expect(fingerprint(place.directory)).toEqual(before)
    })
  )
})

describe.skipIf(process.platform !== "linux")("a directory that cannot be created", () => {
  const nowhere = "/proc/effect-raft"

  scenario("is refused by serve", () =>
    Effect.gen(function* () {
      const place = yield* alone
      const flags = place.flags.map((flag) => (flag === place.directory ? nowhere : flag))
      expectPlain(
        yield* run(["serve", ...flags]),
        1,
        /directory failed on \/proc.*does not allow a new directory/
      )
    })
  )

  scenario("is refused by up, before a node is started", () =>
    Effect.gen(function* () {
      const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 3)))
      const ended = yield* run(["up", "--directory", nowhere, "--base-port", String(base)])
      expectPlain(
        ended,
        1,
        /\/proc\/effect-raft cannot be used for a cluster: .*does not allow a new directory/
      )
    })
  )
})

const isNot = (unwanted: string) => (flag: string, at: number, all: ReadonlyArray<string>) =>
  flag !== unwanted && all[at + 1] !== unwanted

describe("a running node", () => {
  scenario("accepts a value of 1.5 MiB, refuses one over the limit with 413 and keeps serving", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const place = yield* alone
      yield* InProcess.serve(place)
      const big = new Uint8Array(1600 * 1024)
      const answer = yield* put(place, "big", big)
      expect(answer.status).toBe(413)
      expect(answer.text).toContain("ValueTooLarge")
      const file = `${yield* temporaryDirectory}/big`
      yield* fs.writeFile(file, big)
      const ended = yield* run(["put", "big", "--file", file, "--endpoint", place.url])
      expectPlain(ended, 2, /--file .*big has more than \d+ bytes, the maximum size of a value/)
      yield* fs.writeFile(file, big.subarray(0, 1536 * 1024))
      expect((yield* run(["put", "big", "--file", file, "--endpoint", place.url])).code).toBe(0)
    })
  )

  scenario("survives random bytes at both ports, and stops although connections are open", () =>
    Effect.gen(function* () {
      const place = yield* alone
      const node = yield* InProcess.serve(place)
      for (const port of [place.httpPort, place.peerPort]) {
        for (let times = 0; times < 5; times++) yield* sendGarbage(port)
        yield* hang(port, "PUT /kv/x HTTP/1.1\r\n")
        yield* hang(port, "PUT /kv/x HTTP/1.1\r\nHost: x\r\nContent-Length: 99\r\n\r\nhalf")
      }
      expect((yield* put(place, "after", "the noise")).status).toBe(200)
      expect(yield* textOf(place, "after")).toBe("the noise")
      expect((yield* node.errorLines).join("\n")).not.toMatch(/^\s+at /m)
      yield* node.stop
    })
  )
})

scenario(
  "a new cluster that lists a member of another cluster by mistake does not disconnect that member",
  () =>
    Effect.gen(function* () {
      const ours = yield* Serving.nodeSpecs(3)
      const third = ours[2]!
      const nodes = yield* Effect.forEach(ours, (place) => InProcess.serve(place), {
        concurrency: "unbounded"
      })
      expect((yield* put(third, "key", "before")).status).toBe(200)
      const theirs = yield* Serving.nodeSpecs(3)
      for (const place of theirs.slice(0, 2)) {
        const flags = place.flags.map((flag) =>
          flag === `n3=127.0.0.1:${theirs[2]!.peerPort}` ? `n3=127.0.0.1:${third.peerPort}` : flag
        )
        yield* InProcess.serve({ ...place, flags })
      }
      const isRefused = Effect.map(nodes[2]!.errorLines, (lines) =>
        ["n1", "n2"].every((id) => lines.some((line) => String(line).includes(`whose ${id} is at`)))
      )
      yield* until(isRefused)
      const { status, text } = yield* put(third, "key", "after")
      expect(status, text).toBe(200)
    })
)

/** Connects, writes random bytes and waits until the other end closes, or closes itself. */
const sendGarbage = (port: number) =>
  Effect.callback<void>((resume) => {
    const socket = Net.connect(port, "127.0.0.1", () => socket.end(NodeCrypto.randomBytes(4_096)))
    socket.on("error", () => undefined)
    socket.on("close", () => resume(Effect.void))
    socket.resume()
    return Effect.sync(() => socket.destroy())
  })

/** A connection that sends these bytes and then nothing more. */
const hang = (port: number, beginning: string) =>
  Effect.acquireRelease(
    Effect.callback<Net.Socket>((resume) => {
      const socket = Net.connect(port, "127.0.0.1", () => socket.write(beginning))
      socket.on("error", () => undefined)
      socket.once("connect", () => resume(Effect.succeed(socket)))
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )
