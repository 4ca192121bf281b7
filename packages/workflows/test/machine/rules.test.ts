/**
 * The rules for messages in `ClusterState`, the replicated state behind Effect's cluster. The tests call its
 * methods directly, as the commands of `ClusterMachine` would, without a Raft node and without Effect's
 * cluster. `runner-rules.test.ts` has the rules for runners.
 *
 * - A _runner_ is a process that executes the entities of the _shards_ whose locks it holds.
 * - A client sends a _request_ to an entity. The runner answers with a final reply, which may be preceded by
 *   the _chunks_ of a stream. A _reset_ discards the replies, so that the request is processed again.
 * - A _signal_ is an interrupt, or the acknowledgement of a chunk, which the client sends for its request.
 * - The _delivery index_ of a request or signal is the log index at which it became available.
 * - A workflow is an entity. Its _run_ is the request that executes it, and has the tag "run".
 *
 * The messages come from `support/Messages.ts`. `request()` has a new id, and is for the entity "a" of the
 * type "Counter". Every entity is on the shard "default:1", except for "b", which is on "default:2".
 * `finalReply` makes a final reply. The default `generousLimits` are too high to matter.
 */
import { assert, describe, it } from "vitest"
import { IdTaken, MessagesFull } from "../../src/internal/machine/MessageError.ts"
import { ClusterState } from "../../src/internal/machine/ClusterState.ts"
import type { Wanted } from "../../src/internal/machine/Answers.ts"
import * as EncodedMessage from "../../src/internal/storage/EncodedMessage.ts"
import { address, chunk, finalReply, interrupt, request } from "../support/Messages.ts"
import { generousLimits, metaAt } from "../support/Meta.ts"

type TestRequest = ReturnType<typeof request>

interface SaveOptions {
  /** The primary key. A later request with the same one is a duplicate. */
  readonly key?: string
  /** The time before which the request is not delivered. */
  readonly dueMillis?: number
  /** The limits that the sender puts into its command. */
  readonly limits?: typeof generousLimits
}

/** The time until a test sets another. */
const startMillis = 0

/** How long a runner's shard lock lasts. */
const ttlMillis = 1000

/** An answer takes no further message once it exceeds 4 MiB, so it has room for two of this size. */
const largeBodyBytes = 3 * 1024 * 1024

/** An empty state, and shortcuts for its commands and queries. */
const setUp = () => {
  const state = new ClusterState()
  let index = 0
  let nowMillis = startMillis
  /** The metadata of the next command: a new log index, and the current time. */
  const nextMeta = () => {
    index += 1
    return metaAt(nowMillis, index)
  }
  return {
    state,
    nextMeta,
    setTime: (millis: number) => {
      nowMillis = millis
    },
    /**
     * Returns `undefined` if the request was saved, the stored original if it is a duplicate, or an error.
     */
    save: (message = request(), { dueMillis, key, limits = generousLimits }: SaveOptions = {}) =>
      state.messages.save(
        EncodedMessage.toRequest(message, key ?? null, dueMillis ?? null),
        limits,
        nextMeta()
      ),
    /**
     * Saves a final reply. Returns `undefined`, or why it was refused. Without a `runner`, the shard's lock
     * is not checked.
     */
    reply: (message: TestRequest, { runner, value = 1 }: { runner?: string; value?: unknown } = {}) =>
      state.messages.reply([EncodedMessage.toReply(finalReply(message, value))], runner ?? null, nextMeta()),
    saveInterrupt: (message: TestRequest) => {
      const signal = interrupt(message)
      // This check only narrows the type.
      if (signal._tag !== "Request") state.messages.signal(EncodedMessage.toSignal(signal), nextMeta())
    },
    /** The unprocessed messages that a runner of both shards gets now. */
    read: (overrides: Partial<Wanted> = {}) =>
      state.messages.unprocessed({
        runner: null,
        shards: ["default:1", "default:2"],
        entities: null,
        nowMillis,
        known: [],
        limit: 1000,
        ...overrides
      }).messages
  }
}

