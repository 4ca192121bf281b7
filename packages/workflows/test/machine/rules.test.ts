/** The rules of the cluster's state, without storages. */
import { assert, describe, it } from "vitest"
import { IdTaken, MessagesFull } from "../../src/internal/machine/MessageError.ts"
import { ClusterState } from "../../src/internal/machine/ClusterState.ts"
import type { Wanted } from "../../src/internal/machine/Answers.ts"
import * as EncodedMessage from "../../src/internal/storage/EncodedMessage.ts"
import { address, chunk, exit, interrupt, request } from "../support/Messages.ts"
import { limits, metaAt } from "../support/Meta.ts"

/** A state with commands one after the other, at a time that the test sets. */
const make = () => {
  const state = new ClusterState()
  let index = 0
  let nowMillis = 0
  const meta = () => metaAt(nowMillis, ++index)
  const save = (one = request(), primaryKey: string | null = null, given = limits) =>
    state.messages.save(EncodedMessage.toRequest(one, primaryKey, null), given, meta())
  return {
    state,
    meta,
    save,
    read: (given: Partial<Wanted> = {}) =>
      state.messages.unprocessed({
        runner: null,
        shards: ["default:1", "default:2"],
        entities: null,
        nowMillis,
        known: [],
        limit: 1000,
        ...given
      }).messages,
    at: (millis: number) => {
      nowMillis = millis
    },
    reply: (one: ReturnType<typeof request>, runner: string | null = null, value: unknown = 1) =>
      state.messages.reply([EncodedMessage.toReply(exit(one, value))], runner, meta())
  }
}

describe("the lock of a dead runner", () => {
  it("ends after its duration although a new term begins before that", () => {
    const { locks } = new ClusterState()
    const at = (millis: number) => ({ ...metaAt(millis, 1), termStartMillis: millis - (millis % 30_000) })
    locks.acquire("dead", ["s"], 35_000, at(0))
    assert.deepStrictEqual(locks.acquire("alive", ["s"], 35_000, at(34_999)), [])
    assert.deepStrictEqual(locks.acquire("alive", ["s"], 35_000, at(35_000)), ["s"])
  })
})

describe("machine ids", () => {
  const register = ({ meta, state }: ReturnType<typeof make>, host: number) =>
    state.runners.register(
      { address: `${host}`, runner: `${host}`, isHealthy: true, ttlMillis: 1000 },
      meta()
    )

  it("are not given to a new runner while there are others, because the last one may still send", () => {
    const cluster = make()
    assert.strictEqual(register(cluster, 0), 0)
    cluster.state.runners.unregister({ address: "0" })
    assert.strictEqual(register(cluster, 1), 1)
    assert.strictEqual(register(cluster, 0), 0)
  })

  it("are those of the runners that left first when all 1,024 were given", () => {
    const cluster = make()
    for (let host = 0; host < 1024; host++) assert.strictEqual(register(cluster, host), host)
    cluster.at(10)
    cluster.state.runners.renew({ address: "7" }, cluster.meta())
    cluster.state.runners.unregister({ address: "7" })
    cluster.state.runners.unregister({ address: "9" })
    assert.strictEqual(register(cluster, 2000), 9)
    assert.strictEqual(register(cluster, 2001), 7)
    assert.lengthOf(cluster.state.runners.current(), 1024)
  })

  it("are different for two processes with one address, because both may send", () => {
    const { meta, state } = make()
    const registration = { address: "a", runner: "a", isHealthy: true, ttlMillis: 1000 }
    const register = (process: string) => state.runners.register({ ...registration, process }, meta())
    assert.deepStrictEqual(["a/1", "a/2", "a/1", "a/2"].map(register), [0, 1, 0, 1])
  })
})

