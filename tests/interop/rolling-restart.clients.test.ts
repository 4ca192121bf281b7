/**
 * Real processes behind HAProxy go through a rolling restart, under callers on all four ports. No caller has
 * a session or repeats a call that a node has seen, so each would see a write whose outcome is unknown.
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
import * as Command from "../support/Command.ts"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"

type Write = (key: string) => Effect.Effect<unknown, { readonly message: string }>

const at = (port: number) => `127.0.0.1:${port}`
const reserve = (count: number) =>
  Effect.map(
    Effect.orDie(Ports.reserve((from) => Array.from({ length: count }, (_, more) => from + more))),
    (from) => Array.from({ length: count }, (_, more) => from + more)
  )

/** A caller that keeps its connection. */
const overHttp = (port: number, method: string, toPath: (key: string) => string) =>
  Effect.map(
    Effect.acquireRelease(
      Effect.sync(() => new NodeHttp.Agent({ keepAlive: true })),
      (agent) => Effect.sync(() => agent.destroy())
    ),
    (agent): Write =>
      (key) =>
        Effect.callback((resume) => {
          const fail = (error: Error) => resume(Effect.fail(error))
          NodeHttp.request(`http://${at(port)}${toPath(key)}`, { agent, method }, (response) => {
            const { statusCode } = response
            const end = () =>
              statusCode === 200 ? resume(Effect.void) : fail(new Error(`status ${statusCode}`))
            response.on("error", fail).on("end", end).resume()
          })
            .on("error", fail)
            .end(JSON.stringify({ key: btoa(key) }))
        })
  )

const connect = (endpoint: string) =>
  Effect.map(
    Layer.build(
      Layer.fresh(
        Layer.provide(
          Kv.layer,
          NodeRaft.layerClient(KvMachine, { endpoints: [endpoint], exactlyOnce: false })
        )
      )
    ),
    Context.get(Kv)
  )

Command.scenario("a rolling restart behind HAProxy fails no write on any port", () =>
  Effect.gen(function* () {
    const webPorts = yield* reserve(3)
    const places = (yield* Serving.nodeSpecs(3)).map((place, index) => ({
      ...place,
      webPort: webPorts[index]!
    }))
    const [native, http, etcd, web, unreachable] = (yield* reserve(5)) as [
      number,
      number,
      number,
      number,
      number
    ]
    type Place = (typeof places)[number]

    const section = (
      name: string,
      port: number,
      mode: string,
      target: Exclude<keyof Place, "flags">,
      probe: typeof target
    ) =>
      [
        `listen ${name}`,
        `bind ${at(port)}`,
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
        ...places.map((place) => `server ${place.id} 127.0.0.1:${place[target]} port ${place[probe]}`)
      ].join("\n  ")
    const sections = {
      native: section("native", native, "tcp", "clientsPort", "httpPort"),
      http: section("http", http, "http", "httpPort", "httpPort"),
      etcd: section("etcd", etcd, "tcp", "etcdPort", "httpPort"),
      web: section("web", web, "http", "webPort", "webPort")
    }
    const file = `${yield* Command.temporaryDirectory}/haproxy.cfg`
    writeFileSync(file, `${Object.values(sections).join("\n")}\n`)
    const { stderr } = yield* Programs.start("haproxy", ["-db", "-n", "200", "-f", file])
    const awaitState = ({ id }: Place, state: "UP" | "DOWN") =>
      Programs.eventually(Effect.sync(stderr), (log) =>
        Object.keys(sections).every((name) => log.split(`${name}/${id} is `).at(-1)!.startsWith(state))
      )

    const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, at(peerPort)]))
    const start = ({ clientsPort, directory, etcdPort, httpPort, id, webPort }: Place) => {
      // Clients can't follow a redirect, so their commands are forwarded.
      const clients = { listen: at(clientsPort), address: at(unreachable) }
      const config = { electionTimeout: "2 seconds", requestTimeout: "6 seconds" }
      const ports = { clients, http: at(httpPort), etcd: at(etcdPort), web: webPort }
      const options = JSON.stringify({ nodeId: id, directory, members, config, ...ports })
      const env = { NODE_COMPILE_CACHE: Command.compileCache }
      return Command.start([options], "", { program: `${import.meta.dirname}/all-ports-node.ts`, env })
    }
    // HAProxy assumes that a server is up, so only a change from down shows that it is.
    for (const place of places) yield* awaitState(place, "DOWN")
    const nodes = yield* Effect.forEach(places, start)
    for (const place of places) yield* awaitState(place, "UP")

    const kinds = {
      native: Effect.map(
        connect(at(native)),
        (kv): Write =>
          (key) =>
            kv.put(key, new Uint8Array(1))
      ),
      http: overHttp(http, "PUT", (key) => `/kv/${key}`),
      web: overHttp(web, "PUT", (key) => `/kv/${key}`),
      gateway: overHttp(etcd, "POST", () => "/v3/kv/put"),
      grpc: Effect.map(
        EtcdClient.make({ endpoint: at(etcd) }),
        ({ call }): Write =>
          (key) =>
            call("Put", { key: Buffer.from(key) })
      )
    }
    // Round robin gives each node one caller of each kind.
    const writers: Array<{ readonly key: string; readonly write: Write; count: number }> = []
    for (const [kind, make] of Object.entries(kinds))
      for (const { id } of places) writers.push({ key: `${kind}-${id}`, write: yield* make, count: 0 })

    const failures: Array<string> = []
    let isDone = false
    const keepWriting = (writer: (typeof writers)[number]) =>
      Effect.suspend(() => writer.write(writer.key)).pipe(
        Effect.match({
          onSuccess: () => (writer.count += 1),
          onFailure: ({ message }) => failures.push(`${writer.key}: ${message}`)
        }),
        Effect.repeat({ until: () => isDone })
      )
    const awaitWrites = Effect.suspend(() => {
      const wanted = writers.map(({ count }) => count + 20)
      return Command.until(Effect.sync(() => writers.every(({ count }, index) => count >= wanted[index]!)))
    })
    const restartAll = Effect.gen(function* () {
      for (let round = 0; round < 2; round++)
        for (const [index, place] of places.entries()) {
          yield* awaitWrites
          nodes[index]!.kill("SIGTERM")
          expect(yield* nodes[index]!.ended).toBe(0)
          yield* awaitState(place, "DOWN")
          nodes[index] = yield* start(place)
          yield* awaitState(place, "UP")
        }
      isDone = true
    })
    yield* Effect.all([restartAll, ...writers.map(keepWriting)], { concurrency: "unbounded" })

    expect(failures).toEqual([])
    // A key's version counts its writes, so none was lost or applied twice.
    const kv = yield* connect(at(native))
    for (const { count, key } of writers)
      expect(yield* kv.get(key), key).toMatchObject({ value: { version: count } })
  })
)
