/**
 * The ways into a cluster. Each starts three servers, and has callers that give up as real ones of its kind
 * do.
 */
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

export interface Servers {
  readonly members: ReadonlyArray<Member.Member>
  /** The term of each member. */
  readonly terms: Effect.Effect<ReadonlyArray<number>, BenchFailed>
  readonly run: (load: Callers.Load) => Effect.Effect<ReadonlyArray<Callers.Result>, BenchFailed>
}

export interface Door {
  readonly name: string
  readonly subject: string
  /** The CPU limit of each server. */
  readonly shareOfCore: number
  readonly start: (directory: string) => Effect.Effect<Servers, BenchFailed, Needs>
}

const [nativeClients, httpUsers, pagesPerNode, etcdConnectionsPerNode] = [4, 2000, 100, 4]

const toBenchFailed = ({ message }: { readonly message: string }) => new BenchFailed({ message })

const pick = <A>(all: ReadonlyArray<A>, number: number): A => all[number % all.length]!

const startBank = Effect.fnUntraced(function* (directory: string) {
  NodeFs.mkdirSync(directory, { recursive: true })
  const program = yield* Program.bundleApp(NodePath.join(import.meta.dirname, "BankProcess.ts"), directory)
  const ports = yield* Cluster.reservePorts(9)
  const addresses = ports.map((port) => `127.0.0.1:${port}`)
  const ids = ["n1", "n2", "n3"]
  const peers = Object.fromEntries(ids.map((id, at) => [id, addresses[3 + at]]))
  const endpoints = addresses.slice(6)
  const members = yield* Effect.forEach(ids, (id, at) => {
    const options = {
      nodeId: id,
      members: peers,
      clients: endpoints[at],
      directory: NodePath.join(directory, id)
    }
    return Member.make({
      id,
      command: process.execPath,
      args: [program, `${ports[at]}`, JSON.stringify(options)],
      logFile: NodePath.join(directory, `${id}.log`),
      clientAddress: addresses[at]!,
      hasProbe: true
    })
  })
  yield* Effect.forEach(members, ({ start }) => start, { concurrency: "unbounded" })
  return { members, endpoints, terms: Effect.forEach(members, ({ ask }) => ask<number>("term")) }
})

/** Each node runs a third of the callers. They interrupt their fibers. */
const startMethod = Effect.fnUntraced(function* (directory: string) {
  const bank = yield* startBank(directory)
  const runAt = (load: Callers.Load, member: Member.Member, at: number) => {
    const third = (count: number) => Math.floor((count + at) / 3)
    return member.ask<ReadonlyArray<Callers.Result>>(
      load._tag === "LongTimeouts"
        ? { ...load, callers: third(load.callers) }
        : { ...load, callers: third(load.callers), rates: load.rates.map(third) }
    )
  }
  const run = (load: Callers.Load) =>
    Effect.forEach(bank.members, (member, at) => runAt(load, member, at), { concurrency: "unbounded" }).pipe(
      Effect.map((parts) => parts.flat())
    )
  return { ...bank, run }
})

/** Callers interrupt their fibers. */
const startNative = Effect.fnUntraced(function* (directory: string) {
  const bank = yield* startBank(directory)
  const connect = Layer.build(Layer.fresh(NodeRaft.layerClient(Bank, { endpoints: bank.endpoints })))
  const clients = yield* Effect.replicateEffect(Effect.map(connect, Context.get(Bank)), nativeClients).pipe(
    Effect.mapError(toBenchFailed)
  )
  const call: Callers.Call = (number) =>
    Effect.mapError(pick(clients, number).Transfer(makeTransfer(number)), Callers.toFailure)
  return { ...bank, run: (load: Callers.Load) => Callers.run(call, load) }
})