describe("a request with the id of a stored one", () => {
  it("is a duplicate if it is identical, and is refused with IdTaken if it differs", () => {
    const { nextMeta, save, state } = setUp()
    const original = request()
    assert.isUndefined(save(original))
    assert.strictEqual((save(original) as { readonly id: string }).id, original.requestId)

    // Each of these differs in one respect: the payload, the tag, the entity, the primary key or the sender.
    assert.instanceOf(save({ ...original, payload: { by: 2 } }), IdTaken)
    assert.instanceOf(save({ ...original, tag: "Subtract" }), IdTaken)
    assert.instanceOf(save({ ...original, address: address("b") }), IdTaken)
    assert.instanceOf(save(original, { key: "key" }), IdTaken)
    const fromOtherSender = { ...EncodedMessage.toRequest(original, null, null), sender: "another process" }
    assert.instanceOf(state.messages.save(fromOtherSender, generousLimits, nextMeta()), IdTaken)
    assert.lengthOf(Array.from(state.messages.records()), 1)
  })
})

describe("a runner that reads messages", () => {
  it("gets the message of a quiet shard although a busy shard has many older ones", () => {
    const { read, save } = setUp()
    const ofBusyShard = Array.from({ length: 100 }, () => request())
    const ofQuietShard = request(address("b"))
    for (const message of [...ofBusyShard, ofQuietShard]) save(message)

    const readIds = read({ limit: 10 }).map(({ id }) => id)
    const expectedIds = [...ofBusyShard.slice(0, 9), ofQuietShard].map(({ requestId }) => requestId)
    assert.deepStrictEqual(readIds.toSorted(), expectedIds.toSorted())
  })

  it("gets the oldest message of all its shards if it has capacity for only one", () => {
    const { read, save } = setUp()
    // The older message is on the second shard, so taking the shards in order would miss it.
    const older = request(address("b"))
    const newer = request()
    save(older)
    save(newer)
    assert.deepStrictEqual(
      read({ limit: 1 }).map(({ id }) => id),
      [older.requestId]
    )
  })

  it("gets a delayed message once it is due, although its shard has many other messages", () => {
    const { read, save, setTime } = setUp()
    const delayed = request()
    const dueMillis = 50
    save(delayed, { dueMillis })
    for (let i = 0; i < 100; i++) save(request())

    const getsDelayed = () => read({ limit: 10 }).some(({ id }) => id === delayed.requestId)
    assert.isFalse(getsDelayed())
    setTime(dueMillis)
    assert.isTrue(getsDelayed())
  })

  it("gets a request before its interrupt, even if the request was reset after the interrupt", () => {
    const { nextMeta, read, reply, save, saveInterrupt, state } = setUp()
    const interrupted = request()
    const unrelated = request()
    save(interrupted)
    const storedReply = EncodedMessage.toReply(finalReply(interrupted))
    state.messages.reply([storedReply], null, nextMeta())
    saveInterrupt(interrupted)
    save(unrelated)
    // A reset that names the last reply keeps the interrupt, and gives the request a later delivery index
    // than it.
    state.messages.reset(interrupted.requestId, storedReply.id, nextMeta())
    reply(unrelated)
    assert.deepStrictEqual(
      read().map(({ _tag }) => _tag),
      ["Request", "Signal"]
    )
  })

  it("gets nothing from a shard whose lock it has lost, even while no other runner holds it", () => {
    const { nextMeta, read, save, state } = setUp()
    save()
    state.locks.acquire("one", ["default:1"], ttlMillis, nextMeta())
    assert.lengthOf(read({ runner: "one" }), 1)
    state.locks.release("one", "default:1")
    assert.lengthOf(read({ runner: "one" }), 0)
  })

  // Without the interrupt, a request is withheld until its client has acknowledged all chunks.
  it("gets the interrupt of a streaming request although a chunk is still unacknowledged", () => {
    const { nextMeta, read, reply, save, saveInterrupt, state } = setUp()
    const streaming = request()
    save(streaming)
    const known = read().map(({ position }) => position)
    state.messages.reply([EncodedMessage.toReply(chunk(streaming, 0))], null, nextMeta())
    saveInterrupt(streaming)

    // The runner that already knows the request gets only the interrupt.
    assert.deepStrictEqual(
      read({ known }).map(({ _tag }) => _tag),
      ["Signal"]
    )

    // A runner that takes over gets both, so that it can end the request. So does the same runner when it
    // reads an unanswered request again after ten minutes.
    assert.deepStrictEqual(
      read().map(({ _tag }) => _tag),
      ["Request", "Signal"]
    )

    // The request can also be read by its id, until it has its final reply.
    const readById = () => state.messages.unprocessedWithIds([streaming.requestId], startMillis)
    assert.lengthOf(readById(), 1)
    reply(streaming)
    assert.lengthOf(readById(), 0)
  })

  it("gets only the oldest of the requests that it asks for by id, if not all fit into one answer", () => {
    const { save, state } = setUp()
    const requests = Array.from({ length: 3 }, () => request(address(), "Add", "x".repeat(largeBodyBytes)))
    for (const message of requests) save(message)
    const ids = requests.map(({ requestId }) => requestId)
    assert.deepStrictEqual(
      state.messages.unprocessedWithIds(ids.toReversed(), startMillis).map(({ id }) => id),
      ids.slice(0, 2)
    )
  })
})

