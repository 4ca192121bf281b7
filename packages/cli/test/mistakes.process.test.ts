/**
 * Operators' mistakes that only show when a subcommand runs, such as a port in use or the wrong directory,
 * and invalid input from the network. A mistake must get a message that names the problem, and neither may do
 * any harm.
 *
 * The CLI and its nodes run in the test's process, with real ports and directories. cli.test.ts covers the
 * arguments that are invalid in themselves.
 */
import * as NodeCrypto from "node:crypto"
import * as NodeFs from "node:fs"
import * as Net from "node:net"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import type * as Scope from "effect/Scope"
import * as ExitCode from "../src/ExitCode.ts"
import * as ClusterPlan from "../src/cluster/ClusterPlan.ts"
import * as Ports from "../src/cluster/Ports.ts"
import { scenario, temporaryDirectory, until } from "../../../tests/support/Command.ts"
import * as Http from "../../../tests/support/Http.ts"
import { type Ended, run } from "../../../tests/support/InProcess.ts"
import * as InProcess from "../../../tests/support/InProcess.ts"
import * as Serving from "../../../tests/support/Serving.ts"

/** Matches a line of a stack trace. */
const stackFrame = /^\s+at /m

/** Asserts the exit code, and that standard error has exactly one message of the CLI and no stack trace. */
const expectError = (ended: Ended, code: number, message: RegExp) => {
  const errors = ended.errorLines.join("\n")
  const messages = errors.split("\n").filter((line) => line.startsWith("effect-raft: "))
  expect(messages, errors).toHaveLength(1)
  expect(messages[0]).toMatch(message)
  expect(errors).not.toMatch(stackFrame)
  expect(ended.code).toBe(code)
}

/** Waits until the node has logged this text. If it never does, the test times out. */
const expectEventuallyLogged = (node: InProcess.Node, text: string) =>
  until(Effect.map(node.errorLines, (lines) => lines.join("\n").includes(text)))

/** Plans a cluster of one node, n1, with free ports and a new directory. It does not start the node. */
const soleNodeSpec = Effect.map(Serving.nodeSpecs(1), ([spec]) => spec!)

/** Listens on a port, as another program might, until the Scope closes. */
const occupy = (port: number): Effect.Effect<Net.Server, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.callback<Net.Server>((resume) => {
      const server = Net.createServer().listen(port, "127.0.0.1", () => resume(Effect.succeed(server)))
    }),
    (server) =>
      Effect.callback<void>((resume) => {
        server.close(() => resume(Effect.void))
      })
  )

const put = (spec: Serving.NodeSpec, key: string, body: Uint8Array<ArrayBuffer> | string) =>
  Http.requestKey("PUT", spec.url, key, body)

const readValue = (spec: Serving.NodeSpec, key: string) =>
  Effect.map(Http.requestKey("GET", spec.url, key), ({ text }) => text)

/** Runs a node, writes the keys "first", "kept" and "last", and stops the node. */
const fillDirectory = Effect.fnUntraced(function* (spec: Serving.NodeSpec) {
  const node = yield* InProcess.serve(spec)
  for (const key of ["first", "kept", "last"]) {
    const { status, text } = yield* put(spec, key, `value of ${key}`)
    expect(status, text).toBe(200)
  }
  yield* node.stop
}, Effect.scoped)

/** The name and the hash of each log file in a directory, to check that a refusal has changed none. */
const hashLogFiles = (directory: string): ReadonlyArray<string> =>
  NodeFs.readdirSync(directory)
    .filter((name) => name.endsWith(".wal"))
    .toSorted()
    .map((name) => `${name} ${NodeCrypto.hash("sha256", NodeFs.readFileSync(`${directory}/${name}`))}`)

/** Returns the arguments, with `replacement` in place of `old`. */
const replaceArgument = (args: ReadonlyArray<string>, old: string, replacement: string) =>
  args.map((argument) => (argument === old ? replacement : argument))

/** Reserves the ports of the three nodes that `up` starts by default, and returns its `--base-port`. */
const reserveBasePort = Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 3)))

/** Connects, sends random bytes, ends its side of the connection, and waits until that has closed. */
const sendGarbage = (port: number) =>
  Effect.callback<void>((resume) => {
    const socket = Net.connect(port, "127.0.0.1", () => socket.end(NodeCrypto.randomBytes(4_096)))
    socket.on("error", () => undefined)
    socket.on("close", () => resume(Effect.void))
    socket.resume()
    return Effect.sync(() => socket.destroy())
  })

/** Connects and sends the beginning of a request. The connection then stays open until the Scope closes. */
const sendAndStall = (port: number, beginning: string) =>
  Effect.acquireRelease(
    Effect.callback<Net.Socket>((resume) => {
      const socket = Net.connect(port, "127.0.0.1", () => socket.write(beginning))
      socket.on("error", () => undefined)
      socket.once("connect", () => resume(Effect.succeed(socket)))
    }),
    (socket) => Effect.sync(() => socket.destroy())
  )