/** A caller takes an idle connection or opens one, and closes it to give up. */
const startHttp = Effect.fnUntraced(function* (directory: string) {
  const bank = yield* startBank(directory)
  const senders = yield* Effect.forEach(bank.members, ({ clientAddress }) => HttpUsers.make(clientAddress))
  const call: Callers.Call = (number) =>
    pick(senders, number)("/bank/Transfer", `user-${number % httpUsers}`, makeTransfer(number))
  return { ...bank, run: (load: Callers.Load) => Callers.run(call, load) }
})

const startSockets = Effect.fnUntraced(function* (directory: string) {
  const bank = yield* startBank(directory)
  const pages = yield* Effect.forEach(
    Array.from({ length: 3 * pagesPerNode }, (_, at) => at),
    (at) => Pages.make(`ws://${pick(bank.members, at).clientAddress}/bank`, `user-${at}`)
  )
  const call: Callers.Call = (number) => pick(pages, number)("Transfer", makeTransfer(number))
  return { ...bank, run: (load: Callers.Load) => Callers.run(call, load) }
})

/** The statuses RESOURCE_EXHAUSTED and UNAVAILABLE are refusals. */
const toEtcdFailure = ({ message }: { readonly message: string }): Callers.Failure => ({
  outcome: /status (8|14):/.test(message) ? "refused" : "failed",
  message
})

/**
 * Puts of 256 bytes to 1,000 keys. An impatient caller sends its deadline, and cancels its stream, as gRPC's
 * clients do.
 */
const connectEtcd = Effect.fnUntraced(function* (cluster: Cluster.Cluster) {
  yield* Cluster.startAll(cluster)
  const { addressOf, members } = cluster
  const connectAll = (deadlineMillis: number) =>
    Effect.forEach(
      Array.from({ length: 3 * etcdConnectionsPerNode }, (_, at) => addressOf(pick(members, at))),
      (address) => EtcdCalls.connect({ endpoints: [address], deadlineMillis })
    )
  const clients = {
    LongTimeouts: yield* connectAll(60_000),
    Impatient: yield* connectAll(Callers.timeoutMillis)
  }
  const value = new Uint8Array(256)
  const run = (load: Callers.Load) =>
    Callers.run(
      (number, isPatient) =>
        pick(isPatient ? clients.LongTimeouts : clients.Impatient, number)("Put", {
          key: Buffer.from(`key-${number % 1000}`),
          value
        }).pipe(Effect.mapError(toEtcdFailure)),
      load
    )
  const terms = Effect.forEach(clients.LongTimeouts.slice(0, 3), (call) =>
    Effect.map(call("Status", {}), (bytes) => methods.Status.response().decode(bytes).raftTerm)
  )
  return { members, run, terms: Effect.mapError(terms, toBenchFailed) }
})

const startEtcdApi = (directory: string) =>
  Effect.flatMap(RaftCluster.make({ directory, size: 3, hasEtcd: true }), ({ etcd }) => connectEtcd(etcd))

const startEtcd = (directory: string) =>
  EtcdVersion.requireReference.pipe(
    Effect.andThen(EtcdCluster.make({ directory, size: 3 })),
    Effect.flatMap(connectEtcd)
  )

const ours = { subject: "effect-raft", shareOfCore: 0.4 }

export const all: ReadonlyArray<Door> = [
  // First, so that a run without etcd fails at once. A put costs a server little more than it costs the load
  // generator, so these two limits must be lower.
  { subject: "etcd", shareOfCore: 0.1, name: "etcd", start: startEtcd },
  { ...ours, shareOfCore: 0.25, name: "etcd-api", start: startEtcdApi },
  // Its callers run in the servers, so there is no load generator to leave capacity for.
  { ...ours, shareOfCore: 1, name: "method", start: startMethod },
  { ...ours, name: "native", start: startNative },
  // Callers that give up must open new connections, which costs the load generator as much as it costs the
  // servers.
  { ...ours, shareOfCore: 0.3, name: "http", start: startHttp },
  { ...ours, name: "sockets", start: startSockets }
]
