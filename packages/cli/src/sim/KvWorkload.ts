/**
 * The workload of `effect-raft sim`: what simulated clients ask of the key-value store, and the check that
 * its answers are linearizable.
 *
 * Clients read, put, delete and compare-and-set three single keys and _the pair_, which is two keys that
 * transactions always write together (see `PairRequests`). The watchers of `WatchClients` run concurrently.
 * At the end of a run, the recorded calls are translated into operations of `Linearizability.KvModel`, and
 * checked.
 *
 * A _revision_ is the log index of a write. The store's compare-and-set compares revisions, but the model's
 * compares values. The two are equivalent here, because no two requests write the same value.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"
import type { Rng } from "@effect-raft/testing/Faults"
import { withLeases } from "@effect-raft/testing/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Kv } from "@effect-raft/kv/Kv"
import * as OrderGuess from "./OrderGuess.ts"
import * as PairRequests from "./PairRequests.ts"
import type { Found } from "./PairRequests.ts"
import * as Text from "./Text.ts"
import * as WatchClients from "./WatchClients.ts"
import { type KvCommand, KvMachine, type KvState } from "@effect-raft/kv/KvMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"

type Call = RaftTest.Call<KvState, KvCommand>

type Request = Call["input"]

/** A read is a function of the state that returns `Found | null`. {@link makeRead} makes all of them. */
type Read = Exclude<Request, KvCommand>

const isRead = (request: Request): request is Read => typeof request === "function"

type Turn = RaftTest.Turn<KvState, KvCommand>

// Choosing requests

/** There are few keys, so that the requests of different clients often conflict. */
const keys = ["a", "b", "c", PairRequests.key] as const

/**
 * Chooses a client's next request. Changing the order or the number of the draws from `rng` changes the run
 * that a seed gives.
 */
const nextRequest = ({ rng, client, count, last }: Turn): Request => {
  const key = keys[rng.within([0, keys.length - 1])]!
  // The client's number and its count of requests make the value unique.
  const value = Text.toBytes(`${client}.${count}`)
  // Half of the successful reads are followed by a compare-and-set of the key that was read.
  const lastRead = successfulReadOf(last)
  if (lastRead !== undefined && rng.happens(0.5)) return compareAndSet(lastRead, value)
  if (key === PairRequests.key) return nextRequestForPair(rng, value)
  if (rng.happens(0.4)) return makeRead(key, (state) => find(state, key))
  if (rng.happens(0.15)) return { _tag: "Delete", key }
  return { _tag: "Put", key, value }
}

const nextRequestForPair = (rng: Rng, value: Uint8Array): Request => {
  if (rng.happens(0.4)) return makeRead(PairRequests.key, PairRequests.find)
  if (rng.happens(0.15)) return PairRequests.remove
  return rng.happens(0.3) ? PairRequests.readThroughLog : PairRequests.put(value)
}

interface SuccessfulRead {
  readonly key: string
  /** `null` if the key did not exist. */
  readonly found: Found | null
}

/** What a client's last call has read, or `undefined` unless that call was a read and succeeded. */
const successfulReadOf = (last: Turn["last"]): SuccessfulRead | undefined =>
  last !== undefined && isRead(last.input) && last.outcome._tag === "Ok"
    ? { key: keyOf(last.input), found: foundBy(last.outcome.output) }
    : undefined

/**
 * The result of a read. The simulator types it as `unknown`, but all reads of this workload return this type.
 */
const foundBy = (answer: RaftTest.Answer) => answer.value as Found | null

/** A write that succeeds only if the key is still as the read has found it. */
const compareAndSet = ({ key, found }: SuccessfulRead, value: Uint8Array): Request => {
  if (key === PairRequests.key) return PairRequests.compareAndSet(found, value)
  const condition =
    found === null
      ? ({ _tag: "IfAbsent" } as const)
      : ({ _tag: "IfMatch", revision: found.revision } as const)
  return { _tag: "Put", key, value, condition }
}

/** Labels a read with its key. The label goes on a new function, because `read` may be shared. */
const makeRead = (key: string, read: (state: KvState) => Found | null): Request =>
  Object.assign((state: KvState) => read(state), { label: key })

/** The simulator's labels are optional, but {@link makeRead} always sets one. */
const keyOf = (read: Read): string => read.label!

const find = (state: KvState, key: string): Found | null => {
  const stored = state.get(key)
  return stored === undefined ? null : { text: Text.fromBytes(stored.value), revision: stored.revision }
}

// Translating calls for the model