describe("an address", () => {
  const setUp = () => {
    const cluster = make()
    const { meta, state } = cluster
    const sender = (process: string) => ({ address: "a", process: `a/${process}` })
    return {
      ...cluster,
      sender,
      register: (process: string, node?: string, previous: ReadonlyArray<string> = []) =>
        state.runners.register(
          {
            ...sender(process),
            ...(node !== undefined && { node }),
            previous,
            runner: process,
            isHealthy: true,
            ttlMillis: 1000
          },
          meta()
        ),
      runner: () => state.runners.current().map(({ runner }) => runner)
    }
  }

  it("belongs to the first process until that has left, and the locks of both stay theirs", () => {
    const { meta, register, runner, sender, state } = setUp()
    register("1")
    state.locks.acquire("a/1", ["default:1"], 1000, meta())
    register("2")
    assert.deepStrictEqual(runner(), ["1"])
    assert.isTrue(state.runners.isTaken(sender("2"), meta()))
    assert.isFalse(state.runners.isTaken(sender("1"), meta()))
    state.runners.unregister(sender("2"))
    assert.deepStrictEqual(runner(), ["1"])
    state.runners.unregister(sender("1"))
    register("2")
    assert.deepStrictEqual(runner(), ["2"])
    assert.strictEqual(state.locks.holderOf("default:1"), "a/1")
  })

  it("belongs to another process when the first one was silent for too long, and stays with that", () => {
    const { at, meta, register, runner, sender, state } = setUp()
    register("1")
    register("2")
    at(1000)
    assert.isFalse(state.runners.isTaken(sender("2"), meta()))
    register("2")
    register("1")
    assert.deepStrictEqual(runner(), ["2"])
  })

  it("belongs at once to the next process of a node that has crashed, with its locks", () => {
    const { meta, register, runner, state } = setUp()
    register("1", "n1")
    state.locks.acquire("a/1", ["default:1"], 1000, meta())
    register("2", "n2")
    assert.deepStrictEqual(runner(), ["1"])
    const previous = state.runners.processesOf("n1", "a")
    assert.deepStrictEqual(previous, ["a/1"])
    register("3", "n1", previous)
    assert.deepStrictEqual(runner(), ["3"])
    assert.isUndefined(state.locks.holderOf("default:1"))
  })

  it("stays with the current process of a node when the registration of a crashed one comes late", () => {
    const { meta, register, runner, state } = setUp()
    register("2", "n1")
    state.locks.acquire("a/2", ["default:1"], 1000, meta())
    register("1", "n1")
    assert.deepStrictEqual(runner(), ["2"])
    assert.strictEqual(state.locks.holderOf("default:1"), "a/2")
  })
})

describe("a request", () => {
  it("is refused if another one has its id, and is a repetition if it is the same", () => {
    const { meta, save, state } = make()
    const one = request()
    assert.isUndefined(save(one))
    assert.strictEqual((save(one) as { readonly id: string }).id, one.requestId)
    const others = [
      { ...one, payload: { by: 2 } },
      { ...one, tag: "Subtract" },
      { ...one, address: address("b") }
    ]
    for (const other of others) assert.instanceOf(save(other), IdTaken)
    assert.instanceOf(save(one, "key"), IdTaken)
    const fromOther = { ...EncodedMessage.toRequest(one, null, null), sender: "another process" }
    assert.instanceOf(state.messages.save(fromOther, limits, meta()), IdTaken)
    assert.lengthOf(Array.from(state.messages.records()), 1)
  })
})

