/**
 * Runs the HAProxy configuration of docs/guides/machines/remote-clients.md, with only addresses and paths
 * replaced.
 */
import { readFileSync, writeFileSync } from "node:fs"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Kv from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { Authority, type Files } from "@effect-raft/test-certificates/Authority"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Command from "../support/Command.ts"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"

const authority = new Authority()

const issue = (name: string, role: string) =>
  Effect.map(Command.temporaryDirectory, (directory) =>
    authority.issue(directory, { name, role, ip: "127.0.0.1" })
  )

/** Starts a node that advertises an address reserved for documentation, which no client can reach. */
const serve = Effect.fnUntraced(function* (place: Serving.NodeSpec) {
  const { caFile, certFile, keyFile } = yield* issue(place.id, "node")
  return yield* Command.start([
    ...["serve", ...place.flags, ...Serving.clientsFlag(place)],
    ...["--clients-at", `192.0.2.1:${place.clientsPort}`],
    ...["--tls-cert", certFile, "--tls-key", keyFile, "--tls-ca", caFile]
  ])
})

const startHaproxy = Effect.fnUntraced(function* (places: ReadonlyArray<Serving.NodeSpec>, tls: Files) {
  const endpoint = `127.0.0.1:${yield* Effect.orDie(Ports.reserve((port) => [port]))}`
  const guide = readFileSync(`${Command.root}/docs/guides/machines/remote-clients.md`, "utf8")
  const config = /^listen raft\n[^`]*/m
    .exec(guide)![0]
    .replace(":7200", endpoint)
    .replace("/etc/haproxy/ca.crt", tls.caFile)
    .replace(/10\.0\.0\.(\d):7201 port 7101/g, (_, digit: string) => {
      const { clientsPort, httpPort } = places[Number(digit) - 1]!
      return `127.0.0.1:${clientsPort} port ${httpPort}`
    })
  const file = `${yield* Command.temporaryDirectory}/haproxy.cfg`
  writeFileSync(file, config)
  const { stderr } = yield* Programs.start("haproxy", ["-db", "-n", "100", "-f", file])
  const awaitState = ({ id }: Serving.NodeSpec, state: "UP" | "DOWN") =>
    Programs.eventually(Effect.sync(stderr), (log) => log.split(`raft/${id} is `).at(-1)!.startsWith(state))
  return { awaitState, endpoint }
})

const isLeader = Effect.fnUntraced(function* ({ httpPort, id }: Serving.NodeSpec, tls: Files) {
  const status = yield* Programs.run("curl", [
    ...["-fsS", "--noproxy", "*", `https://127.0.0.1:${httpPort}/status`],
    ...["--cert", tls.certFile, "--key", tls.keyFile, "--cacert", tls.caFile]
  ])
  return (JSON.parse(status) as { readonly leader: string | null }).leader === id
})

Command.scenario("clients that can reach only HAProxy lose no write when the leader is killed", () =>
  Effect.gen(function* () {
    const places = yield* Serving.nodeSpecsWithDefaults(3)
    const tls = yield* issue("app", "writer")
    const operator = yield* issue("admin", "operator")
    const { awaitState, endpoint } = yield* startHaproxy(places, tls)
    // HAProxy assumes that a server is up, so only a change from down shows that the probe works.
    for (const place of places) yield* awaitState(place, "DOWN")
    const nodes = yield* Effect.forEach(places, serve)
    for (const place of places) yield* awaitState(place, "UP")

    // Round robin gives each node two clients.
    const writers = Array.from({ length: 6 }, (_, at) => ({ key: `key${at}`, count: 0 }))
    let isDone = false
    const write = (writer: (typeof writers)[number]) =>
      Effect.gen(function* () {
        const put = Kv.putText(writer.key, "value").pipe(
          Effect.map(() => (writer.count += 1)),
          Effect.delay(10)
        )
        yield* Effect.repeat(put, { until: () => isDone })
        // A key's version counts its writes, so none was lost or applied twice.
        expect(yield* Kv.Kv.use((kv) => kv.get(writer.key))).toMatchObject({
          value: { version: writer.count }
        })
      }).pipe(
        Effect.provide(
          Layer.provide(Kv.Kv.layer, NodeRaft.layerClient(KvMachine, { endpoints: [endpoint], tls })),
          { local: true }
        )
      )
    const awaitWrites = Effect.forEach(writers, (writer) => {
      const wanted = writer.count + 10
      return Command.until(Effect.sync(() => writer.count >= wanted))
    })

    const killLeaders = Effect.gen(function* () {
      for (let kills = 0; kills < 3; kills++) {
        yield* awaitWrites
        const leads = Effect.forEach(places, (place) => isLeader(place, operator))
        const at = (yield* Programs.eventually(leads, (all) => all.includes(true))).indexOf(true)
        nodes[at]!.kill("SIGKILL")
        yield* awaitState(places[at]!, "DOWN")
        yield* awaitWrites
        nodes[at] = yield* serve(places[at]!)
        yield* awaitState(places[at]!, "UP")
      }
      isDone = true
    })
    yield* Effect.all([killLeaders, ...writers.map(write)], { concurrency: "unbounded" })
  })
)