describe("if a port is in use", () => {
  scenario("serve fails, and names the address that it needs for HTTP", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      yield* occupy(spec.httpPort)
      const ended = yield* run(["serve", ...spec.flags])
      expectError(
        ended,
        ExitCode.failed,
        new RegExp(`HTTP clients at 127.0.0.1:${spec.httpPort}: the address is in use`)
      )
    })
  )

  scenario("serve fails, and names the address that it needs for peers", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      yield* occupy(spec.peerPort)
      const ended = yield* run(["serve", ...spec.flags])
      expectError(ended, ExitCode.failed, new RegExp(`peers at 127.0.0.1:${spec.peerPort}`))
    })
  )

  scenario("serve fails, and names the address that it needs for --clients", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      yield* occupy(spec.clientsPort)
      const address = `127.0.0.1:${spec.clientsPort}`
      expectError(
        yield* run(["serve", ...spec.flags, "--clients", address]),
        ExitCode.failed,
        new RegExp(`Cannot listen for clients at ${address}: the address is in use`)
      )
    })
  )

  scenario("learn fails, and suggests --port", () =>
    Effect.gen(function* () {
      const { httpPort } = yield* soleNodeSpec
      yield* occupy(httpPort)
      const ended = yield* run(["learn", "--port", String(httpPort)])
      expectError(
        ended,
        ExitCode.failed,
        new RegExp(`127.0.0.1:${httpPort}: the port is in use. Choose .* --port`)
      )
    })
  )

  scenario("up fails before it starts a node, and names the port and its node", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const base = yield* reserveBasePort
      // The HTTP port of the node with the number i is the base port plus 100 plus i.
      const httpPortOfN3 = base + 103
      yield* occupy(httpPortOfN3)
      const ended = yield* run(["up", "--directory", directory, "--base-port", String(base)])
      expectError(ended, ExitCode.failed, new RegExp(`Port ${httpPortOfN3} \\(HTTP, node n3\\) is in use`))
      expect(ended.outputLines).toEqual([])
    })
  )
})

describe("the HTTP address that a node announces to clients", () => {
  scenario("is refused if it is not a URL", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      const ended = yield* run(["serve", ...spec.flags, "--http-url", "nonsense"])
      expectError(ended, ExitCode.usage, /--http-url: "nonsense".*an HTTP address, such as/)
    })
  )

  scenario("causes a warning if browsers block its port", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      // Browsers block port 6000, because it belongs to X11.
      const node = yield* InProcess.serve(spec, ["--http-url", "http://127.0.0.1:6000"])
      yield* expectEventuallyLogged(node, "but browsers and fetch refuse to connect to this port")
    })
  )
})

describe("a data directory", () => {
  scenario("that is in use is refused to a second node, and the first node keeps serving", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      const [other] = yield* Serving.nodeSpecs(1)
      yield* InProcess.serve(spec)
      yield* put(spec, "kept", "yes")
      // The second node has ports of its own, and shares only the directory.
      const second = yield* run(["serve", ...replaceArgument(other!.flags, other!.directory, spec.directory)])
      expectError(second, ExitCode.failed, new RegExp(`${spec.directory} is in use by .*n1`))
      expect(yield* readValue(spec, "kept")).toBe("yes")
    })
  )

  scenario("of another cluster or node is refused and not changed", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      yield* fillDirectory(spec)
      const before = hashLogFiles(spec.directory)

      const otherCluster = yield* run(["serve", ...spec.flags, "--cluster-name", "other"])
      expectError(
        otherCluster,
        ExitCode.failed,
        /holds the data of node n1 of cluster effect-raft.*not of node n1 of cluster other/
      )

      // Rename the node, both in --node-id and in --member.
      const otherNode = yield* run(["serve", ...spec.flags.map((flag) => flag.replace(/^n1/, "n7"))])
      expectError(otherNode, ExitCode.failed, /holds the data of node n1.*not of node n7/)

      // The directory is unchanged, and its own node can still use it.
      expect(hashLogFiles(spec.directory)).toEqual(before)
      yield* InProcess.serve(spec)
      expect(yield* readValue(spec, "kept")).toBe("value of kept")
    })
  )

  scenario(
    "with a truncated log is refused and not changed, and the error names the file and the offset",
    () =>
      Effect.gen(function* () {
        const fs = yield* FileSystem.FileSystem
        const spec = yield* soleNodeSpec
        yield* fillDirectory(spec)
        const logName = NodeFs.readdirSync(spec.directory).find((name) => name.endsWith(".wal"))
        const file = `${spec.directory}/${logName}`
        const bytes = yield* fs.readFile(file)
        // Cut the file at its last "v", which is the start of "value of last" unless a later byte happens to
        // match.
        yield* fs.truncate(file, bytes.lastIndexOf("value of last".charCodeAt(0)))
        const before = hashLogFiles(spec.directory)

        const ended = yield* run(["serve", ...spec.flags])
        expectError(
          ended,
          ExitCode.failed,
          new RegExp(`${spec.directory}.* is damaged at byte \\d+: .*nothing was changed`)
        )
        expect(ended.errorLines.join("\n")).toContain(logName)
        expect(hashLogFiles(spec.directory)).toEqual(before)
      })
  )
})

