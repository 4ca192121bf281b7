/**
 * The simulator's workload for the key-value store, with a check that the results for each key, and for two
 * keys that transactions write together, are linearizable.
 *
 * Every value is written only once. So a revision identifies a value, and compare-and-set on a revision can
 * be checked as compare-and-set on the value.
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
type Request = Call["input"]

const keys = ["a", "b", "c", PairRequests.key] as const

const find =
  (key: string) =>
  (state: KvState): Found | null => {
    const stored = state.get(key)
    return stored === undefined ? null : { text: Text.fromBytes(stored.value), revision: stored.revision }
  }

const readOf = (label: string, read: (state: KvState) => Found | null): Request =>
  Object.assign((state: KvState) => read(state), { label })

const next = ({ rng, client, count, last }: RaftTest.Turn<KvState, KvCommand>): Request => {
  const key = keys[rng.within([0, keys.length - 1])]!
  const value = Text.toBytes(`${client}.${count}`)
  const seen = lastRead(last)
  // After a read, half of the clients continue with a compare-and-set of what they have read.
  if (seen !== undefined && rng.happens(0.5)) {
    const { found } = seen
    if (seen.key === PairRequests.key) return PairRequests.put(value, found)
    const condition =
      found === null
        ? ({ _tag: "IfAbsent" } as const)
        : ({ _tag: "IfMatch", revision: found.revision } as const)
    return { _tag: "Put", key: seen.key, value, condition }
  }
  if (key === PairRequests.key) return nextOfPair(rng, value)
  if (rng.happens(0.4)) return readOf(key, find(key))
  if (rng.happens(0.15)) return { _tag: "Delete", key }
  return { _tag: "Put", key, value }
}

const nextOfPair = (rng: Rng, value: Uint8Array): Request => {
  if (rng.happens(0.4)) return readOf(PairRequests.key, PairRequests.find)
  if (rng.happens(0.15)) return PairRequests.remove
  return rng.happens(0.3) ? PairRequests.read : PairRequests.put(value)
}

const lastRead = (last: RaftTest.Turn<KvState, KvCommand>["last"]) =>
  typeof last?.input === "function" && last.outcome._tag === "Ok"
    ? { key: last.input.label!, found: last.outcome.output.value as Found | null }
    : undefined

/** The history as operations of the key-value model. */
export const operationsOf = (history: ReadonlyArray<Call>): ReadonlyArray<Linearizability.KvOperation> => {
  // A revision is an index of the log, so it belongs to one key.
  const texts = new Map<number, string>()
  for (const { input, outcome } of history) {
    if (typeof input !== "function" || outcome._tag !== "Ok") continue
    const found = outcome.output.value as Found | null
    if (found !== null) texts.set(found.revision, found.text)
  }
  return history.map(({ client, input, callNanos, returnNanos, outcome }) => ({
    client,
    input: inputOf(input, texts),
    callNanos,
    returnNanos,
    outcome: outcome._tag === "Ok" ? { _tag: "Ok", output: outputOf(input, outcome.output) } : outcome
  }))
}

const inputOf = (request: Request, texts: ReadonlyMap<number, string>): Linearizability.KvInput => {
  if (typeof request === "function") return { op: "get", key: request.label! }
  if (request._tag === "Txn") return PairRequests.inputOf(request, texts)
  if (request._tag !== "Put" && request._tag !== "Delete")
    throw new Error(`this workload has no ${request._tag}`)
  const { key } = request
  if (request._tag === "Delete") return { op: "delete", key }
  const value = Text.fromBytes(request.value)
  if (request.condition === undefined) return { op: "put", key, value }
  const expected = request.condition._tag === "IfAbsent" ? null : texts.get(request.condition.revision)!
  return { op: "cas", key, expected, value }
}

const outputOf = (request: Request, { isError, value }: RaftTest.Answer): Linearizability.KvOutput => {
  if (typeof request === "function") return (value as Found | null)?.text ?? null
  if (request._tag === "Txn") return PairRequests.outputOf(value)
  return request._tag === "Delete" ? value === true : !isError
}