describe("a runner", () => {
  it("reads the messages of a shard although there are many of another one", () => {
    const { read, save } = make()
    const many = Array.from({ length: 100 }, () => request())
    const last = request(address("b"))
    for (const one of [...many, last]) save(one)
    const found = read({ limit: 10 }).map(({ id }) => id)
    assert.deepStrictEqual(
      found.toSorted(),
      [...many.slice(0, 9), last].map(({ requestId }) => requestId).toSorted()
    )
  })

  it("reads the oldest message of all shards if it has capacity for one", () => {
    const { read, save } = make()
    const [older, newer] = [request(address("b")), request()]
    for (const one of [older, newer]) save(one)
    assert.deepStrictEqual(
      read({ limit: 1 }).map(({ id }) => id),
      [older.requestId]
    )
  })

  it("reads delayed messages although there are many others of the shard", () => {
    const { at, meta, read, save, state } = make()
    const delayed = request()
    state.messages.save(EncodedMessage.toRequest(delayed, null, 50), limits, meta())
    for (let i = 0; i < 100; i++) save(request())
    const isRead = () => read({ limit: 10 }).some(({ id }) => id === delayed.requestId)
    assert.isFalse(isRead())
    at(50)
    assert.isTrue(isRead())
  })

  it("reads a request before its signals, also if it was reset after them", () => {
    const { meta, read, reply, save, state } = make()
    const [one, other] = [request(), request()]
    save(one)
    const answer = EncodedMessage.toReply(exit(one))
    state.messages.reply([answer], null, meta())
    const signal = interrupt(one)
    if (signal._tag !== "Request") state.messages.signal(EncodedMessage.toSignal(signal), meta())
    save(other)
    state.messages.reset(one.requestId, answer.id, meta())
    reply(other)
    assert.deepStrictEqual(
      read().map(({ _tag }) => _tag),
      ["Request", "Signal"]
    )
  })

  it("reads nothing in a shard whose lock it has lost, also while no other runner has it", () => {
    const { meta, read, save, state } = make()
    save()
    state.locks.acquire("one", ["default:1"], 1000, meta())
    assert.lengthOf(read({ runner: "one" }), 1)
    state.locks.release("one", "default:1")
    assert.lengthOf(read({ runner: "one" }), 0)
  })

  it("reads the interrupt of a request that it runs, although the client has not received a chunk", () => {
    const { meta, read, reply, save, state } = make()
    const one = request()
    save(one)
    const known = read().map(({ position }) => position)
    state.messages.reply([EncodedMessage.toReply(chunk(one, 0))], null, meta())
    const signal = interrupt(one)
    if (signal._tag !== "Request") state.messages.signal(EncodedMessage.toSignal(signal), meta())
    assert.deepStrictEqual(
      read({ known }).map(({ _tag }) => _tag),
      ["Signal"]
    )
    // After ten minutes it reads the request again, and another runner has to end it.
    assert.deepStrictEqual(
      read().map(({ _tag }) => _tag),
      ["Request", "Signal"]
    )
    const reread = () => state.messages.unprocessedWithIds([one.requestId], 0)
    assert.lengthOf(reread(), 1)
    reply(one)
    assert.lengthOf(reread(), 0)
  })

  it("gets large requests by their ids in several answers, the oldest first", () => {
    const { save, state } = make()
    const requests = Array.from({ length: 3 }, () => request(address(), "Add", "x".repeat(3 * 1024 * 1024)))
    for (const one of requests) save(one)
    const ids = requests.map(({ requestId }) => requestId)
    assert.deepStrictEqual(
      state.messages.unprocessedWithIds(ids.toReversed(), 0).map(({ id }) => id),
      ids.slice(0, 2)
    )
  })
})

describe("a reply", () => {
  it("is refused if another runner holds the lock of the shard", () => {
    const { meta, reply, save, state } = make()
    const one = request()
    save(one)
    state.locks.acquire("one", ["default:1"], 1000, meta())
    assert.strictEqual(reply(one, "two")?._tag, "ShardLost")
    assert.isUndefined(reply(one, "one"))
    assert.strictEqual(reply(one, "one")?._tag, "AlreadyAnswered")
  })

  it("is not saved if another one of the same transaction is refused", () => {
    const { meta, reply, save, state } = make()
    const [one, two] = [request(), request()]
    save(one)
    save(two)
    reply(two)
    const replies = [exit(one), exit(two)].map(EncodedMessage.toReply)
    assert.strictEqual(state.messages.reply(replies, null, meta())?._tag, "AlreadyAnswered")
    assert.deepStrictEqual(state.messages.withIds([one.requestId])[0]!.replies, [])
  })

  it("is read with others in several answers if they are large", () => {
    const { reply, save, state } = make()
    const requests = [request(), request(), request()]
    for (const one of requests) {
      save(one)
      reply(one, null, "y".repeat(3 * 1024 * 1024))
    }
    const ids = requests.map(({ requestId }) => requestId)
    assert.strictEqual(state.messages.repliesTo(ids, false).checked, 2)
    assert.strictEqual(state.messages.repliesTo(ids.slice(2), false).checked, 1)
  })

  it("is saved although the messages take too much memory, and new requests are refused", () => {
    const { reply, save, state } = make()
    const one = request()
    const small = { ...limits, maxBytes: 500 }
    assert.isUndefined(save(one, "key", small))
    assert.instanceOf(save(request(), null, small), MessagesFull)
    assert.notInstanceOf(save(request(), "key", small), MessagesFull)
    assert.isUndefined(reply(one))
    state.messages.deleteEntity("Counter", "a")
    assert.isUndefined(save(request(), null, small))
  })
})