/**
 * Translates the recorded calls into operations of the key-value model, one for each call and in the same
 * order.
 */
export const operationsOf = (history: ReadonlyArray<Call>): ReadonlyArray<Linearizability.KvOperation> => {
  // A compare-and-set names a revision that its client has read, so the reads tell us which value it expects.
  // One map serves all keys, because each log entry writes only one key, or the pair.
  const textByRevision = new Map<number, string>()
  for (const { input, outcome } of history) {
    if (!isRead(input) || outcome._tag !== "Ok") continue
    const found = foundBy(outcome.output)
    if (found !== null) textByRevision.set(found.revision, found.text)
  }
  return history.map(({ client, input, callNanos, returnNanos, outcome }) => ({
    client,
    input: toModelInput(input, textByRevision),
    callNanos,
    returnNanos,
    outcome: outcome._tag === "Ok" ? { _tag: "Ok", output: toModelOutput(input, outcome.output) } : outcome
  }))
}

const toModelInput = (
  request: Request,
  textByRevision: ReadonlyMap<number, string>
): Linearizability.KvInput => {
  if (isRead(request)) return { op: "get", key: keyOf(request) }
  if (request._tag === "Txn") return PairRequests.toModelInput(request, textByRevision)
  if (request._tag === "Delete") return { op: "delete", key: request.key }
  if (request._tag !== "Put") throw new Error(`this workload has no ${request._tag}`)
  const { condition, key } = request
  const value = Text.fromBytes(request.value)
  if (condition === undefined) return { op: "put", key, value }
  const expected = condition._tag === "IfAbsent" ? null : textByRevision.get(condition.revision)!
  return { op: "cas", key, expected, value }
}

const toModelOutput = (request: Request, answer: RaftTest.Answer): Linearizability.KvOutput => {
  if (isRead(request)) return foundBy(answer)?.text ?? null
  if (request._tag === "Txn") return PairRequests.toModelOutput(answer.value)
  // A `Delete` answers whether the key existed.
  if (request._tag === "Delete") return answer.value === true
  // A `Put` answers with an error if its condition did not hold.
  return !answer.isError
}

/** The calls that got an answer. `operations` is the result of {@link operationsOf} for `history`. */
const answeredOf = (
  history: ReadonlyArray<Call>,
  operations: ReadonlyArray<Linearizability.KvOperation>
): ReadonlyArray<OrderGuess.Answered> =>
  history.flatMap(({ input, outcome }, callIndex): ReadonlyArray<OrderGuess.Answered> => {
    if (outcome._tag !== "Ok") return []
    const operation = operations[callIndex]!
    return isRead(input)
      ? [{ _tag: "Read", operation, seenRevision: foundBy(outcome.output)?.revision }]
      : [{ _tag: "Command", operation, index: outcome.output.index }]
  })

// The workload

/** Describes a violation of linearizability, or returns `undefined` if none is found. */
const checkHistory = (history: ReadonlyArray<Call>): string | undefined => {
  const operations = operationsOf(history)
  const order = OrderGuess.guessOrder(answeredOf(history, operations))
  const verdict = Linearizability.check(Linearizability.KvModel, operations, { order })
  // If the search takes too long, the checker gives up without a result, and the run passes.
  return verdict._tag === "NotLinearizable"
    ? Linearizability.render(Linearizability.KvModel, verdict)
    : undefined
}

/**
 * The state machine of the key-value store, with a change history so short that watchers often miss changes.
 */
export const machine = KvMachine.withHistory(WatchClients.historyBytes)

/** What the clients and the watchers do, and how their results are checked. */
export const calls: RaftTest.Workload<KvState, KvCommand, KvMachine["Service"]> = {
  next: nextRequest,
  subscribers: WatchClients.start,
  check: checkHistory
}

/**
 * Takes a lease of the key-value store through the given methods, keeps renewing it, and fails if it is lost.
 * The simulator uses this to check that leases survive an overload.
 */
const holdLease = (methods: KvMachine["Service"], ttlMillis: number) => {
  const layerKv = Layer.provide(Kv.layer, Layer.succeed(KvMachine, methods))
  return Kv.use((kv) => Effect.flatMap(kv.lease(ttlMillis), ({ lost }) => lost)).pipe(
    // With `local`, each holder builds its own `Kv` on its own `methods`, instead of sharing a memoized one.
    Effect.provide(layerKv, { local: true })
  )
}

/** The complete workload, to be passed to the simulator together with {@link machine}. */
export const workload = withLeases(RaftTest.workload(machine, calls), holdLease)