describe("a reply", () => {
  it("is accepted only from the runner that holds the shard's lock, and only once", () => {
    const { nextMeta, reply, save, state } = setUp()
    const message = request()
    save(message)
    state.locks.acquire("one", ["default:1"], ttlMillis, nextMeta())
    assert.strictEqual(reply(message, { runner: "two" })?._tag, "ShardLost")
    assert.isUndefined(reply(message, { runner: "one" }))
    assert.strictEqual(reply(message, { runner: "one" })?._tag, "AlreadyAnswered")
  })

  it("is not saved if another reply in the same command is refused", () => {
    const { nextMeta, reply, save, state } = setUp()
    const unanswered = request()
    const answered = request()
    save(unanswered)
    save(answered)
    reply(answered)

    const replies = [finalReply(unanswered), finalReply(answered)].map(EncodedMessage.toReply)
    assert.strictEqual(state.messages.reply(replies, null, nextMeta())?._tag, "AlreadyAnswered")
    assert.deepStrictEqual(state.messages.withIds([unanswered.requestId])[0]!.replies, [])
  })

  it("is left for a second query if large replies have filled the answer to the first", () => {
    const { reply, save, state } = setUp()
    const requests = [request(), request(), request()]
    for (const message of requests) {
      save(message)
      reply(message, { value: "y".repeat(largeBodyBytes) })
    }
    const ids = requests.map(({ requestId }) => requestId)
    const includeAcknowledged = false
    // `checked` says how many of the ids the answer covers.
    assert.strictEqual(state.messages.repliesTo(ids, includeAcknowledged).checked, 2)
    assert.strictEqual(state.messages.repliesTo(ids.slice(2), includeAcknowledged).checked, 1)
  })
})

// Each request here counts as about 560 bytes, and a little more with a primary key. New workflows are
// refused once the stored messages have reached `maxBytes`, and other new requests at an eighth more.
describe("at the memory limit of the messages", () => {
  it("a new request is refused until space is freed, but a duplicate and a reply are accepted", () => {
    const { reply, save, state } = setUp()
    const first = request()
    const roomForOne = { ...generousLimits, maxBytes: 500 }
    assert.isUndefined(save(first, { key: "key", limits: roomForOne }))

    assert.instanceOf(save(request(), { limits: roomForOne }), MessagesFull)
    // The same primary key makes this request a duplicate of the first.
    assert.notInstanceOf(save(request(), { key: "key", limits: roomForOne }), MessagesFull)
    assert.isUndefined(reply(first))

    state.messages.deleteEntity("Counter", "a")
    assert.isUndefined(save(request(), { limits: roomForOne }))
  })

  it("the activities of a running workflow, timers and cron jobs are accepted, but new work is refused", () => {
    const { save } = setUp()
    const roomForTwo = { ...generousLimits, maxBytes: 700 }
    const toRunningWorkflow = (tag: string) => request(address("1", "Workflow/Trip"), tag)
    assert.isUndefined(save(toRunningWorkflow("run"), { key: "Workflow/Trip/1/run/", limits: roomForTwo }))

    // Work that has already been accepted continues, far beyond the limit.
    for (let i = 0; i < 10; i++)
      assert.isUndefined(save(toRunningWorkflow("activity"), { limits: roomForTwo }))
    for (const entityType of ["Workflow/-/DurableClock", "ClusterCron/report"])
      assert.isUndefined(save(request(address("1", entityType), "run"), { limits: roomForTwo }))

    // A new workflow, a result for a workflow that is not stored, and a request to an entity are new work.
    for (const tag of ["run", "deferred"])
      assert.instanceOf(
        save(request(address("2", "Workflow/Trip"), tag), { limits: roomForTwo }),
        MessagesFull
      )
    assert.instanceOf(save(request(), { limits: roomForTwo }), MessagesFull)
  })

  it("a request to an entity is still accepted when new workflows have just begun to be refused", () => {
    const { save } = setUp()
    // Ten requests exceed this limit, but by less than an eighth.
    const roomForTen = { ...generousLimits, maxBytes: 5500 }
    const startWorkflow = () => save(request(address("1", "Workflow/Trip"), "run"), { limits: roomForTen })
    let refusal = startWorkflow()
    while (refusal === undefined) refusal = startWorkflow()
    assert.instanceOf(refusal, MessagesFull)

    assert.isUndefined(save(request(), { limits: roomForTen }))
  })
})

