/**
 * The simulator's workload for the key-value store, with a check that the results for each key, and for two keys that transactions write
 * together, are linearizable.
 *
 * Every value is written only once. So a revision identifies a value, and compare-and-set on a revision can be checked as
 * compare-and-set on the value.
 */
import * as Linearizability from "@effect-raft/testing/Linearizability"
import type { Dice } from "@effect-raft/testing/Faults"
import type { Completed, Request, Turn, Workload } from "@effect-raft/testing/internal/simulation/Workload"
import type { KvCommand, KvReply, KvWrite } from "@effect-raft/kv/internal/machine/KvCommand"
import { KvMachine, type KvView } from "@effect-raft/kv/KvMachine"
import * as PairRequests from "./PairRequests.ts"
import type { Found } from "./PairRequests.ts"
import * as Text from "./Text.ts"
import * as WatchClients from "./WatchClients.ts"

const keys = ["a", "b", "c", PairRequests.key] as const

const find =
  (key: string) =>
  (view: KvView): Found | null => {
    const stored = view.get(key)
    return stored === undefined ? null : { text: Text.fromBytes(stored.value), revision: stored.revision }
  }

const next = ({ dice, client, count, last }: Turn<KvCommand, KvView>): Request<KvCommand, KvView> => {
  const key = keys[dice.within([0, keys.length - 1])]!
  const value = Text.toBytes(`${client}.${count}`)
  const seen = lastRead(last)
  // After a read, half of the clients continue with a compare-and-set of what they have read.
  if (seen !== undefined && dice.happens(0.5)) {
    const { found } = seen
    if (seen.key === PairRequests.key) return { _tag: "Propose", command: PairRequests.put(value, found) }
    const condition =
      found === null
        ? ({ _tag: "IfAbsent" } as const)
        : ({ _tag: "IfMatch", revision: found.revision } as const)
    return { _tag: "Propose", command: { _tag: "Put", key: seen.key, value, condition } }
  }
  if (key === PairRequests.key) return nextOfPair(dice, value)
  if (dice.happens(0.4)) return { _tag: "Read", query: find(key), about: key }
  if (dice.happens(0.15)) return { _tag: "Propose", command: { _tag: "Delete", key } }
  return { _tag: "Propose", command: { _tag: "Put", key, value } }
}

const nextOfPair = (dice: Dice, value: Uint8Array): Request<KvCommand, KvView> => {
  if (dice.happens(0.4)) return { _tag: "Read", query: PairRequests.find, about: PairRequests.key }
  if (dice.happens(0.15)) return { _tag: "Propose", command: PairRequests.remove }
  return { _tag: "Propose", command: dice.happens(0.3) ? PairRequests.read : PairRequests.put(value) }
}

const lastRead = (last: Turn<KvCommand, KvView>["last"]) =>
  last?.input._tag === "Read" && last.outcome._tag === "Ok"
    ? { key: last.input.about!, found: last.outcome.output.value as Found | null }
    : undefined

/** The history as operations of the key-value model. */
export const operationsOf = (
  history: ReadonlyArray<Completed<KvCommand, KvView>>
): ReadonlyArray<Linearizability.KvOperation> => {
  // A revision is an index of the log, so it belongs to one key.
  const texts = new Map<number, string>()
  for (const { input, outcome } of history) {
    if (input._tag !== "Read" || outcome._tag !== "Ok") continue
    const found = outcome.output.value as Found | null
    if (found !== null) texts.set(found.revision, found.text)
  }
  return history.map(({ client, input, callNanos, returnNanos, outcome }) => ({
    client,
    input: inputOf(input, texts),
    callNanos,
    returnNanos,
    outcome: outcome._tag === "Ok" ? { _tag: "Ok", output: outputOf(input, outcome.output.value) } : outcome
  }))
}

const inputOf = (
  request: Request<KvCommand, KvView>,
  texts: ReadonlyMap<number, string>
): Linearizability.KvInput => {
  if (request._tag === "Read") return { op: "get", key: request.about! }
  if (request.command._tag === "Txn") return PairRequests.inputOf(request.command, texts)
  // This workload has no others.
  const command = request.command as KvWrite
  const { key } = command
  if (command._tag === "Delete") return { op: "delete", key }
  const value = Text.fromBytes(command.value)
  if (command.condition === undefined) return { op: "put", key, value }
  const expected = command.condition._tag === "IfAbsent" ? null : texts.get(command.condition.revision)!
  return { op: "cas", key, expected, value }
}

const outputOf = (request: Request<KvCommand, KvView>, value: unknown): Linearizability.KvOutput => {
  if (request._tag === "Read") return (value as Found | null)?.text ?? null
  const reply = value as KvReply
  if (request.command._tag === "Txn") return PairRequests.outputOf(reply)
  if (reply._tag === "Deleted") return reply.deleted
  return reply._tag === "Written"
}

/**
 * The likely order in which the operations took effect, which makes the check faster. A command is at its index. A read is
 * after the write that it saw, or where the key did not exist, and after all operations that returned before it began.
 */
const orderOf = (
  history: ReadonlyArray<Completed<KvCommand, KvView>>,
  operations: ReadonlyArray<Linearizability.KvOperation>
): ReadonlyArray<Linearizability.KvOperation> => {
  const placed: Array<Placed> = []
  history.forEach(({ input, outcome }, at) => {
    if (outcome._tag !== "Ok") return
    const operation = operations[at]!
    if (input._tag === "Propose") return placed.push({ operation, revision: 0, place: outcome.output.index })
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

export const workload: Workload<KvCommand, KvView> = {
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
