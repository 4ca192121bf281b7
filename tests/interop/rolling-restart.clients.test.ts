/**
 * Restarts three nodes one after the other behind HAProxy, while writers use all four of their client ports:
 * the native one, HTTP, etcd's API (with gRPC and with its JSON gateway), and a web server. The nodes
 * (`all-ports-node.ts`) and HAProxy are real processes.
 *
 * No writer has a session, or repeats a call that a node has seen. So nothing hides a fault of the shutdown:
 * if a node left the outcome of a write unknown, its writer would see an error. The only error that a writer
 * ignores is a {@link ReusedSocketReset}.
 */
import { writeFileSync } from "node:fs"
import * as NodeHttp from "node:http"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"

/** Writes a key once, without a retry. */
type Write = (key: string) => Effect.Effect<unknown, { readonly message: string }>

/**
 * An HTTP request was sent on a kept connection, just as the node closed that connection for being idle. A
 * stopping node does so after 100 ms (see `HttpDrain.ts`), and a busy host can delay a writer for longer. No
 * server can prevent this race (see "When a call can still fail" in docs/guides/operate/run-a-cluster.md).
 */
class ReusedSocketReset extends Error {}

/** A client that writes one key again and again. */
interface Writer {
  readonly key: string
  readonly write: Write
  /** How many of its writes have succeeded. */
  successes: number
}

type NodeSpec = Serving.NodeSpec & { readonly webPort: number }
type PortName = "clientsPort" | "etcdPort" | "httpPort" | "webPort"

/** One port of HAProxy, which balances its connections over the nodes. */
interface ProxyListener {
  readonly name: string
  readonly port: number
  readonly mode: "http" | "tcp"
  /** The port of each node to which HAProxy forwards. */
  readonly target: PortName
  /** The port of each node at which HAProxy asks for `/readyz`. */
  readonly probe: PortName
}

const addressOf = (port: number) => `127.0.0.1:${port}`

/** Reserves `count` consecutive free ports until the test ends. */
const reservePorts = (count: number) => {
  const portsFrom = (first: number) => Array.from({ length: count }, (_, offset) => first + offset)
  return Effect.map(Effect.orDie(Ports.reserve(portsFrom)), portsFrom)
}

/** The section of HAProxy's configuration for one listener. One failed probe takes a node out of service. */
const toConfigSection = (
  { mode, name, port, probe, target }: ProxyListener,
  nodeSpecs: ReadonlyArray<NodeSpec>
) =>
  [
    `listen ${name}`,
    `bind ${addressOf(port)}`,
    `mode ${mode}`,
    "balance roundrobin",
    "timeout connect 1s",
    "timeout client 1m",
    "timeout server 1m",
    "option redispatch 1",
    "option httpchk",
    "http-check send meth GET uri /readyz ver HTTP/1.1 hdr Host localhost",
    "timeout check 10s",
    "default-server check inter 200ms fall 1",
    ...nodeSpecs.map((spec) => `server ${spec.id} ${addressOf(spec[target])} port ${spec[probe]}`)
  ].join("\n  ")

/** Starts HAProxy. The returned `awaitState` waits until all listeners see a node as up, or as down. */
const startHaproxy = Effect.fnUntraced(function* (
  listeners: ReadonlyArray<ProxyListener>,
  nodeSpecs: ReadonlyArray<NodeSpec>
) {
  const file = `${yield* Command.temporaryDirectory}/haproxy.cfg`
  const sections = listeners.map((listener) => toConfigSection(listener, nodeSpecs))
  writeFileSync(file, `${sections.join("\n")}\n`)
  // `-db` keeps HAProxy in the foreground, and `-n` limits its connections.
  const { stderr } = yield* Programs.start("haproxy", ["-db", "-n", "200", "-f", file])

  // HAProxy logs each change with a line such as "Server http/n1 is DOWN". The last one counts.
  const awaitState = ({ id }: NodeSpec, state: "UP" | "DOWN") =>
    Programs.eventually(Effect.sync(stderr), (log) =>
      listeners.every(({ name }) => log.split(`${name}/${id} is `).at(-1)!.startsWith(state))
    )
  return { awaitState }
})

/**
 * Makes an HTTP client that keeps its connection between writes. Each request has the body that etcd's
 * gateway expects. The other ports take the key from the path.
 */
const makeHttpWrite = Effect.fnUntraced(function* (
  port: number,
  method: string,
  toPath: (key: string) => string
) {
  const agent = yield* Effect.acquireRelease(
    Effect.sync(() => new NodeHttp.Agent({ keepAlive: true })),
    (agent) => Effect.sync(() => agent.destroy())
  )
  const write: Write = (key) =>
    Effect.callback((resume) => {
      const fail = (error: Error) => resume(Effect.fail(error))
      const request = NodeHttp.request(`http://${addressOf(port)}${toPath(key)}`, { agent, method })
      request.on("response", (response) => {
        const { statusCode } = response
        const end = () => (statusCode === 200 ? resume(Effect.void) : fail(new Error(`status ${statusCode}`)))
        response.on("error", fail).on("end", end).resume()
      })
      request.on("error", (error: NodeJS.ErrnoException) => {
        const isReusedSocketReset = request.reusedSocket && error.code === "ECONNRESET"
        fail(isReusedSocketReset ? new ReusedSocketReset(error.message) : error)
      })
      request.end(JSON.stringify({ key: btoa(key) }))
    })
  return write
})

/** Makes a native client of the key-value store, with a connection of its own and without a session. */
const makeNativeClient = (port: number) => {
  const client = NodeRaft.layerClient(KvMachine, { endpoints: [addressOf(port)], exactlyOnce: false })
  return Effect.map(Layer.build(Layer.fresh(Layer.provide(Kv.layer, client))), Context.get(Kv))
}

