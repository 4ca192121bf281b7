/**
 * Sends the same random requests to real etcd and to the store, and compares the responses and the events of
 * watches. `TEST_SCALE=7 SEED=2` changes their number and choice.
 *
 * Revisions are compared by their order, because ours have gaps. A round ends when the two states may differ.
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

const requests = scaled(3_000)
const seed = Number(process.env["SEED"] ?? 1)

/** The response, or the error as text. */
type Answer = { readonly header?: { readonly revision: number } | undefined } | string

/** The differences that docs/reference/etcd.md lists. */
const listed: Record<string, (request: Request, etcd: Answer, ours: Answer) => boolean> = {
  "a request with two mistakes gets the error of either": ([name], etcd, ours) =>
    (name === "Txn" || name === "Put") &&
    [etcd, ours].every(
      (error) => typeof error === "string" && /not found|provided|duplicate key|required revision/.test(error)
    ),
  "a transaction that may write a key twice is always refused": (request, _, ours) =>
    typeof ours === "string" && ours.includes("duplicate key") && show(request).includes("request_txn"),
  "an unreadable revision in a transaction is refused in either branch": ([name], _, ours) =>
    name === "Txn" && typeof ours === "string" && ours.includes("required revision")
}

/** Replaces each field that is not a message or a list. A oneof's value has the name of its case. */
const mapFields = (value: unknown, f: (name: string, field: unknown) => unknown, name = ""): unknown => {
  if (Array.isArray(value)) return value.map((item) => mapFields(item, f, name))
  if (value instanceof Uint8Array || !Predicate.isObject(value)) return f(name, value)
  const nameOf = (field: string) =>
    field === "value" && typeof value["_tag"] === "string" ? value["_tag"] : field
  return Object.fromEntries(
    Object.entries(value).map(([field, inner]) => [field, mapFields(inner, f, nameOf(field))])
  )
}

const show = (value: unknown): string =>
  JSON.stringify(
    mapFields(value, (name, field) => {
      if (["cluster_id", "member_id", "raft_term"].includes(name) || !field) return undefined
      if (field instanceof Uint8Array) return Buffer.from(field).toString("latin1") || undefined
      // The remaining time depends on the moment.
      return name === "TTL" ? Math.sign(field as number) : typeof field === "bigint" ? `${field}` : field
    })
  )

const send = (client: EtcdClient, [name, request]: Request): Effect.Effect<Answer> =>
  Effect.match(client.call(name, request as never), {
    onFailure: ({ code, message }) => `${code} ${message}`,
    // etcd has the keys of a lease in a hash map.
    onSuccess: (response) =>
      "keys" in response
        ? { ...response, keys: response.keys.toSorted((a, b) => Buffer.compare(a, b)) }
        : response
  })

const revisionOf = (answer: Answer): number =>
  typeof answer === "string" ? 0 : (answer.header?.revision ?? 0)

type Create = Extract<NonNullable<RequestInit<"Watch">["request_union"]>, { _tag: "create_request" }>["value"]

/** Opens a watch. Returns an effect with what it has got up to a revision. */
const watch = Effect.fnUntraced(function* (client: EtcdClient, value: Create) {
  const outbox = yield* Queue.unbounded<RequestInit<"Watch">>()
  const inbox = yield* Stream.toQueue(client.stream("Watch", Stream.fromQueue(outbox)), {
    capacity: "unbounded"
  })
  yield* Queue.offer(outbox, { request_union: { _tag: "create_request", value } })
  const created = yield* Queue.take(inbox)
  // etcd drops a progress request while a watch catches up.
  const ask = Effect.forever(
    Effect.delay(Queue.offer(outbox, { request_union: { _tag: "progress_request", value: {} } }), 5)
  )
  return Effect.fnUntraced(function* (revision: number) {
    const events: Array<unknown> = []
    for (let response = created; ; response = yield* Queue.take(inbox)) {
      events.push(...response.events)
      if (response.canceled)
        return { events, reason: response.cancel_reason, isCompacted: response.compact_revision > 0 }
      if (response.watch_id === -1n && response.header!.revision >= revision) return { events }
    }
  }, Effect.raceFirst(ask))
})

