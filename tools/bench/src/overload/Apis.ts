/**
 * The APIs that the overload benchmark (`scenarios/Overload.ts`) measures. The benchmark and its recorded
 * results call each of them a _door_:
 *
 * - `etcd`: etcd itself, for comparison.
 * - `etcd-api`: our implementation of etcd's gRPC API.
 * - `method`: the methods of the `Bank` service, called inside the nodes' own processes.
 * - `native`: `Bank` through our native client.
 * - `http`: `Bank` through HTTP requests.
 * - `sockets`: `Bank` through WebSockets, as web pages call it.
 *
 * Each door starts a cluster of three servers, and runs loads of patient and impatient callers (see
 * `Callers.ts`) against it. A caller that gives up does so in the same way as a real client of that API.
 */
import * as Caller from "@effect-raft/core/Caller"
import * as EtcdCalls from "@effect-raft/cost/EtcdCalls"
import { methods } from "@effect-raft/etcd/internal/protocol/Methods"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Cluster from "../cluster/Cluster.ts"
import * as EtcdCluster from "../cluster/EtcdCluster.ts"
import * as Member from "../cluster/Member.ts"
import * as Program from "../cluster/Program.ts"
import * as RaftCluster from "../cluster/RaftCluster.ts"
import * as EtcdVersion from "../etcd/EtcdVersion.ts"
import { BenchFailed, type Needs } from "../Scenario.ts"
import { Bank, makeTransfer } from "./Bank.ts"
import * as Callers from "./Callers.ts"
import * as HttpUsers from "./HttpUsers.ts"
import * as Pages from "./Pages.ts"

/** A running cluster, together with the clients of one door. */
export interface Servers {
  readonly members: ReadonlyArray<Member.Member>
  /** Reads each member's Raft term, by which the benchmark counts elections. */
  readonly terms: Effect.Effect<ReadonlyArray<number>, BenchFailed>
  /** Runs a load to its end, and returns the result of each call. */
  readonly run: (load: Callers.Load) => Effect.Effect<ReadonlyArray<Callers.Result>, BenchFailed>
}

export interface Door {
  readonly name: string
  /** The system that is measured: "etcd" or "effect-raft". */
  readonly subject: string
  /** The CPU limit of each server, as a fraction of one core. See `CpuLimit.ts`. */
  readonly shareOfCore: number
  /** Starts the servers, with their files in `directory`. They stop when the scope closes. */
  readonly start: (directory: string) => Effect.Effect<Servers, BenchFailed, Needs>
}

// The numbers of clients, users and connections over which the doors spread their calls.
const nativeClients = 4
const httpUsers = 2000
const pagesPerNode = 100
const etcdConnectionsPerNode = 4

const toBenchFailed = ({ message }: { readonly message: string }) => new BenchFailed({ message })

const roundRobin = <A>(items: ReadonlyArray<A>, turn: number): A => items[turn % items.length]!

/**
 * Starts three processes of `BankProcess.ts`. Each member's `clientAddress` is that of its web server, while
 * `endpoints` are the addresses for native clients.
 */
const startBank = Effect.fnUntraced(function* (directory: string) {
  NodeFs.mkdirSync(directory, { recursive: true })
  const program = yield* Program.bundleApp(NodePath.join(import.meta.dirname, "BankProcess.ts"), directory)
  const toAddress = (port: number) => `127.0.0.1:${port}`
  const ports = yield* Cluster.reservePorts(9)
  const webPorts = ports.slice(0, 3)
  const peerAddresses = ports.slice(3, 6).map(toAddress)
  const endpoints = ports.slice(6).map(toAddress)
  const ids = ["n1", "n2", "n3"]
  const peers = Object.fromEntries(ids.map((id, index) => [id, peerAddresses[index]]))
  const members = yield* Effect.forEach(ids, (id, index) => {
    const webPort = webPorts[index]!
    const options = {
      nodeId: id,
      members: peers,
      clients: endpoints[index],
      directory: NodePath.join(directory, id)
    }
    return Member.make({
      id,
      command: process.execPath,
      args: [program, `${webPort}`, JSON.stringify(options)],
      logFile: NodePath.join(directory, `${id}.log`),
      clientAddress: toAddress(webPort),
      // This opens the IPC channel that `ask` uses.
      hasProbe: true
    })
  })
  yield* Effect.forEach(members, ({ start }) => start, { concurrency: "unbounded" })
  return { members, endpoints, terms: Effect.forEach(members, ({ ask }) => ask<number>("term")) }
})

/** Each node runs a third of the load in its own process. A caller gives up by interrupting its fiber. */
const startMethod = Effect.fnUntraced(function* (directory: string) {
  const bank = yield* startBank(directory)
  const runThirdOf = (load: Callers.Load, member: Member.Member, index: number) => {
    // Adding the member's index spreads the remainder, so that the three parts add up to `count`.
    const third = (count: number) => Math.floor((count + index) / 3)
    return member.ask<ReadonlyArray<Callers.Result>>(
      load._tag === "Patient"
        ? { ...load, callers: third(load.callers) }
        : { ...load, callers: third(load.callers), rates: load.rates.map(third) }
    )
  }
  const run = (load: Callers.Load) =>
    Effect.forEach(bank.members, (member, index) => runThirdOf(load, member, index), {
      concurrency: "unbounded"
    }).pipe(Effect.map((parts) => parts.flat()))
  return { ...bank, run }
})

