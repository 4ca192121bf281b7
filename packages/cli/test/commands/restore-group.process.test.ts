/**
 * Tests as which groups `effect-raft restore --group-id` can restore a backup. That is how an operator
 * _splits_ a Raft group: each new group starts from the whole backup, and then drops the keys of the others.
 *
 * The group "i-of-n" has the keys whose hash modulo n is i, and the group "default" has all keys. A new group
 * must find all of its keys in the backup. It starts with its timers and jobs paused, because they would
 * otherwise run in every new group.
 *
 * The node and the CLI run in the test's process, with real files.
 */
import * as StateMachine from "@effect-raft/core/StateMachine"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as NodeFs from "node:fs"
import { addresses, scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"
import { run } from "../../../../tests/support/InProcess.ts"

/** Stands for an application's own state machine. */
class Counter extends StateMachine.Service<Counter>()("test/Counter", {
  state: Schema.Int,
  initial: 0,
  commands: { Add: { apply: (count) => ({ state: count + 1 }) } }
}) {}

/** Stands for a second state machine on the same nodes. */
class Accounts extends StateMachine.Service<Accounts>()("test/Accounts", {
  state: Schema.Int,
  initial: 0,
  commands: { Deposit: { apply: (balance) => ({ state: balance + 1 }) } }
}) {}

/**
 * Runs a one-node group with this id and these state machines, and backs it up. Returns functions that
 * restore the backup as another group, each time into a new directory.
 */
const backUp = Effect.fnUntraced(function* (oldGroupId: string, machines: ReadonlyArray<object> = [Counter]) {
  const root = yield* temporaryDirectory
  const { n1: peerAddress, n2: httpAddress } = yield* addresses
  const file = `${root}/old.backup`
  const layerNode = (groupId: string, directory: string) =>
    NodeRaft.layer(machines as [typeof Counter, typeof Accounts, typeof KvMachine], {
      nodeId: "n1",
      members: { n1: peerAddress },
      http: httpAddress,
      groupId,
      directory
    })

  yield* Effect.gen(function* () {
    // A backup has only the state machines that have had a command.
    if (machines.includes(Counter)) yield* Counter.use(({ Add }) => Add())
    if (machines.includes(Accounts)) yield* Accounts.use(({ Deposit }) => Deposit())
    if (machines.includes(KvMachine))
      yield* Effect.provide(
        Kv.use((kv) => kv.put("key", new Uint8Array(1))),
        Kv.layer
      )
    yield* run(["backup", file, "-e", `http://${httpAddress}`])
  }).pipe(Effect.provide(layerNode(oldGroupId, `${root}/old`)))

  const directoryOf = (groupId: string) => `${root}/${groupId}`
  const memberFlags = ["--node-id", "n1", "--member", `n1=${peerAddress}`]
  const restoreAs = (groupId: string, flags: ReadonlyArray<string>) =>
    run([
      "restore",
      file,
      "--group-id",
      groupId,
      "--directory",
      directoryOf(groupId),
      ...memberFlags,
      ...flags
    ])

  return {
    /** Restores the backup, starts the new group, and returns which of its timers and jobs are paused. */
    pausedAfterRestoreAs: Effect.fnUntraced(function* (groupId: string, ...flags: Array<string>) {
      yield* restoreAs(groupId, flags)
      const status = yield* Effect.gen(function* () {
        // The read waits until the node has loaded the restored state.
        yield* Counter.use(({ state }) => state())
        return yield* RaftNode.use((node) => node.status)
      }).pipe(Effect.provide(layerNode(groupId, directoryOf(groupId))))
      return status.machines[0]!.schedule.paused
    }),
    /** Expects that the restore is refused as wrong usage, with this message, and that it creates nothing. */
    expectRefused: Effect.fnUntraced(function* (groupId: string, message: string, ...flags: Array<string>) {
      const { code, errorLines } = yield* restoreAs(groupId, flags)
      expect([code, errorLines.join()]).toEqual([2, expect.stringContaining(message)])
      expect(NodeFs.existsSync(directoryOf(groupId))).toBe(false)
    })
  }
})

scenario("a backup of the default group can become any group i-of-n, which starts paused", () =>
  Effect.gen(function* () {
    const { pausedAfterRestoreAs } = yield* backUp("default")
    expect(yield* pausedAfterRestoreAs("0-of-1")).toBe("All")
    expect(yield* pausedAfterRestoreAs("2-of-3")).toBe("All")
    // Keeping the id is no split, so nothing is paused.
    expect(yield* pausedAfterRestoreAs("default")).toBeUndefined()
  })
)

scenario("a backup of the group 1-of-2 can become only a group whose keys it contains", () =>
  Effect.gen(function* () {
    // This backup has the keys with an odd hash, and every hash that is 5 modulo 6 is odd.
    const { expectRefused, pausedAfterRestoreAs } = yield* backUp("1-of-2")
    expect(yield* pausedAfterRestoreAs("5-of-6")).toBe("All")

    const withEvenHashes = ["0-of-2", "2-of-4", "1-of-3", "default"]
    const malformed = ["5-of-4", "1-of-0", "01-of-4", "orders"]
    for (const groupId of [...withEvenHashes, ...malformed])
      yield* expectRefused(groupId, "such as 1-of-4 or 3-of-4")
  })
)

scenario("a backup of the key-value store cannot be split", () =>
  Effect.gen(function* () {
    const { expectRefused } = yield* backUp("default", [KvMachine])
    yield* expectRefused("0-of-2", "cannot be sharded")
  })
)

scenario("a backup of a group whose id is neither default nor i-of-n cannot be split", () =>
  Effect.gen(function* () {
    const { expectRefused } = yield* backUp("orders")
    yield* expectRefused("0-of-2", 'only the group "default"')
  })
)

scenario("a backup with two state machines can be split only if both are named as sharded", () =>
  Effect.gen(function* () {
    const { expectRefused, pausedAfterRestoreAs } = yield* backUp("default", [Counter, Accounts])
    const sharded = (...names: Array<string>) => names.flatMap((name) => ["--sharded", name])
    yield* expectRefused("0-of-2", "would lose its writes since the backup")
    yield* expectRefused("0-of-2", "For each of test/Accounts:", ...sharded(Counter.key))
    yield* expectRefused("0-of-2", "--sharded names Accounts, but", ...sharded(Counter.key, "Accounts"))
    yield* expectRefused("default", "--sharded is for a split", ...sharded(Counter.key, Accounts.key))
    expect(yield* pausedAfterRestoreAs("0-of-2", ...sharded(Counter.key, Accounts.key))).toBe("All")
  })
)

scenario("a backup that also has the key-value store cannot be split, even if that is named as sharded", () =>
  Effect.gen(function* () {
    const { expectRefused } = yield* backUp("default", [Counter, KvMachine])
    const flags = ["--sharded", Counter.key, "--sharded", KvMachine.key]
    yield* expectRefused("0-of-2", `${KvMachine.key} cannot be sharded`, ...flags)
  })
)

scenario("a split cannot be told to run its jobs", () =>
  Effect.gen(function* () {
    const { expectRefused } = yield* backUp("default")
    yield* expectRefused("0-of-2", "would run the other groups' jobs", "--run-jobs")
  })
)
