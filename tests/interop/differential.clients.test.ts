/**
 * Sends the same random requests to real etcd and to one node of our key-value store, and compares their
 * responses and the events of their watches. Both are real processes. `TEST_SCALE=7` sends seven times as
 * many requests, and `SEED=2` chooses other ones.
 *
 * The requests are sent in _rounds_, each of which begins by emptying both stores. A round ends early if only
 * one of the stores has executed a write, because their states may differ from then on.
 *
 * etcd's revisions are consecutive, but ours are log indexes, and have gaps. So the test records which of our
 * revisions corresponds to each of etcd's, and translates etcd's before it sends or compares a message.
 */
import type { EtcdClient, RequestInit } from "@effect-raft/etcd/EtcdClient"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import { scaled } from "../../tools/vitest/Scale.ts"
import { scenario } from "../support/Command.ts"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"
import { RandomRequests, type Request } from "./RandomRequests.ts"

const requestCount = scaled(1_200)
const requestsPerRound = 80
const seed = Number(process.env["SEED"] ?? 1)
/** A minute for the start, and 30 ms for each request. */
const timeoutMillis = 60_000 + 30 * requestCount

/** The response, or the error as text. */
type Answer = { readonly header?: { readonly revision: number } | undefined } | string

const isError = (answer: Answer, pattern: RegExp) => typeof answer === "string" && pattern.test(answer)

/** The revision of the store after it has answered, or 0 for an error. */
const revisionOf = (answer: Answer): number =>
  typeof answer === "string" ? 0 : (answer.header?.revision ?? 0)

/**
 * The differences that docs/reference/etcd.md lists. Each function says whether its difference explains why
 * the two answers to a request are not the same.
 */
const documentedDifferences: Record<string, (request: Request, etcd: Answer, ours: Answer) => boolean> = {
  "a request with two mistakes gets the error of either": ([method], etcd, ours) => {
    const invalidRequest = /not found|provided|duplicate key|required revision/
    return (
      (method === "Txn" || method === "Put") && isError(etcd, invalidRequest) && isError(ours, invalidRequest)
    )
  },
  "a transaction that may write a key twice is always refused": (request, _, ours) => {
    const hasNestedTransaction = toText(request).includes("request_txn")
    return hasNestedTransaction && isError(ours, /duplicate key/)
  },
  "an unreadable revision in a transaction is refused in either branch": ([method], _, ours) =>
    method === "Txn" && isError(ours, /required revision/)
}

/**
 * Copies a protobuf message, and replaces each scalar in it, at any depth, with `replace(fieldName, scalar)`.
 * A oneof has the form `{ _tag, value }`, and its `value` counts as a field with the name in `_tag`.
 */
const mapScalars = (
  value: unknown,
  replace: (fieldName: string, scalar: unknown) => unknown,
  fieldName = ""
): unknown => {
  if (Array.isArray(value)) return value.map((item) => mapScalars(item, replace, fieldName))
  if (value instanceof Uint8Array || !Predicate.isObject(value)) return replace(fieldName, value)
  const nameOf = (key: string) => (key === "value" && typeof value["_tag"] === "string" ? value["_tag"] : key)
  return Object.fromEntries(
    Object.entries(value).map(([key, field]) => [key, mapScalars(field, replace, nameOf(key))])
  )
}

/** The fields of a response's header in which any two clusters may differ. */
const clusterFields = ["cluster_id", "member_id", "raft_term"]

/**
 * The text by which messages are compared and reported. It leaves out the fields that have their default
 * value, such as 0, because protobuf treats those like missing ones.
 */
const toText = (message: unknown): string =>
  JSON.stringify(
    mapScalars(message, (fieldName, scalar) => {
      if (clusterFields.includes(fieldName) || !scalar) return undefined
      if (scalar instanceof Uint8Array) return Buffer.from(scalar).toString("latin1") || undefined
      // A lease's remaining time depends on the moment of the request, so only its sign is compared.
      if (fieldName === "TTL") return Math.sign(scalar as number)
      return typeof scalar === "bigint" ? `${scalar}` : scalar
    })
  )

/** Remembers which of our revisions corresponds to each revision that etcd has had in a round. */
class RevisionMap {
  etcdLatest = 0
  ourLatest = 0
  private readonly oursByEtcd = new Map<number, number>()

