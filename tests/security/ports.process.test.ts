/**
 * Checks that, with TLS, no port of a process serves a caller without a certificate, except for the public
 * web port. The process (`ports/node.ts`) is real, and has every feature that opens a port.
 *
 * The test asks Linux on which ports the process listens. So a feature that opens a new port fails the test
 * until that port is tried here.
 */
import * as Ports from "@effect-raft/cli/cluster/Ports"
import { EtcdClient } from "@effect-raft/etcd"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Authority, type Files } from "@effect-raft/test-certificates/Authority"
import { describe, expect } from "@effect/vitest"
import { Deferred, Effect } from "effect"
import { FetchHttpClient, HttpClient } from "effect/http"
import * as Fs from "node:fs"
import * as Net from "node:net"
import * as Tls from "node:tls"
import * as Peers from "../../packages/transport-tcp/test/support/Peers.ts"
import * as LongTimeouts from "../../tools/vitest/LongTimeouts.ts"
import * as Command from "../support/Command.ts"
import { openVault } from "./ports/Runner.ts"

/** The state LISTEN in Linux's tables of TCP sockets. */
const listeningState = "0A"

/** Parses a row of `/proc/PID/net/tcp`. Its local address has the form `HOST:PORT`, in hexadecimal. */
const parseSocketRow = (row: string) => {
  const columns = row.trim().split(/\s+/)
  return { localAddress: columns[1]!, state: columns[3], inode: columns[9]! }
}

/**
 * The TCP ports on which a process listens. The tables also list the sockets of other processes, so this
 * keeps only those whose inode is among the process's open files.
 */
const listListeningPorts = (pid: number) => {
  const inodes = Fs.readdirSync(`/proc/${pid}/fd`)
    .map((fd) => Fs.statSync(`/proc/${pid}/fd/${fd}`, { throwIfNoEntry: false }))
    .flatMap((file) => (file?.isSocket() === true ? [String(file.ino)] : []))
  return [`/proc/${pid}/net/tcp`, `/proc/${pid}/net/tcp6`]
    .filter((table) => Fs.existsSync(table))
    .flatMap((table) => Fs.readFileSync(table, "utf8").split("\n"))
    .map(parseSocketRow)
    .filter(({ inode, state }) => state === listeningState && inodes.includes(inode))
    .map(({ localAddress }) => Number.parseInt(localAddress.split(":")[1]!, 16))
}

const loopback = (port: number) => `127.0.0.1:${port}`

/** A way to connect to a port: in plain text, or with TLS. */
type Connect = (port: number) => Net.Socket

const plain: Connect = (port) => Net.connect(port, "127.0.0.1")

/** Connects with TLS, presents the certificate in `files` if there is one, and trusts any server. */
const encrypted =
  ({ files, protocol = "http/1.1" }: { files?: Files; protocol?: string } = {}): Connect =>
  (port) =>
    Tls.connect(port, "127.0.0.1", {
      rejectUnauthorized: false,
      ALPNProtocols: [protocol],
      ...(files && { cert: Fs.readFileSync(files.certFile), key: Fs.readFileSync(files.keyFile) })
    })

/** Calls `onClose` with everything that has arrived when the connection closes. A reset counts as closing. */
const collect = (socket: Net.Socket, onClose: (received: string) => void) => {
  let received = ""
  return socket
    .on("data", (bytes: Buffer) => {
      received += bytes.toString("latin1")
    })
    .on("error", () => undefined)
    .on("close", () => onClose(received))
}

/** Sends raw bytes, and returns what the server has sent by the time it closes the connection. */
const send = (connect: Connect, port: number, request: string | Buffer) =>
  Effect.callback<string>((resume) => {
    collect(connect(port), (received) => resume(Effect.succeed(received))).write(request)
  })

/**
 * Runs `call`, a real client without TLS, against a local proxy that forwards to `port` by way of `connect`.
 * That lets the test choose the TLS settings, including those that our clients don't offer, such as TLS
 * without a certificate. Returns the result of `call`, or what the server has sent if it closes first.
 */
const tunnel = Effect.fnUntraced(function* <A, E, R>(
  connect: Connect,
  port: number,
  call: (port: number) => Effect.Effect<A, E, R>
) {
  const closed = yield* Deferred.make<string>()
  const accepted: Array<Net.Socket> = []
  const server = Net.createServer((toClient) => {
    accepted.push(toClient)
    const toServer = collect(connect(port), (received) =>
      Deferred.doneUnsafe(closed, Effect.succeed(received))
    )
    toClient.on("error", () => undefined).on("close", () => toServer.destroy())
    toClient.pipe(toServer).pipe(toClient)
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => {
      server.listen(0, "127.0.0.1", () => resume(Effect.void))
    }),
    () =>
      Effect.sync(() => {
        server.close()
        // Once the connection to the server has closed, nothing reads such a socket, so it would never notice
        // its own end.
        for (const toClient of accepted) toClient.destroy()
      })
  )
  // A client that succeeds closes the tunnel too, so its answer may also come back as raw bytes.
  return yield* Effect.race(call((server.address() as Net.AddressInfo).port), Deferred.await(closed))
}, Effect.scoped)

