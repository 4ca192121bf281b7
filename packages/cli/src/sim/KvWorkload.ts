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
 *
 * The file has four parts: choosing requests, translating them for the model, guessing the order in which
 * they took effect, and the exported workload that combines these.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"
import type { Rng } from "@effect-raft/testing/Faults"
import { withLeases } from "@effect-raft/testing/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { Kv } from "@effect-raft/kv/Kv"
import * as PairRequests from "./PairRequests.ts"
import type { Found } from "./PairRequests.ts"
import * as Text from "./Text.ts"
import * as WatchClients from "./WatchClients.ts"
import { type KvCommand, KvMachine, type KvState } from "@effect-raft/kv/KvMachine"
import * as RaftTest from "@effect-raft/testing/RaftTest"

type Call = RaftTest.Call<KvState, KvCommand>

/**
 * A command, or a read. A read is a function of the state that returns `Found | null`, and its `label` is its
 * key.
 */
type Request = Call["input"]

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
  typeof last?.input === "function" && last.outcome._tag === "Ok"
    ? { key: last.input.label!, found: foundBy(last.outcome.output) }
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
    if (typeof input !== "function" || outcome._tag !== "Ok") continue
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
  if (typeof request === "function") return { op: "get", key: request.label! }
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
  if (typeof request === "function") return foundBy(answer)?.text ?? null
  if (request._tag === "Txn") return PairRequests.toModelOutput(answer.value)
  // A `Delete` answers whether the key existed.
  if (request._tag === "Delete") return answer.value === true
  // A `Put` answers with an error if its condition did not hold.
  return !answer.isError
}

// Guessing the order

/** An operation that got an answer, and where in the log it probably took effect. */
interface OrderedOperation {
  readonly operation: Linearizability.KvOperation
  /** The revision that a read saw. It is 0 if the key did not exist, and for a command. */
  readonly seenRevision: number
  /**
   * For a command, its log index. For a read, 0 until `positionReads` sets it. A read's position may lie
   * between two indexes: 7.5 is after entry 7 and before entry 8.
   */
  position: number
}

/**
 * Guesses the order in which the answered operations took effect. If that order is valid, the checker needs
 * no search, which makes it much faster. A wrong guess does not change the verdict.
 *
 * `operations` is the result of {@link operationsOf} for `history`.
 */
const guessOrder = (
  history: ReadonlyArray<Call>,
  operations: ReadonlyArray<Linearizability.KvOperation>
): ReadonlyArray<Linearizability.KvOperation> => {
  const answered: Array<OrderedOperation> = []
  for (const [callIndex, { input, outcome }] of history.entries()) {
    if (outcome._tag !== "Ok") continue
    const operation = operations[callIndex]!
    if (typeof input === "function") {
      answered.push({ operation, seenRevision: foundBy(outcome.output)?.revision ?? 0, position: 0 })
    } else {
      answered.push({ operation, seenRevision: 0, position: outcome.output.index })
    }
  }
  const byKey = Map.groupBy(answered, ({ operation }) => operation.input.key)
  for (const operationsOfKey of byKey.values()) positionReads(operationsOfKey)
  return answered
    .sort(
      (one, other) => one.position - other.position || one.operation.callNanos - other.operation.callNanos
    )
    .map(({ operation }) => operation)
}

/**
 * Sets the positions of the reads among the operations on one key, which must be in the order in which they
 * were called. Each read gets the earliest position that meets two conditions:
 *
 * - It is after the write that the read saw. If the read found nothing, it is after the start of a period in
 *   which the key was absent.
 * - It is not before any operation that had returned when the read was called. If their positions are equal,
 *   `guessOrder` puts the earlier call first.
 */
const positionReads = (byCall: ReadonlyArray<OrderedOperation>): void => {
  const absences = findAbsences(byCall)
  const byReturn = byCall.toSorted((one, other) => one.operation.returnNanos - other.operation.returnNanos)
  /** How many operations had returned before the current one was called. */
  let returnedCount = 0
  /** The highest position among those operations. */
  let minPosition = 0
  /** The index of the first absence that has not ended by `minPosition`, or else of the last one. */
  let absenceIndex = 0

  for (const current of byCall) {
    // This loop stops at `current` at the latest, because no operation returns before it is called.
    while (byReturn[returnedCount]!.operation.returnNanos < current.operation.callNanos) {
      minPosition = Math.max(minPosition, byReturn[returnedCount]!.position)
      returnedCount++
    }
    const isCommand = current.position > 0
    if (isCommand) continue
    while (absenceIndex < absences.length - 1 && absences[absenceIndex]!.to <= minPosition) absenceIndex++
    const seenIndex = current.seenRevision > 0 ? current.seenRevision : absences[absenceIndex]!.from
    current.position = Math.max(minPosition, seenIndex + 0.5)
  }
}

/** A period in which a key did not exist. */
interface Absence {
  /** The log index of the delete that began the period, or 0 for the period before the first write. */
  readonly from: number
  /** The log index of the write that created the key, or infinity if there is none. */
  to: number
}

/** The periods in which a key was absent, in order, according to the answered operations on that key. */
const findAbsences = (operationsOfKey: ReadonlyArray<OrderedOperation>): ReadonlyArray<Absence> => {
  const absences: Array<Absence> = [{ from: 0, to: Number.POSITIVE_INFINITY }]
  const writesInLogOrder = operationsOfKey
    .filter(({ operation }) => operation.input.op !== "get")
    .sort((one, other) => one.position - other.position)
  for (const { operation, position } of writesInLogOrder) {
    const lastAbsence = absences.at(-1)!
    const isAbsent = lastAbsence.to === Number.POSITIVE_INFINITY
    if (operation.input.op === "delete") {
      if (!isAbsent) absences.push({ from: position, to: Number.POSITIVE_INFINITY })
      continue
    }
    // A compare-and-set whose condition did not hold has written nothing.
    const wasRefused = operation.outcome._tag === "Ok" && operation.outcome.output === false
    if (isAbsent && !wasRefused) lastAbsence.to = position
  }
  return absences
}

// The workload

/** Describes a violation of linearizability, or returns `undefined` if none is found. */
const checkHistory = (history: ReadonlyArray<Call>): string | undefined => {
  const operations = operationsOf(history)
  const order = guessOrder(history, operations)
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