  /** Records the revisions that the same write has got in the two stores. */
  add(etcdRevision: number, ourRevision: number): void {
    this.etcdLatest = etcdRevision
    this.ourLatest = ourRevision
    this.oursByEtcd.set(etcdRevision, ourRevision)
  }

  /**
   * Replaces etcd's revisions in a message with ours. An unknown one becomes a revision far in our future.
   */
  toOurs<A>(message: A): A {
    const futureRevision = this.ourLatest + 1_000_000
    return mapScalars(message, (fieldName, scalar) => {
      const isRevision = fieldName.endsWith("revision") && (scalar as number) > 0
      if (!isRevision) return scalar
      return this.oursByEtcd.get(scalar as number) ?? futureRevision
    }) as A
  }
}

const send = (client: EtcdClient, [method, request]: Request): Effect.Effect<Answer> =>
  Effect.match(client.call(method, request as never), {
    onFailure: ({ code, message }) => `${code} ${message}`,
    // etcd keeps the keys of a lease in a hash map, so it returns them in any order.
    onSuccess: (response) =>
      "keys" in response
        ? { ...response, keys: response.keys.toSorted((a, b) => Buffer.compare(a, b)) }
        : response
  })

type WatchOptions = Extract<
  NonNullable<RequestInit<"Watch">["request_union"]>,
  { _tag: "create_request" }
>["value"]

/**
 * The `watch_id` of the answer to a progress request, which says that the stream has delivered all events up
 * to the revision in its header.
 */
const progressWatchId = -1n

/**
 * Opens a watch. Returns a function that collects the watch's events, until the watch has reached a given
 * revision or the server has cancelled it.
 */
const openWatch = Effect.fnUntraced(function* (client: EtcdClient, options: WatchOptions) {
  const requests = yield* Queue.unbounded<RequestInit<"Watch">>()
  const responses = yield* Stream.toQueue(client.stream("Watch", Stream.fromQueue(requests)), {
    capacity: "unbounded"
  })
  yield* Queue.offer(requests, { request_union: { _tag: "create_request", value: options } })
  const firstResponse = yield* Queue.take(responses)

  const collectEvents = Effect.fnUntraced(function* (revision: number) {
    const events: Array<unknown> = []
    let response = firstResponse
    while (true) {
      events.push(...response.events)
      if (response.canceled)
        return { events, reason: response.cancel_reason, isCompacted: response.compact_revision > 0 }
      if (response.watch_id === progressWatchId && response.header!.revision >= revision) return { events }
      response = yield* Queue.take(responses)
    }
  })
  // One request is not enough, because etcd drops a progress request while a watch catches up.
  const keepAskingForProgress = Effect.forever(
    Effect.delay(
      Queue.offer(requests, { request_union: { _tag: "progress_request", value: {} } }),
      "5 millis"
    )
  )
  return (revision: number) => Effect.raceFirst(collectEvents(revision), keepAskingForProgress)
})

/** The range from the lowest key on. A zero byte as its end means that it has none. */
const allKeys = { key: Uint8Array.of(0), range_end: Uint8Array.of(0) }

/** Removes all leases and keys, and returns the revision of the empty store. */
const clear = Effect.fnUntraced(function* (client: EtcdClient) {
  const { leases } = yield* client.call("LeaseLeases", {})
  for (const { ID } of leases) yield* client.call("LeaseRevoke", { ID })
  // With this key, the deletion has something to delete, and so always gets a new revision.
  yield* client.call("Put", { key: allKeys.key })
  return revisionOf(yield* client.call("DeleteRange", allKeys))
})

/** What all rounds have found so far. */
class Findings {
  /** Statistics that the test prints. They also count each documented difference that has occurred. */
  readonly totals: Record<string, number> = { requests: 0, errors: 0, watches: 0, events: 0 }
  /** A description of each difference that is not documented. Any of them fails the test. */
  readonly undocumented: Array<string> = []

  count(name: string, amount = 1): void {
    this.totals[name] = (this.totals[name] ?? 0) + amount
  }

  addUndocumented(request: unknown, etcdText: string, ourText: string): void {
    this.undocumented.push(`${toText(request)}\netcd ${etcdText}\nours ${ourText}`)
  }
}