/** The text of a request. `line` is its method and path. */
const httpRequest = (line: string, body = "") =>
  `${line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n${body}`

// One call for each protocol that needs a real client. They are meant for `tunnel`.

const callNative = (port: number) =>
  KvMachine.use((kv) => kv.Revision()).pipe(
    Effect.provide(NodeRaft.layerClient(KvMachine, { endpoints: [loopback(port)], ...LongTimeouts.client }))
  )

const callGrpc = (port: number) =>
  EtcdClient.make({ endpoint: loopback(port), timeout: LongTimeouts.client.timeout }).pipe(
    Effect.flatMap((etcd) => etcd.call("Range", { key: Buffer.from("k") })),
    Effect.match({ onSuccess: () => "answered", onFailure: ({ message }) => message })
  )

const noTls = undefined
/** Calls an entity at the workflow runner, which answers "gold". */
const callRunner = (port: number) => openVault(port, noTls)

const portsFrom = (base: number) => ({
  peers: base,
  clients: base + 1,
  admin: base + 2,
  etcd: base + 3,
  runner: base + 4,
  web: base + 5
})

/** Starts the process, and issues a client certificate with the role `writer`. */
const start = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  const ports = portsFrom(yield* Ports.reserve((base) => Object.values(portsFrom(base))))
  const authority = new Authority()
  const options = {
    nodeId: "n1",
    members: { n1: loopback(ports.peers) },
    clients: loopback(ports.clients),
    http: loopback(ports.admin),
    directory: `${directory}/n1`,
    config: LongTimeouts.soleConfig,
    tls: authority.issue(directory, { name: "n1", role: "node" })
  }
  const node = yield* Command.start(
    [JSON.stringify(options), loopback(ports.runner), loopback(ports.etcd)],
    "",
    {
      program: `${import.meta.dirname}/ports/node.ts`,
      env: { PORT: String(ports.web) }
    }
  )
  yield* node.waitForOutput(/all started/)
  return { node, ports, writer: authority.issue(directory, { name: "app", role: "writer" }) }
})

/**
 * The two ways to call without a certificate. `reason` is what our own protocols answer, and `httpRefusal` is
 * what an HTTP port answers: nothing in plain text, and 401 or 403 with TLS.
 */
const callersWithoutCertificate = [
  { connect: plain, reason: "does not use TLS", httpRefusal: /^$/ },
  { connect: encrypted(), reason: "presented no certificate", httpRefusal: /^HTTP\/1.1 40[13]/ }
]

describe.skipIf(process.platform !== "linux")("a process with every feature and TLS", () => {
  Command.scenario("serves a caller without a certificate only at its web port", () =>
    Effect.gen(function* () {
      const { node, ports, writer } = yield* start
      const getStatus = httpRequest("GET /status")
      const postRange = httpRequest("POST /v3/kv/range", '{"key":"aw=="}')

      // With a certificate these requests succeed, so nothing else is wrong with them.
      expect(yield* tunnel(encrypted({ files: writer }), ports.runner, callRunner)).toContain("gold")
      expect(yield* tunnel(encrypted({ files: writer, protocol: "h2" }), ports.etcd, callGrpc)).toBe(
        "answered"
      )
      expect(yield* send(encrypted({ files: writer }), ports.etcd, postRange)).toMatch(/^HTTP\/1.1 200/)
      expect(yield* send(encrypted({ files: writer }), ports.admin, getStatus)).toMatch(/^HTTP\/1.1 200/)

      // The process listens on no port that this test does not know.
      expect(new Set(listListeningPorts(node.pid))).toEqual(new Set(Object.values(ports)))

      // Each private port refuses plain text, and TLS without a certificate.
      for (const { connect, httpRefusal, reason } of callersWithoutCertificate) {
        // `Peers.encodeHello` returns the bytes with which a node opens a connection to a peer.
        expect(yield* send(connect, ports.peers, Peers.encodeHello())).toContain(reason)
        expect(yield* tunnel(connect, ports.clients, callNative)).toContain(reason)
        expect(yield* send(connect, ports.admin, getStatus)).toMatch(httpRefusal)
        expect(yield* send(connect, ports.etcd, postRange)).toMatch(httpRefusal)
        expect(yield* tunnel(connect, ports.runner, callRunner)).toBe("")
      }
      for (const connect of [plain, encrypted({ protocol: "h2" })])
        expect(yield* tunnel(connect, ports.etcd, callGrpc)).not.toBe("answered")

      // The web port is public. It serves the application's `/servers`, but has none of the node's routes.
      const statusAtWebPort = (path: string) =>
        Effect.map(HttpClient.get(`http://${loopback(ports.web)}${path}`), (response) => response.status)
      expect(yield* statusAtWebPort("/servers")).toBe(200)
      for (const path of ["/status", "/kv/k", "/workflows"])
        expect(yield* statusAtWebPort(path), path).toBe(404)
    }).pipe(Effect.provide(FetchHttpClient.layer))
  )
})
