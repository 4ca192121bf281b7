/**
 * The service `Kv`, made of the methods of its state machine. It checks all arguments, so that errors say
 * which is invalid.
 */
import { OutcomeUnknown } from "@effect-raft/core/RaftError"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as KvError from "../KvError.ts"
import type { KvMachine } from "../KvMachine.ts"
import * as Txn from "../Txn.ts"
import * as Arguments from "./Arguments.ts"
import * as Errors from "./Errors.ts"
import * as LeaseHolder from "./LeaseHolder.ts"
import type { CompareAndSetResult, Store } from "./Store.ts"
import * as TxnResults from "./TxnResults.ts"
import * as WatchStreams from "./WatchStreams.ts"
import type { Condition } from "./machine/KeyCommand.ts"
import { validate as validateRange, type RangeAnswer } from "./machine/RangeRequest.ts"
import * as TxnCommand from "./machine/TxnCommand.ts"
import { isStateRevision } from "./store/Entry.ts"
import * as KeyRange from "./store/KeyRange.ts"
import * as KvKey from "./store/KvKey.ts"

export const make = (machine: KvMachine["Service"], maxValueBytes: number): Store => {
  const leases = LeaseHolder.operations(machine)

  const put: Store["put"] = (key, value, options) => {
    const problem = KvKey.validate(key)
    if (problem !== undefined) return Errors.invalidKey(problem)
    const bytes = value.byteLength
    if (bytes > maxValueBytes)
      return Errors.refuse(new KvError.ValueTooLarge({ bytes, maxBytes: maxValueBytes }))
    if (options === undefined) return Errors.write(machine.Put({ key, value }), bytes)
    return Effect.flatMapEager(Arguments.decode("put", Arguments.put, options), (valid) => {
      const { lease } = valid
      const condition = conditionOf(valid)
      const payload = condition === undefined ? { key, value } : { key, value, condition }
      return Errors.write(machine.Put(lease === undefined ? payload : { ...payload, lease }), bytes)
    })
  }

  const range: Store["range"] = Effect.fnUntraced(function* (range, given) {
    yield* Arguments.checkRange("range", range)
    const { consistency, revision, ...options } = yield* Arguments.decode("range", Arguments.range, given)
    const request = TxnResults.toRequest(range, options)
    const invalid = validateRange(request)
    if (invalid !== undefined) return yield* Errors.invalidRequest(invalid)
    const query = revision === undefined ? request : { ...request, revision }
    return yield* entriesOrFailure(
      yield* Errors.read(machine.Range(query, consistency && { consistency })),
      revision
    )
  })

  const txn: Store["txn"] = <
    const Then extends ReadonlyArray<Txn.Operation>,
    const Else extends ReadonlyArray<Txn.Operation>
  >(
    parts: Txn.Txn<Then, Else>,
    options?: Parameters<Store["txn"]>[1]
  ) =>
    Effect.flatMap(checkTxn(parts, options), () => {
      const payload = { if: parts.if ?? [], then: parts.then ?? [], else: parts.else ?? [] }
      const problem = TxnCommand.validate(payload)
      if (problem !== undefined) return Errors.invalidRequest(problem)
      const call: Effect.Effect<
        TxnCommand.TxnDone,
        KvError.KvError<KvError.TxnReason>
      > = TxnCommand.isReadOnly(payload)
        ? Errors.read(machine.ReadTxn(payload, options))
        : Errors.write(machine.Txn(payload))
      return Effect.map(call, (done) => ({
        ...TxnResults.toTxnResult<Then, Else>(done),
        revision: done.revision
      }))
    })

  return {
    maxValueBytes,
    put,
    range,
    txn,
    get: (key, options) => {
      const problem = KvKey.validate(key)
      if (problem !== undefined) return Errors.invalidKey(problem)
      return Effect.mapBoth(machine.Get({ key }, options), {
        onSuccess: Option.fromNullOr,
        onFailure: Errors.ofRead
      })
    },
    delete: (key, options) => {
      const problem = KvKey.validate(key)
      if (problem !== undefined) return Errors.invalidKey(problem)
      return Effect.flatMapEager(
        Arguments.decode("delete", Arguments.remove, options),
        ({ ifMatch: revision }) =>
          Errors.write(
            machine.Delete(
              revision === undefined ? { key } : { key, condition: { _tag: "IfMatch", revision } }
            )
          )
      )
    },
    deleteAll: Effect.fnUntraced(
      function* (keys) {
        yield* Arguments.checkRange("deleteAll", keys)
        let rest = KeyRange.from(keys)
        let removed = 0
        while (true) {
          // A page of long keys ends earlier.
          const { next } = yield* afterRemoving(removed, range(rest, { limit: keysOfStep, keysOnly: true }))
          const step = next === null ? rest : { from: rest.from, to: next.from }
          const { results } = yield* afterRemoving(removed, txn({ then: [Txn.delete(step)] }))
          removed += results[0]?.count ?? 0
          if (next === null) return removed
          rest = next
        }
      },
      Errors.ruleOut(
        "Compacted",
        "FutureRevision",
        "ResultTooLarge",
        "KeyNotFound",
        "LeaseNotFound",
        "LeaseFull"
      )
    ),
    compact: (revision) =>
      isStateRevision(revision)
        ? Errors.write(machine.Compact({ revision }))
        : Errors.invalidRevision(revision),
    compareAndSet: (key, options) =>
      Arguments.decode("compareAndSet", Arguments.compareAndSet, options).pipe(
        Effect.flatMap(({ expected, value }) =>
          put(key, value, expected === null ? { ifAbsent: true } : { ifMatch: expected })
        ),
        Effect.map((revision): CompareAndSetResult => ({ swapped: true, revision })),
        Effect.catchReason("KvError", "ConditionFailed", ({ revision }) =>
          Effect.succeed<CompareAndSetResult>({ swapped: false, revision })
        ),
        Errors.ruleOut("ConditionFailed", "LeaseNotFound", "LeaseFull")
      ),
    watch: (range, options) => WatchStreams.watch(machine, range, options),
    follow: (range, options) => WatchStreams.follow(machine, range, options),
    entries: (range) => WatchStreams.entries(machine, range),
    lease: (ttl) => LeaseHolder.hold(LeaseHolder.operations(machine, { failFast: true }), ttl),
    leases
  }
}