// No timer deletes finished workflows. Instead, each new request checks up to two of them, oldest first,
// against the `keepFinishedMillis` that it carries.
describe("with finished workflows kept for a week", () => {
  const day = 24 * 60 * 60 * 1000
  const keepForWeek = { ...generousLimits, keepFinishedMillis: 7 * day }

  /** The primary key that Effect gives the run of the workflow "Trip" with this execution id. */
  const runKey = (id: string) => `Workflow/Trip/${id}/run/`
  /** The field of the payload in which Effect names the parent of a child workflow. */
  const parentKey = "~effect/cluster/ClusterWorkflowEngine/payloadParentKey"
  /** The request that runs the workflow "Trip" with this execution id, as a child if `parent` is given. */
  const run = (id: string, parent?: string) =>
    request(
      address(id, "Workflow/Trip"),
      "run",
      parent === undefined ? {} : { [parentKey]: { workflowName: "Trip", executionId: parent } }
    )

  it("a new request deletes a workflow that ended a week ago, together with its activities and timers", () => {
    const { reply, save, setTime, state } = setUp()
    const trip = run("1")
    const activity = request(address("1", "Workflow/Trip"), "activity")
    const timer = request(address("1", "Workflow/-/DurableClock"), "run")
    // These two must stay: the timer of another workflow, and a request to an entity that also has the id
    // "1".
    const unrelated = [request(address("2", "Workflow/-/DurableClock"), "run"), request(address("1"))]
    save(trip, { key: runKey("1") })
    save(run("2"), { key: runKey("2") })
    for (const message of [activity, timer, ...unrelated]) {
      save(message)
      reply(message)
    }
    // The workflow ends a day after its steps, so its week is over on the eighth day.
    setTime(day)
    reply(trip)
    const allIds = [trip, activity, timer, ...unrelated].map(({ requestId }) => requestId)
    const storedCount = () => state.messages.withIds(allIds).length

    setTime(8 * day - 1)
    save(request(), { limits: keepForWeek })
    assert.strictEqual(storedCount(), allIds.length)

    setTime(8 * day)
    save(request(), { limits: keepForWeek })
    assert.strictEqual(storedCount(), unrelated.length)
  })

  it("a workflow can be started again after a week, even if the deletion has not reached its old run yet", () => {
    const { reply, save, setTime, state } = setUp()
    for (const id of ["1", "2", "3", "4"]) {
      const trip = run(id)
      save(trip, { key: runKey(id) })
      reply(trip)
    }

    // Within the week, a second start is a duplicate, and is not saved.
    setTime(7 * day - 1)
    assert.notStrictEqual(save(run("4"), { key: runKey("4"), limits: keepForWeek }), undefined)

    // Now all four have expired, but the regular check reaches only "1" and "2".
    setTime(7 * day)
    const again = run("4")
    assert.isUndefined(save(again, { key: runKey("4"), limits: keepForWeek }))
    assert.strictEqual(state.messages.withKey(runKey("4"))?.id, again.requestId)
  })

  it("of the results that arrived before a workflow starts, one that is a week old is deleted, and a recent one stays", () => {
    const { reply, save, setTime, state } = setUp()
    /** The result of a `DurableDeferred` for the workflow "1", which is not stored. */
    const result = () => request(address("1", "Workflow/Trip"), "deferred")
    // This one came late, after an earlier run with the same id had been deleted.
    const forEarlierRun = result()
    save(forEarlierRun)
    reply(forEarlierRun)

    // This one comes just before the run for which it is meant.
    setTime(7 * day)
    const forNewRun = result()
    save(forNewRun)
    reply(forNewRun)

    save(run("1"), { key: runKey("1"), limits: keepForWeek })
    const stored = state.messages.withIds([forEarlierRun.requestId, forNewRun.requestId])
    assert.deepStrictEqual(
      stored.map(({ id }) => id),
      [forNewRun.requestId]
    )
  })
})