const makeNativeWrite = Effect.fnUntraced(function* (port: number) {
  const kv = yield* makeNativeClient(port)
  const write: Write = (key) => kv.put(key, new Uint8Array(1))
  return write
})

const makeGrpcWrite = Effect.fnUntraced(function* (port: number) {
  const { call } = yield* EtcdClient.make({ endpoint: addressOf(port) })
  const write: Write = (key) => call("Put", { key: Buffer.from(key) })
  return write
})

Command.scenario("a rolling restart behind HAProxy fails no write that a node has read, on any port", () =>
  Effect.gen(function* () {
    // Start HAProxy, with one listener for each kind of port. Nothing listens at `unreachablePort`.
    const webPorts = yield* reservePorts(3)
    const nodeSpecs = (yield* Serving.nodeSpecs(3)).map((spec, index) => ({
      ...spec,
      webPort: webPorts[index]!
    }))
    const [native, http, etcd, web, unreachablePort] = yield* reservePorts(5)
    const proxyPorts = { native: native!, http: http!, etcd: etcd!, web: web! }
    const { awaitState } = yield* startHaproxy(
      [
        { name: "native", port: proxyPorts.native, mode: "tcp", target: "clientsPort", probe: "httpPort" },
        { name: "http", port: proxyPorts.http, mode: "http", target: "httpPort", probe: "httpPort" },
        { name: "etcd", port: proxyPorts.etcd, mode: "tcp", target: "etcdPort", probe: "httpPort" },
        { name: "web", port: proxyPorts.web, mode: "http", target: "webPort", probe: "webPort" }
      ],
      nodeSpecs
    )

    // Start the nodes.
    const members = Object.fromEntries(nodeSpecs.map(({ id, peerPort }) => [id, addressOf(peerPort)]))
    const startNode = ({ clientsPort, directory, etcdPort, httpPort, id, webPort }: NodeSpec) => {
      // Each node advertises an unreachable address. So a native client cannot follow a redirect to the
      // leader and bypass HAProxy, and a follower has to forward its commands.
      const clients = { listen: addressOf(clientsPort), address: addressOf(unreachablePort!) }
      const config = { electionTimeout: "2 seconds", requestTimeout: "6 seconds" }
      const ports = { clients, http: addressOf(httpPort), etcd: addressOf(etcdPort), web: webPort }
      const options = JSON.stringify({ nodeId: id, directory, members, config, ...ports })
      return Command.start([options], "", { program: `${import.meta.dirname}/all-ports-node.ts` })
    }
    // HAProxy assumes at first that a server is up, and logs "UP" only after it has seen the server down.
    for (const spec of nodeSpecs) yield* awaitState(spec, "DOWN")
    const nodes = yield* Effect.forEach(nodeSpecs, startNode)
    for (const spec of nodeSpecs) yield* awaitState(spec, "UP")

    // Make three writers of each kind, so that HAProxy's round robin can spread them over the three nodes.
    const makeWriteByKind = {
      native: makeNativeWrite(proxyPorts.native),
      http: makeHttpWrite(proxyPorts.http, "PUT", (key) => `/kv/${key}`),
      web: makeHttpWrite(proxyPorts.web, "PUT", (key) => `/kv/${key}`),
      gateway: makeHttpWrite(proxyPorts.etcd, "POST", () => "/v3/kv/put"),
      grpc: makeGrpcWrite(proxyPorts.etcd)
    }
    const writers: Array<Writer> = []
    for (const [kind, makeWrite] of Object.entries(makeWriteByKind))
      for (const { id } of nodeSpecs)
        writers.push({ key: `${kind}-${id}`, write: yield* makeWrite, successes: 0 })

    // Restart each node, while all writers write. They pause only while a node starts, which needs the CPU.
    const failures: Array<string> = []
    let phase: "writing" | "starting" | "done" = "writing"
    const keepWriting = (writer: Writer) =>
      Effect.suspend(() => writer.write(writer.key)).pipe(
        Effect.match({
          onSuccess: () => {
            writer.successes += 1
          },
          onFailure: (error) => {
            if (!(error instanceof ReusedSocketReset)) failures.push(`${writer.key}: ${error.message}`)
          }
        }),
        Effect.tap(() => (phase === "starting" ? Effect.sleep("200 millis") : Effect.void)),
        Effect.repeat({ until: () => phase === "done" })
      )
    const awaitMoreWritesOfEach = Effect.suspend(() => {
      const goals = writers.map(({ successes }) => successes + 20)
      return Command.until(
        Effect.sync(() => writers.every(({ successes }, index) => successes >= goals[index]!))
      )
    })
    const restartAll = Effect.gen(function* () {
      for (let round = 0; round < scaled(1); round++)
        for (const [index, spec] of nodeSpecs.entries()) {
          yield* awaitMoreWritesOfEach
          nodes[index]!.kill("SIGTERM")
          expect(yield* nodes[index]!.ended).toBe(0)
          yield* awaitState(spec, "DOWN")
          phase = "starting"
          nodes[index] = yield* startNode(spec)
          yield* awaitState(spec, "UP")
          phase = "writing"
        }
      phase = "done"
    })
    yield* Effect.all([restartAll, ...writers.map(keepWriting)], { concurrency: "unbounded" })

    expect(failures).toEqual([])
    // A key's version counts its writes, so this shows that none was lost or applied twice, and that no
    // write that ended with a `ReusedSocketReset` was applied.
    const kv = yield* makeNativeClient(proxyPorts.native)
    for (const { key, successes } of writers)
      expect(yield* kv.get(key), key).toMatchObject({ value: { version: successes } })
  })
)