/** Runs one round, and adds its results to `findings`. */
const runRound = Effect.fnUntraced(function* (
  etcd: EtcdClient,
  ours: EtcdClient,
  random: RandomRequests,
  findings: Findings
) {
  const revisions = new RevisionMap()

  /**
   * Opens the same watch on both stores. Returns an Effect that compares their events up to the latest write.
   */
  const watchBoth = Effect.fnUntraced(function* (options: WatchOptions) {
    const collectFromEtcd = yield* openWatch(etcd, options)
    const collectFromOurs = yield* openWatch(ours, revisions.toOurs(options))
    return Effect.gen(function* () {
      const [etcdResult, ourResult] = yield* Effect.all(
        [collectFromEtcd(revisions.etcdLatest), collectFromOurs(revisions.ourLatest)],
        { concurrency: 2 }
      )
      findings.count("watches")
      findings.count("events", etcdResult.events.length)
      const etcdText = toText(revisions.toOurs(etcdResult))
      const ourText = toText(ourResult)
      if (etcdText !== ourText) findings.addUndocumented(options, etcdText, ourText)
    })
  })

  // Empty both stores, and open two watches that follow the round as it happens.
  const [etcdStart, ourStart] = yield* Effect.all([clear(etcd), clear(ours)], { concurrency: 2 })
  revisions.add(etcdStart, ourStart)
  random.revisions = [etcdStart]
  random.leases = []
  const watchComparisons = [yield* watchBoth(random.watch()), yield* watchBoth(random.watch())]
  let compactedRevision = 0

  for (let step = 0; step < requestsPerRound; step++) {
    // Send a request to both stores.
    const request = random.next()
    const [etcdAnswer, ourAnswer] = yield* Effect.all(
      [send(etcd, request), send(ours, revisions.toOurs(request))],
      {
        concurrency: 2
      }
    )
    findings.count("requests")
    if (typeof etcdAnswer === "string") findings.count("errors")

    // Remember the revision or the lease that it has created, so that later requests can refer to it.
    const etcdHasWritten = revisionOf(etcdAnswer) > revisions.etcdLatest
    const oursHasWritten = revisionOf(ourAnswer) > revisions.ourLatest
    if (etcdHasWritten && oursHasWritten) {
      revisions.add(revisionOf(etcdAnswer), revisionOf(ourAnswer))
      random.revisions.push(revisions.etcdLatest)
    }
    if (request[0] === "LeaseGrant") random.leases.push(request[1].ID!)
    if (request[0] === "Compact" && typeof etcdAnswer !== "string") compactedRevision = request[1].revision!

    // Compare the answers.
    const etcdText = toText(revisions.toOurs(etcdAnswer))
    const ourText = toText(ourAnswer)
    if (etcdText === ourText) continue
    const documented = Object.keys(documentedDifferences).find((name) =>
      documentedDifferences[name]!(request, etcdAnswer, ourAnswer)
    )
    if (documented === undefined) findings.addUndocumented(revisions.toOurs(request), etcdText, ourText)
    else findings.count(documented)
    if (etcdHasWritten !== oursHasWritten) return
  }

  // Open a third watch, which starts at a past revision, and then compare the events of all three. Two
  // revisions are unsuitable as its start: the first, whose events delete the previous round's keys, and the
  // compacted one, at which etcd has lost the keys' previous values.
  const startRevisions = random.revisions.slice(1).filter((revision) => revision !== compactedRevision)
  const start_revision = random.rng.oneOf(startRevisions)
  watchComparisons.push(yield* watchBoth({ ...random.watch(), start_revision }))
  yield* Effect.all(watchComparisons, { concurrency: "unbounded" })
}, Effect.scoped)

scenario(
  "random requests and watches get the same answers as from etcd, except for the documented differences",
  () =>
    Effect.gen(function* () {
      const [spec] = yield* Serving.nodeSpecs(1)
      yield* Programs.serve(spec!)
      const etcd = yield* Programs.connect(yield* Programs.startEtcd)
      const ours = yield* Programs.connect(Programs.etcdUrlOf(spec!))
      const random = new RandomRequests(seed)
      const findings = new Findings()

      while (findings.totals["requests"]! < requestCount) yield* runRound(etcd, ours, random, findings)

      yield* Console.log(findings.totals)
      // A failure shows only the five shortest differences, which are the easiest to understand.
      const shortest = findings.undocumented.toSorted((one, other) => one.length - other.length).slice(0, 5)
      expect(shortest.join("\n\n"), `${findings.undocumented.length} differences`).toBe("")
    }),
  timeoutMillis
)