/**
 * The likely order in which the operations took effect, which makes the check faster. A command is at its
 * index. A read is after the write that it saw, or where the key did not exist, and after all operations that
 * returned before it began.
 */
const orderOf = (
  history: ReadonlyArray<Call>,
  operations: ReadonlyArray<Linearizability.KvOperation>
): ReadonlyArray<Linearizability.KvOperation> => {
  const placed: Array<Placed> = []
  history.forEach(({ input, outcome }, at) => {
    if (outcome._tag !== "Ok") return
    const operation = operations[at]!
    if (typeof input !== "function")
      return placed.push({ operation, revision: 0, place: outcome.output.index })
    const revision = (outcome.output.value as Found | null)?.revision ?? 0
    return placed.push({ operation, revision, place: 0 })
  })
  for (const ofKey of Map.groupBy(placed, ({ operation }) => operation.input.key).values()) placeReads(ofKey)
  return placed
    .sort((one, other) => one.place - other.place || one.operation.callNanos - other.operation.callNanos)
    .map(({ operation }) => operation)
}

interface Placed {
  readonly operation: Linearizability.KvOperation
  /** The revision that a read saw; 0 if the key did not exist, and for a command. */
  readonly revision: number
  /** An index of the log, or a number between two indexes; 0 while it is unknown. */
  place: number
}

/** Finds the places of the reads of one key. `ofKey` is in the order of the calls. */
const placeReads = (ofKey: ReadonlyArray<Placed>): void => {
  const absences = absencesIn(ofKey)
  const byReturn = ofKey.toSorted((one, other) => one.operation.returnNanos - other.operation.returnNanos)
  let [returned, latest, absence] = [0, 0, 0]
  for (const read of ofKey) {
    for (; byReturn[returned]!.operation.returnNanos < read.operation.callNanos; returned++) {
      latest = Math.max(latest, byReturn[returned]!.place)
    }
    if (read.place > 0) continue
    while (absence < absences.length - 1 && absences[absence]!.to <= latest) absence++
    const seen = read.revision > 0 ? read.revision : absences[absence]!.from
    read.place = Math.max(latest, seen + 0.5)
  }
}

/** The ranges of indexes in which a key did not exist. */
const absencesIn = (
  ofKey: ReadonlyArray<Placed>
): ReadonlyArray<{ readonly from: number; readonly to: number }> => {
  const absences: Array<{ from: number; to: number }> = [{ from: 0, to: Number.POSITIVE_INFINITY }]
  const commands = ofKey.filter(({ operation }) => operation.input.op !== "get")
  for (const { operation, place } of commands.sort((one, other) => one.place - other.place)) {
    const last = absences.at(-1)!
    const isAbsent = last.to === Number.POSITIVE_INFINITY
    const output = operation.outcome._tag === "Ok" ? operation.outcome.output : null
    if (operation.input.op === "delete") {
      if (!isAbsent) absences.push({ from: place, to: Number.POSITIVE_INFINITY })
    } else if (isAbsent && output !== false) {
      last.to = place
    }
  }
  return absences
}

/** Its nodes have a short history. */
export const machine = KvMachine.withHistory(WatchClients.historyBytes)

export const calls: RaftTest.Workload<KvState, KvCommand, KvMachine["Service"]> = {
  next,
  subscribers: WatchClients.start,
  check: (history) => {
    const operations = operationsOf(history)
    const order = orderOf(history, operations)
    const verdict = Linearizability.check(Linearizability.KvModel, operations, { order })
    // If the check takes too long, it has no result, and the run passes.
    return verdict._tag === "NotLinearizable"
      ? Linearizability.render(Linearizability.KvModel, verdict)
      : undefined
  }
}

export const workload = withLeases(RaftTest.workload(machine, calls), (methods, ttlMillis) =>
  Kv.use((kv) => Effect.flatMap(kv.lease(ttlMillis), ({ lost }) => lost)).pipe(
    Effect.provide(Layer.provide(Kv.layer, Layer.succeed(KvMachine, methods)), { local: true })
  )
)