describe.skipIf(process.platform !== "linux")("a directory that cannot be created", () => {
  // Not even root can create a directory in /proc.
  const impossibleDirectory = "/proc/effect-raft"

  scenario("is refused by serve", () =>
    Effect.gen(function* () {
      const spec = yield* soleNodeSpec
      const flags = replaceArgument(spec.flags, spec.directory, impossibleDirectory)
      expectError(
        yield* run(["serve", ...flags]),
        ExitCode.failed,
        /directory failed on \/proc.*does not allow a new directory/
      )
    })
  )

  scenario("is refused by up, before a node is started", () =>
    Effect.gen(function* () {
      const base = yield* reserveBasePort
      const ended = yield* run(["up", "--directory", impossibleDirectory, "--base-port", String(base)])
      expectError(
        ended,
        ExitCode.failed,
        /\/proc\/effect-raft cannot be used for a cluster: .*does not allow a new directory/
      )
      expect(ended.outputLines).toEqual([])
    })
  )
})

describe("a running node", () => {
  scenario("refuses a value over the size limit, as `put` does, and then accepts one of 1.5 MiB", () =>
    Effect.gen(function* () {
      const fs = yield* FileSystem.FileSystem
      const spec = yield* soleNodeSpec
      yield* InProcess.serve(spec)
      // The limit, `Kv.defaultMaxValueBytes`, is a little under 1596 KiB.
      const tooLarge = new Uint8Array(1600 * 1024)

      // The node refuses the value over HTTP.
      const answer = yield* put(spec, "big", tooLarge)
      expect(answer.status).toBe(413)
      expect(answer.text).toContain("ValueTooLarge")

      // The CLI refuses it too.
      const file = `${yield* temporaryDirectory}/big`
      yield* fs.writeFile(file, tooLarge)
      const ended = yield* run(["put", "big", "--file", file, "--endpoint", spec.url])
      expectError(ended, ExitCode.usage, /--file .*big has more than \d+ bytes, the maximum size of a value/)

      // The node still serves, and accepts 1.5 MiB.
      yield* fs.writeFile(file, tooLarge.subarray(0, 1.5 * 1024 * 1024))
      expect((yield* run(["put", "big", "--file", file, "--endpoint", spec.url])).code).toBe(0)
    })
  )

  scenario(
    "survives garbage and unfinished requests at its HTTP and peer ports, and can still be stopped",
    () =>
      Effect.gen(function* () {
        const spec = yield* soleNodeSpec
        const node = yield* InProcess.serve(spec)
        for (const port of [spec.httpPort, spec.peerPort]) {
          for (let times = 0; times < 5; times++) yield* sendGarbage(port)
          // One request stalls in its headers, and one in its body.
          yield* sendAndStall(port, "PUT /kv/x HTTP/1.1\r\n")
          yield* sendAndStall(port, "PUT /kv/x HTTP/1.1\r\nHost: x\r\nContent-Length: 99\r\n\r\nhalf")
        }

        expect((yield* put(spec, "after", "the noise")).status).toBe(200)
        expect(yield* readValue(spec, "after")).toBe("the noise")
        expect((yield* node.errorLines).join("\n")).not.toMatch(stackFrame)

        // The stalled HTTP requests are still open. If the node waited for them, the test would time out.
        yield* node.stop
      })
  )
})

scenario(
  "a new cluster that lists a member of another cluster by mistake does not disconnect that member",
  () =>
    Effect.gen(function* () {
      // Our cluster runs, and its n3 accepts writes.
      const ours = yield* Serving.nodeSpecs(3)
      const ourN3 = ours[2]!
      const nodes = yield* Effect.forEach(ours, (spec) => InProcess.serve(spec), {
        concurrency: "unbounded"
      })
      expect((yield* put(ourN3, "key", "before")).status).toBe(200)

      // Somebody starts n1 and n2 of a new cluster, whose member list has the address of our n3 for its own.
      const theirs = yield* Serving.nodeSpecs(3)
      const intendedMember = `n3=127.0.0.1:${theirs[2]!.peerPort}`
      const wrongMember = `n3=127.0.0.1:${ourN3.peerPort}`
      for (const spec of theirs.slice(0, 2)) {
        yield* InProcess.serve({ ...spec, flags: replaceArgument(spec.flags, intendedMember, wrongMember) })
      }

      // Our n3 refuses both, because it knows n1 and n2 at other addresses.
      yield* expectEventuallyLogged(nodes[2]!, "whose n1 is at")
      yield* expectEventuallyLogged(nodes[2]!, "whose n2 is at")

      // It is still connected to our cluster.
      const { status, text } = yield* put(ourN3, "key", "after")
      expect(status, text).toBe(200)
    })
)
