/**
 * A process with every feature and TLS. The system says on which ports it listens, so a new port fails this
 * test until it is tried here.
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

const listeningState = "0A"

const listPorts = (pid: number) => {
  const inodes = Fs.readdirSync(`/proc/${pid}/fd`)
    .map((fd) => Fs.statSync(`/proc/${pid}/fd/${fd}`, { throwIfNoEntry: false }))
    .flatMap((file) => (file?.isSocket() === true ? [String(file.ino)] : []))
  return [`/proc/${pid}/net/tcp`, `/proc/${pid}/net/tcp6`]
    .filter((table) => Fs.existsSync(table))
    .flatMap((table) => Fs.readFileSync(table, "utf8").split("\n"))
    .map((line) => line.trim().split(/\s+/))
    .filter((columns) => columns[3] === listeningState && inodes.includes(columns[9]!))
    .map(([, address]) => Number.parseInt(address!.split(":")[1]!, 16))
}

type Connect = (port: number) => Net.Socket

const at = (port: number) => `127.0.0.1:${port}`
const plain: Connect = (port) => Net.connect(port, "127.0.0.1")
const encrypted =
  (files?: Files, protocol = "http/1.1"): Connect =>
  (port) =>
    Tls.connect(port, "127.0.0.1", {
      rejectUnauthorized: false,
      ALPNProtocols: [protocol],
      ...(files && { cert: Fs.readFileSync(files.certFile), key: Fs.readFileSync(files.keyFile) })
    })

/** Everything that arrives until the connection closes. A reset counts as closing. */
const collect = (socket: Net.Socket, onClose: (received: string) => void) => {
  let received = ""
  return socket
    .on("data", (bytes: Buffer) => (received += bytes.toString("latin1")))
    .on("error", () => undefined)
    .on("close", () => onClose(received))
}

const send = (connect: Connect, port: number, request: string | Buffer) =>
  Effect.callback<string>((resume) => {
    collect(connect(port), (received) => resume(Effect.succeed(received))).write(request)
  })

/**
 * Runs a client without TLS through a tunnel. Returns its result, or what the server sent before it closed.
 */
const tunnel = Effect.fnUntraced(function* <A, E, R>(
  connect: Connect,
  port: number,
  call: (port: number) => Effect.Effect<A, E, R>
) {
  const closed = yield* Deferred.make<string>()
  const accepted: Array<Net.Socket> = []
  const server = Net.createServer((near) => {
    accepted.push(near)
    const far = collect(connect(port), (received) => Deferred.doneUnsafe(closed, Effect.succeed(received)))
    near.on("error", () => undefined).on("close", () => far.destroy())
    near.pipe(far).pipe(near)
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () =>
      Effect.sync(() => {
        server.close()
        // Once its far end has closed, nothing reads such a socket, so it would never notice its own end.
        for (const near of accepted) near.destroy()
      })
  )
  // A client that succeeds closes the tunnel too, so its answer may also come back as raw bytes.
  return yield* Effect.race(call((server.address() as Net.AddressInfo).port), Deferred.await(closed))
}, Effect.scoped)

const http = (line: string, body = "") =>
  `${line} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n${body}`

const callNative = (port: number) =>
  KvMachine.use((kv) => kv.Revision()).pipe(
    Effect.provide(NodeRaft.layerClient(KvMachine, { endpoints: [at(port)], ...LongTimeouts.client }))
  )

const callGrpc = (port: number) =>
  EtcdClient.make({ endpoint: at(port), timeout: LongTimeouts.client.timeout }).pipe(
    Effect.flatMap((etcd) => etcd.call("Range", { key: Buffer.from("k") })),
    Effect.match({ onSuccess: () => "answered", onFailure: ({ message }) => message })
  )

const callRunner = (port: number) => openVault(port, undefined)

const portsFrom = (base: number) => ({
  peers: base,
  clients: base + 1,
  admin: base + 2,
  etcd: base + 3,
  runner: base + 4,
  web: base + 5
})

const start = Effect.gen(function* () {
  const directory = yield* Command.temporaryDirectory
  const ports = portsFrom(yield* Ports.reserve((base) => Object.values(portsFrom(base))))
  const authority = new Authority()
  const options = {
    nodeId: "n1",
    members: { n1: at(ports.peers) },
    clients: at(ports.clients),
    http: at(ports.admin),
    directory: `${directory}/n1`,
    config: LongTimeouts.soleConfig,
    tls: authority.issue(directory, { name: "n1", role: "node" })
  }
  const node = yield* Command.start([JSON.stringify(options), at(ports.runner), at(ports.etcd)], "", {
    program: `${import.meta.dirname}/ports/node.ts`,
    env: { PORT: String(ports.web), NODE_COMPILE_CACHE: Command.compileCache }
  })
  yield* node.waitForOutput(/all started/)
  return { node, ports, writer: authority.issue(directory, { name: "app", role: "writer" }) }
})

describe.skipIf(process.platform !== "linux")("a process with every feature and TLS", () => {
  Command.scenario("serves a caller without a certificate only at its web port", () =>
    Effect.gen(function* () {
      const { node, ports, writer } = yield* start
      const status = http("GET /status")
      const range = http("POST /v3/kv/range", '{"key":"aw=="}')

      // With a certificate these requests succeed, so nothing else is wrong with them.
      expect(yield* tunnel(encrypted(writer), ports.runner, callRunner)).toContain("gold")
      expect(yield* tunnel(encrypted(writer, "h2"), ports.etcd, callGrpc)).toBe("answered")
      expect(yield* send(encrypted(writer), ports.etcd, range)).toMatch(/^HTTP\/1.1 200/)
      expect(yield* send(encrypted(writer), ports.admin, status)).toMatch(/^HTTP\/1.1 200/)

      expect(new Set(listPorts(node.pid))).toEqual(new Set(Object.values(ports)))

      for (const connect of [plain, encrypted()]) {
        const reason = connect === plain ? "does not use TLS" : "presented no certificate"
        const httpRefusal = connect === plain ? /^$/ : /^HTTP\/1.1 40[13]/
        expect(yield* send(connect, ports.peers, Peers.hello())).toContain(reason)
        expect(yield* tunnel(connect, ports.clients, callNative)).toContain(reason)
        expect(yield* send(connect, ports.admin, status)).toMatch(httpRefusal)
        expect(yield* send(connect, ports.etcd, range)).toMatch(httpRefusal)
        expect(yield* tunnel(connect, ports.runner, callRunner)).toBe("")
      }
      for (const connect of [plain, encrypted(undefined, "h2")])
        expect(yield* tunnel(connect, ports.etcd, callGrpc)).not.toBe("answered")

      // The web port is public, and has none of the node's routes.
      const atWeb = (path: string) =>
        Effect.map(HttpClient.get(`http://${at(ports.web)}${path}`), (response) => response.status)
      expect(yield* Effect.forEach(["/servers", "/status", "/kv/k", "/workflows"], atWeb)).toEqual([
        200, 404, 404, 404
      ])
    }).pipe(Effect.provide(FetchHttpClient.layer))
  )
})