/** The callers share a few native clients. A caller gives up by interrupting its fiber. */
const startNative = Effect.fnUntraced(function* (directory: string) {
  const bank = yield* startBank(directory)
  const connect = Layer.build(Layer.fresh(NodeRaft.layerClient(Bank, { endpoints: bank.endpoints })))
  const clients = yield* Effect.replicateEffect(Effect.map(connect, Context.get(Bank)), nativeClients).pipe(
    Effect.mapError(toBenchFailed)
  )
  const call: Callers.Call = (number) =>
    Effect.mapError(roundRobin(clients, number).Transfer(makeTransfer(number)), Callers.toFailure)
  return { ...bank, run: (load: Callers.Load) => Caller.asServer(Callers.run(call, load)) }
})

/** A caller takes an idle connection or opens a new one, and gives up by closing it. */
const startHttp = Effect.fnUntraced(function* (directory: string) {
  const bank = yield* startBank(directory)
  const senders = yield* Effect.forEach(bank.members, ({ clientAddress }) => HttpUsers.make(clientAddress))
  const call: Callers.Call = (number) =>
    roundRobin(senders, number)("/bank/Transfer", `user-${number % httpUsers}`, makeTransfer(number))
  return { ...bank, run: (load: Callers.Load) => Callers.run(call, load) }
})

/** The callers share the WebSockets of simulated web pages. A caller gives up by sending `Interrupt`. */
const startSockets = Effect.fnUntraced(function* (directory: string) {
  const bank = yield* startBank(directory)
  const pages = yield* Effect.forEach(
    Array.from({ length: 3 * pagesPerNode }, (_, page) => page),
    (page) => Pages.make(`ws://${roundRobin(bank.members, page).clientAddress}/bank`, `user-${page}`)
  )
  const call: Callers.Call = (number) => roundRobin(pages, number)("Transfer", makeTransfer(number))
  return { ...bank, run: (load: Callers.Load) => Callers.run(call, load) }
})

/** Counts the gRPC statuses 8 (RESOURCE_EXHAUSTED) and 14 (UNAVAILABLE) as refusals. */
const toEtcdFailure = ({ message }: { readonly message: string }): Callers.Failure => ({
  outcome: /status (8|14):/.test(message) ? "refused" : "failed",
  message
})

/**
 * Starts a cluster that serves etcd's API, be it ours or etcd's own, and connects to it. Each call puts 256
 * bytes to one of 1,000 keys. As gRPC's clients do, a caller tells the server its deadline, and gives up by
 * cancelling its stream.
 */
const startAndConnectEtcd = Effect.fnUntraced(function* (cluster: Cluster.Cluster) {
  yield* Cluster.startAll(cluster)
  const { addressOf, members } = cluster
  // A client has a fixed deadline, so patient and impatient callers need separate clients.
  const connectAll = (deadlineMillis: number) =>
    Effect.forEach(
      Array.from({ length: 3 * etcdConnectionsPerNode }, (_, index) => addressOf(roundRobin(members, index))),
      (address) => EtcdCalls.connect({ endpoints: [address], deadlineMillis })
    )
  const patientClients = yield* connectAll(60_000)
  const impatientClients = yield* connectAll(Callers.timeoutMillis)

  const value = new Uint8Array(256)
  const put: Callers.Call = (number, isPatient) => {
    const client = roundRobin(isPatient ? patientClients : impatientClients, number)
    const request = { key: Buffer.from(`key-${number % 1000}`), value }
    return client("Put", request).pipe(Effect.mapError(toEtcdFailure))
  }
  const run = (load: Callers.Load) => Callers.run(put, load)

  // The first three clients are connected to one member each.
  const terms = Effect.forEach(patientClients.slice(0, 3), (client) =>
    Effect.map(client("Status", {}), (bytes) => methods.Status.response().decode(bytes).raftTerm)
  )
  return { members, run, terms: Effect.mapError(terms, toBenchFailed) }
})

const startEtcdApi = (directory: string) =>
  Effect.flatMap(RaftCluster.make({ directory, size: 3, hasEtcd: true }), ({ etcd }) =>
    startAndConnectEtcd(etcd)
  )

const startEtcd = (directory: string) =>
  EtcdVersion.requireReference.pipe(
    Effect.andThen(EtcdCluster.make({ directory, size: 3 })),
    Effect.flatMap(startAndConnectEtcd)
  )

const ours = { subject: "effect-raft", shareOfCore: 0.4 }

/**
 * The doors, in the order in which they are measured.
 *
 * The callers run on the same host as the servers. So each CPU limit must be low enough for the callers to
 * offer three times what the servers can answer. The more a call costs the caller, compared with the server,
 * the lower the limit has to be.
 */
export const all: ReadonlyArray<Door> = [
  // etcd comes first, so that a run fails at once if etcd is missing. A put costs a server little more than
  // it costs the caller, so the two doors with etcd's API have the lowest limits.
  { subject: "etcd", shareOfCore: 0.1, name: "etcd", start: startEtcd },
  { ...ours, shareOfCore: 0.25, name: "etcd-api", start: startEtcdApi },
  // These callers run inside the servers, so no CPU time has to be left for another process.
  { ...ours, shareOfCore: 1, name: "method", start: startMethod },
  { ...ours, name: "native", start: startNative },
  // Each caller that gives up closes its connection. Opening a new one costs the callers as much as it costs
  // the servers.
  { ...ours, shareOfCore: 0.3, name: "http", start: startHttp },
  { ...ours, name: "sockets", start: startSockets }
]