describe("a running workflow", () => {
  it("continues although the messages take too much memory, and new ones are refused", () => {
    const { save } = make()
    const full = { ...limits, maxBytes: 700 }
    const workflow = (tag: string) => request(address("1", "Workflow/Trip"), tag)
    assert.isUndefined(save(workflow("run"), "Workflow/Trip/1/run/", full))
    for (let i = 0; i < 10; i++) assert.isUndefined(save(workflow("activity"), null, full))
    for (const entityType of ["Workflow/-/DurableClock", "ClusterCron/report"])
      assert.isUndefined(save(request(address("1", entityType), "run"), null, full))
    for (const tag of ["run", "deferred"])
      assert.instanceOf(save(request(address("2", "Workflow/Trip"), tag), null, full), MessagesFull)
    assert.instanceOf(save(request(), null, full), MessagesFull)
  })

  it("can still send requests to entities when new workflows are refused", () => {
    const { save } = make()
    const full = { ...limits, maxBytes: 5500 }
    const workflow = () => request(address("1", "Workflow/Trip"), "run")
    while (save(workflow(), null, full) === undefined);
    assert.isUndefined(save(request(), null, full))
  })
})

describe("a finished workflow", () => {
  const day = 24 * 60 * 60 * 1000
  const week = { ...limits, keepFinishedMillis: 7 * day }
  const runKey = (id: string) => `Workflow/Trip/${id}/run/`
  const parentKey = "~effect/cluster/ClusterWorkflowEngine/payloadParentKey"
  const run = (id: string, parent?: string) =>
    request(
      address(id, "Workflow/Trip"),
      "run",
      parent === undefined ? {} : { [parentKey]: { workflowName: "Trip", executionId: parent } }
    )
  const suspended = { _tag: "Suspended" }

  it("is deleted with its activities and clocks by new requests after a week", () => {
    const { at, reply, save, state } = make()
    const trip = run("1")
    const activity = request(address("1", "Workflow/Trip"), "activity")
    const clock = request(address("1", "Workflow/-/DurableClock"), "run")
    const others = [request(address("2", "Workflow/-/DurableClock"), "run"), request(address("1"))]
    save(trip, runKey("1"))
    save(run("2"), runKey("2"))
    for (const one of [activity, clock, ...others]) {
      save(one)
      reply(one)
    }
    at(day)
    reply(trip)
    const all = [trip, activity, clock, ...others].map(({ requestId }) => requestId)
    const left = () => state.messages.withIds(all).length
    at(8 * day - 1)
    save(request(), null, week)
    assert.strictEqual(left(), 5)
    at(8 * day)
    save(request(), null, week)
    assert.strictEqual(left(), 2)
  })

  it("is not the answer to a new one after a week, although older ones are deleted first", () => {
    const { at, reply, save, state } = make()
    const trips = ["1", "2", "3", "4"].map((id) => run(id))
    for (const [i, trip] of trips.entries()) {
      save(trip, runKey(`${i + 1}`))
      reply(trip)
    }
    at(7 * day - 1)
    assert.notStrictEqual(save(run("4"), runKey("4"), week), undefined)
    at(7 * day)
    const again = run("4")
    assert.isUndefined(save(again, runKey("4"), week))
    assert.strictEqual(state.messages.withKey(runKey("4"))?.id, again.requestId)
  })

  it("leaves no result that came after it was deleted to the next one with its key", () => {
    const { at, reply, save, state } = make()
    const result = () => request(address("1", "Workflow/Trip"), "deferred")
    const [late, early] = [result(), result()]
    save(late)
    reply(late)
    at(7 * day)
    save(early)
    reply(early)
    save(run("1"), runKey("1"), week)
    const left = state.messages.withIds([late, early].map(({ requestId }) => requestId))
    assert.deepStrictEqual(
      left.map(({ id }) => id),
      [early.requestId]
    )
  })

  it("stays while it only sleeps, or while the workflow that started it is not finished", () => {
    const { at, meta, reply, save, state } = make()
    const [parent, child] = [run("parent"), run("child", "parent")]
    save(parent, runKey("parent"))
    save(child, runKey("child"))
    reply(child)
    reply(parent, null, suspended)
    const isKept = (one: typeof child) => state.messages.withIds([one.requestId]).length === 1
    at(100 * day)
    for (let i = 0; i < 5; i++) save(request(), null, week)
    assert.isTrue(isKept(child) && isKept(parent))
    state.messages.reset(parent.requestId, null, meta())
    save(request(), null, week)
    assert.isTrue(isKept(child))
    reply(parent)
    save(request(), null, week)
    assert.isFalse(isKept(child))
    assert.isTrue(isKept(parent))
  })
})