const checkTxn = (parts: unknown, options: unknown) =>
  Effect.andThen(
    Arguments.decode("txn", Arguments.txnParts, parts, "txn"),
    Arguments.decode("txn", Arguments.txn, options)
  )

/**
 * The most keys that a step of `deleteAll` removes, if no others are created meanwhile. Few, because a step
 * delays other commands.
 */
const keysOfStep = 2048

/** Once a step of `deleteAll` has removed keys, no later failure may say that the call had no effect. */
const afterRemoving = <A, R extends KvError.KvErrorReason>(
  removed: number,
  step: Effect.Effect<A, KvError.KvError<R>>
): Effect.Effect<A, KvError.KvError<R | OutcomeUnknown>> =>
  removed === 0
    ? step
    : Effect.catch(step, ({ message }) =>
        Errors.fail(new OutcomeUnknown({ detail: `${removed} keys were removed, and then: ${message}` }))
      )

const entriesOrFailure = (
  answer: RangeAnswer,
  revision = 0
): Effect.Effect<Txn.RangeResult, KvError.KvError<KvError.Compacted | KvError.FutureRevision>> => {
  if (answer._tag === "Entries") return Effect.succeed(TxnResults.toRangeResult(answer))
  const { oldest, revision: current } = answer
  return Errors.fail(
    revision > current
      ? new KvError.FutureRevision({ revision, current })
      : new KvError.Compacted({ oldest, newest: current })
  )
}

const conditionOf = (options: typeof Arguments.put.Type): Condition | undefined => {
  if (options.ifAbsent === true) return { _tag: "IfAbsent" }
  return options.ifMatch === undefined ? undefined : { _tag: "IfMatch", revision: options.ifMatch }
}
