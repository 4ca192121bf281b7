/**
 * Tests the HAProxy configuration of docs/guides/machines/remote-clients.md, in which only the addresses and
 * paths are replaced. Real HAProxy stands in front of three real nodes of the key-value store, which use
 * mutual TLS. The clients use the library's native protocol, and can reach the nodes only through HAProxy.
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
import { scaled } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"

const killCount = scaled(1)
/** HAProxy's round robin gives each of the three nodes two of the clients. */
const writerCount = 6
/** How many writes each client must complete before a kill, and again while the killed node is down. */
const writesPerPhase = 10

/** The certificate authority (CA) that the nodes, the clients and HAProxy trust. */
const ca = new Authority()

/**
 * Issues a certificate, and returns the paths of its files. The role decides what the nodes let its holder
 * do.
 */
const issueCertificate = (name: string, role: string) =>
  Effect.map(Command.temporaryDirectory, (directory) => ca.issue(directory, { name, role, ip: "127.0.0.1" }))

/**
 * Starts a node. It tells clients that it is at 192.0.2.1, an address that is reserved for documentation, so
 * no client can bypass HAProxy.
 */
const serve = Effect.fnUntraced(function* (spec: Serving.NodeSpec) {
  const { caFile, certFile, keyFile } = yield* issueCertificate(spec.id, "node")
  return yield* Command.start([
    ...["serve", ...spec.flags, ...Serving.clientsFlag(spec)],
    ...["--clients-at", `192.0.2.1:${spec.clientsPort}`],
    ...["--tls-cert", certFile, "--tls-key", keyFile, "--tls-ca", caFile]
  ])
})

/** Starts HAProxy with the guide's configuration. Returns the address for clients, and `awaitState`. */
const startHaproxy = Effect.fnUntraced(function* (specs: ReadonlyArray<Serving.NodeSpec>, tls: Files) {
  const endpoint = `127.0.0.1:${yield* Effect.orDie(Ports.reserve((port) => [port]))}`
  const guide = readFileSync(`${Command.root}/docs/guides/machines/remote-clients.md`, "utf8")
  const config = /^listen raft\n[^`]*/m
    .exec(guide)![0]
    .replace(":7200", endpoint)
    .replace("/etc/haproxy/ca.crt", tls.caFile)
    // Each server has a port for clients, and an HTTP port for the health check.
    .replace(/10\.0\.0\.(\d):7201 port 7101/g, (_, digit: string) => {
      const { clientsPort, httpPort } = specs[Number(digit) - 1]!
      return `127.0.0.1:${clientsPort} port ${httpPort}`
    })
  const file = `${yield* Command.temporaryDirectory}/haproxy.cfg`
  writeFileSync(file, config)
  // `-db` keeps HAProxy in the foreground, and `-n` limits its connections.
  const { stderr } = yield* Programs.start("haproxy", ["-db", "-n", "100", "-f", file])

  /** Waits until the latest line of the form "raft/n1 is UP" in HAProxy's log gives the node this state. */
  const awaitState = ({ id }: Serving.NodeSpec, state: "UP" | "DOWN") =>
    Programs.eventually(Effect.sync(stderr), (log) => {
      const latestReport = log.split(`raft/${id} is `).at(-1)!
      return latestReport.startsWith(state)
    })
  return { awaitState, endpoint }
})

/** Asks a node directly whether it is the leader. */
const isLeader = Effect.fnUntraced(function* ({ httpPort, id }: Serving.NodeSpec, tls: Files) {
  const status = yield* Programs.run("curl", [
    ...["-fsS", "--noproxy", "*", `https://127.0.0.1:${httpPort}/status`],
    ...["--cert", tls.certFile, "--key", tls.keyFile, "--cacert", tls.caFile]
  ])
  return (JSON.parse(status) as { readonly leader: string | null }).leader === id
})

Command.scenario("clients that can reach only HAProxy lose no write when the leader is killed", () =>
  Effect.gen(function* () {
    const specs = yield* Serving.nodeSpecsWithDefaults(3)
    const writerTls = yield* issueCertificate("app", "writer")
    const operatorTls = yield* issueCertificate("admin", "operator")
    const { awaitState, endpoint } = yield* startHaproxy(specs, writerTls)

    // HAProxy begins by assuming that each server is up. So the nodes start only after it has marked them as
    // down: the change back to up then shows that the health check works.
    for (const spec of specs) yield* awaitState(spec, "DOWN")
    const nodes = yield* Effect.forEach(specs, serve)
    for (const spec of specs) yield* awaitState(spec, "UP")

    // Each writer has its own client and its own key, which it writes until the kills are over.
    const writers = Array.from({ length: writerCount }, (_, index) => ({
      key: `key${index}`,
      acknowledged: 0
    }))
    let areKillsOver = false
    const writeAndVerify = (writer: (typeof writers)[number]) =>
      Effect.gen(function* () {
        const put = Kv.putText(writer.key, "value").pipe(
          Effect.map(() => {
            writer.acknowledged += 1
          }),
          Effect.delay("10 millis")
        )
        yield* Effect.repeat(put, { until: () => areKillsOver })
        // A key's version counts its writes, so it would differ if one had been lost or applied twice.
        expect(yield* Kv.Kv.use((kv) => kv.get(writer.key))).toMatchObject({
          value: { version: writer.acknowledged }
        })
      }).pipe(
        Effect.provide(
          Layer.provide(
            Kv.Kv.layer,
            NodeRaft.layerClient(KvMachine, { endpoints: [endpoint], tls: writerTls })
          ),
          { local: true }
        )
      )
    const awaitMoreWrites = Effect.forEach(writers, (writer) => {
      const wanted = writer.acknowledged + writesPerPhase
      return Command.until(Effect.sync(() => writer.acknowledged >= wanted))
    })

    // Meanwhile, kill the current leader, and restart it once all writers have continued without it.
    const killLeaders = Effect.gen(function* () {
      for (let kills = 0; kills < killCount; kills++) {
        yield* awaitMoreWrites
        const askWhoLeads = Effect.forEach(specs, (spec) => isLeader(spec, operatorTls))
        const answers = yield* Programs.eventually(askWhoLeads, (leads) => leads.includes(true))
        const leaderIndex = answers.indexOf(true)
        const leaderSpec = specs[leaderIndex]!

        nodes[leaderIndex]!.kill("SIGKILL")
        yield* awaitState(leaderSpec, "DOWN")
        yield* awaitMoreWrites
        nodes[leaderIndex] = yield* serve(leaderSpec)
        yield* awaitState(leaderSpec, "UP")
      }
      areKillsOver = true
    })
    yield* Effect.all([killLeaders, ...writers.map(writeAndVerify)], { concurrency: "unbounded" })
  })
)