const everything = { key: Uint8Array.of(0), range_end: Uint8Array.of(0) }

/** Returns the revision of the empty store. */
const clear = Effect.fnUntraced(function* (client: EtcdClient) {
  for (const { ID } of (yield* client.call("LeaseLeases", {})).leases)
    yield* client.call("LeaseRevoke", { ID })
  yield* client.call("Put", { key: everything.key })
  return revisionOf(yield* client.call("DeleteRange", everything))
})

scenario(
  "random requests and watches get the same answers as from etcd, except for the listed differences",
  () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      yield* Programs.serve(place!)
      const [etcd, ours] = [
        yield* Programs.connect(yield* Programs.startEtcd),
        yield* Programs.connect(Programs.urlOf(place!))
      ]
      const random = new RandomRequests(seed)
      const totals: Record<string, number> = { requests: 0, errors: 0, watches: 0, events: 0 }
      const count = (name: string, by = 1) => (totals[name] = (totals[name] ?? 0) + by)
      const unlisted: Array<string> = []

      const round = Effect.gen(function* () {
        let [now, ourNow] = yield* Effect.all([clear(etcd), clear(ours)], { concurrency: 2 })
        const revisions = new Map([[now, ourNow]])
        const toOurs = <A>(message: A) =>
          mapFields(message, (name, field) =>
            name.endsWith("revision") && (field as number) > 0
              ? (revisions.get(field as number) ?? ourNow + 1e6)
              : field
          ) as A
        const watchBoth = Effect.fnUntraced(function* (create: Create) {
          const [theirs, our] = [yield* watch(etcd, create), yield* watch(ours, toOurs(create))]
          return Effect.gen(function* () {
            const [expected, actual] = yield* Effect.all([theirs(now), our(ourNow)], { concurrency: 2 })
            count("watches")
            count("events", expected.events.length)
            if (show(toOurs(expected)) !== show(actual))
              unlisted.push(`${show(create)}\netcd ${show(toOurs(expected))}\nours ${show(actual)}`)
          })
        })
        random.revisions = [now]
        random.leases = []
        const watches = [yield* watchBoth(random.watch()), yield* watchBoth(random.watch())]
        let compacted = 0

        for (let step = 0; step < 80; step++) {
          const request = random.next()
          const [expected, actual] = yield* Effect.all([send(etcd, request), send(ours, toOurs(request))], {
            concurrency: 2
          })
          count("requests")
          if (typeof expected === "string") count("errors")
          const hasWritten = revisionOf(expected) > now
          const isInStep = hasWritten === revisionOf(actual) > ourNow
          if (hasWritten && isInStep) {
            revisions.set((now = revisionOf(expected)), (ourNow = revisionOf(actual)))
            random.revisions.push(now)
          }
          if (request[0] === "LeaseGrant") random.leases.push(request[1].ID!)
          if (request[0] === "Compact" && typeof expected !== "string") compacted = request[1].revision!
          if (show(toOurs(expected)) === show(actual)) continue
          const name = Object.keys(listed).find((difference) =>
            listed[difference]!(request, expected, actual)
          )
          if (name === undefined)
            unlisted.push(`${show(toOurs(request))}\netcd ${show(toOurs(expected))}\nours ${show(actual)}`)
          else count(name)
          if (!isInStep) return
        }
        // At the compacted revision itself, etcd has lost the previous entries.
        const start_revision = random.rng.oneOf(
          random.revisions.slice(1).filter((revision) => revision !== compacted)
        )
        watches.push(yield* watchBoth({ ...random.watch(), start_revision }))
        yield* Effect.all(watches, { concurrency: "unbounded" })
      }).pipe(Effect.scoped)

      while (totals["requests"]! < requests) yield* round
      yield* Console.log(totals)
      expect(
        unlisted
          .toSorted((one, other) => one.length - other.length)
          .slice(0, 5)
          .join("\n\n"),
        `${unlisted.length} differences`
      ).toBe("")
    }),
  60_000 + 30 * requests
)
