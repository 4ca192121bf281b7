/**
 * The rules for runners and shard locks in `ClusterState`, the replicated state behind Effect's cluster. The
 * tests call its methods directly, as the commands of `ClusterMachine` would, without a Raft node.
 *
 * A _runner_ is a process that executes the entities of the _shards_, such as "default:1", whose locks it
 * holds. It registers under its network address, and gets a numeric _machine id_ in return.
 */
import { assert, describe, it } from "vitest"
import { ClusterState } from "../../src/internal/machine/ClusterState.ts"
import { metaAt } from "../support/Meta.ts"

/** How long the registrations and the shard locks of the runners last, unless a test says otherwise. */
const ttlMillis = 1000

/** An empty state. The time is 0 until the test sets it. */
const setUp = () => {
  let index = 0
  let nowMillis = 0
  return {
    state: new ClusterState(),
    /** The metadata of the next command: a new log index, and the current time. */
    nextMeta: () => {
      index += 1
      return metaAt(nowMillis, index)
    },
    setTime: (millis: number) => {
      nowMillis = millis
    }
  }
}

describe("the shard lock of a dead runner", () => {
  // If each new leader restarted the lock's time, frequent elections would keep the shard locked forever.
  it("expires on time although a new Raft term has begun meanwhile", () => {
    const { locks } = new ClusterState()
    const lockMillis = 35_000
    const termMillis = 30_000
    const logIndex = 1
    /** The metadata of a command at this time, if a new term begins every `termMillis`. */
    const at = (millis: number) => ({
      ...metaAt(millis, logIndex),
      termStartMillis: millis - (millis % termMillis)
    })
    locks.acquire("dead", ["s"], lockMillis, at(0))
    assert.deepStrictEqual(locks.acquire("alive", ["s"], lockMillis, at(lockMillis - 1)), [])
    assert.deepStrictEqual(locks.acquire("alive", ["s"], lockMillis, at(lockMillis)), ["s"])
  })
})

// Effect puts a process's machine id into the ids of its messages. If two processes that send messages had
// the same machine id, their message ids could collide. Even a runner that has left may still be sending.
describe("machine ids", () => {
  /** Effect's message ids have 10 bits for the machine id. */
  const machineIdCount = 1024

  /** Registers a runner whose address is the number `host`, and returns its machine id. */
  const register = ({ nextMeta, state }: ReturnType<typeof setUp>, { host }: { host: number }) =>
    state.runners.register({ address: `${host}`, runner: `${host}`, isHealthy: true, ttlMillis }, nextMeta())

  it("stay reserved for a runner that has left, while unused ones remain", () => {
    const cluster = setUp()
    assert.strictEqual(register(cluster, { host: 0 }), 0)
    cluster.state.runners.unregister({ address: "0" })
    assert.strictEqual(register(cluster, { host: 1 }), 1)
    assert.strictEqual(register(cluster, { host: 0 }), 0)
  })

  it("are taken from runners that have left once all are used, starting with the longest silent one", () => {
    const cluster = setUp()
    for (let host = 0; host < machineIdCount; host++) assert.strictEqual(register(cluster, { host }), host)

    // The runners 7 and 9 leave, but 7 has renewed its registration more recently.
    cluster.setTime(10)
    cluster.state.runners.renew({ address: "7" }, cluster.nextMeta())
    cluster.state.runners.unregister({ address: "7" })
    cluster.state.runners.unregister({ address: "9" })

    // Two new runners get their ids.
    assert.strictEqual(register(cluster, { host: 2000 }), 9)
    assert.strictEqual(register(cluster, { host: 2001 }), 7)
    assert.lengthOf(cluster.state.runners.current(), machineIdCount)
  })

  it("differ for two processes with the same address, and stay the same when those register again", () => {
    const { nextMeta, state } = setUp()
    const registration = { address: "a", runner: "a", isHealthy: true, ttlMillis }
    const registerProcess = (process: string) =>
      state.runners.register({ ...registration, process }, nextMeta())
    assert.deepStrictEqual(["a/1", "a/2", "a/1", "a/2"].map(registerProcess), [0, 1, 0, 1])
  })
})

// Several processes can have one address, after a restart or because of a wrong configuration. Only one of
// them is on the list of runners. Here the address is "a", and the process "1" has the full name "a/1".
describe("a runner address that several processes use", () => {
  const setUpAddress = () => {
    const cluster = setUp()
    const { nextMeta, state } = cluster
    const sender = (process: string) => ({ address: "a", process: `a/${process}` })
    return {
      ...cluster,
      sender,
      /** `node` is the Raft node that runs in the process, and `previous` names its earlier processes. */
      register: (
        process: string,
        { node, previous = [] }: { node?: string; previous?: ReadonlyArray<string> } = {}
      ) =>
        state.runners.register(
          {
            ...sender(process),
            ...(node !== undefined && { node }),
            previous,
            runner: process,
            isHealthy: true,
            ttlMillis
          },
          nextMeta()
        ),
      /** The processes on the list of runners. */
      listed: () => state.runners.current().map(({ runner }) => runner)
    }
  }

  it("belongs to the first process until that unregisters, and the second does not inherit its locks", () => {
    const { listed, nextMeta, register, sender, state } = setUpAddress()
    register("1")
    state.locks.acquire("a/1", ["default:1"], ttlMillis, nextMeta())
    register("2")
    assert.deepStrictEqual(listed(), ["1"])
    assert.isTrue(state.runners.isTaken(sender("2"), nextMeta()))
    assert.isFalse(state.runners.isTaken(sender("1"), nextMeta()))

    // When the second process leaves, it does not take the first one off the list.
    state.runners.unregister(sender("2"))
    assert.deepStrictEqual(listed(), ["1"])

    // When the first one leaves, the address is free. It keeps its lock, because it may still be working.
    state.runners.unregister(sender("1"))
    register("2")
    assert.deepStrictEqual(listed(), ["2"])
    assert.strictEqual(state.locks.holderOf("default:1"), "a/1")
  })

  it("passes to the second process when the first one's registration expires, and does not pass back", () => {
    const { listed, nextMeta, register, sender, setTime, state } = setUpAddress()
    register("1")
    register("2")

    setTime(ttlMillis)
    assert.isFalse(state.runners.isTaken(sender("2"), nextMeta()))
    register("2")
    register("1")
    assert.deepStrictEqual(listed(), ["2"])
  })

  it("passes at once to the next process of a crashed node, and the old process's locks are released", () => {
    const { listed, nextMeta, register, state } = setUpAddress()
    register("1", { node: "n1" })
    state.locks.acquire("a/1", ["default:1"], ttlMillis, nextMeta())

    // The process of another node does not get the address.
    register("2", { node: "n2" })
    assert.deepStrictEqual(listed(), ["1"])

    // n1 restarts as the process "3", looks up its earlier processes, and names them when it registers.
    const previous = state.runners.processesOf("n1", "a")
    assert.deepStrictEqual(previous, ["a/1"])
    register("3", { node: "n1", previous })
    assert.deepStrictEqual(listed(), ["3"])
    assert.isUndefined(state.locks.holderOf("default:1"))
  })

  it("stays with a node's current process when the registration of its crashed predecessor arrives late", () => {
    const { listed, nextMeta, register, state } = setUpAddress()
    register("2", { node: "n1" })
    state.locks.acquire("a/2", ["default:1"], ttlMillis, nextMeta())
    register("1", { node: "n1" })
    assert.deepStrictEqual(listed(), ["2"])
    assert.strictEqual(state.locks.holderOf("default:1"), "a/2")
  })
})
