/** Several groups in one data directory. */
import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import type { LogStore, StoreOwner } from "@effect-raft/core/RaftStorage"
import { GroupId, NodeId } from "@effect-raft/core/internal/model/NodeId"
import { append, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import * as FileStore from "@effect-raft/storage-file/internal/FileStore"
import * as Inspect from "../src/internal/admin/Inspect.ts"
import * as Recover from "../src/internal/admin/Recover.ts"
import { LogFileSystem } from "../src/internal/fs/LogFileSystem.ts"
import * as NodeLogFileSystem from "../src/internal/fs/NodeLogFileSystem.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import { owner, segmentBytes, temporaryDirectory } from "./support.ts"

const groupOf = (name: string): StoreOwner => ({ ...owner, groupId: GroupId.make(name) })

/** A storage on this directory, as one process has it. */
const storageIn = Effect.fnUntraced(function* (directory: string) {
  const files = yield* LogFileSystem
  const storage = yield* FileStore.make(files, { directory, segmentBytes })
  return (name: string) => storage.open(groupOf(name))
})

const termOf = ({ recovered }: LogStore): number => recovered.hardState.currentTerm

describe("several groups in one data directory", () => {
  it.effect("have their own logs and one lock, which lasts until the last one is closed", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const open = yield* storageIn(directory)
      const another = yield* storageIn(directory)
      const scopes = { default: yield* Scope.make(), orders: yield* Scope.make() }
      const first = yield* Scope.provide(open("default"), scopes.default)
      const orders = yield* Scope.provide(open("orders"), scopes.orders)
      yield* first.write(vote(1, "n1"))
      yield* orders.write(vote(7, "n2"))
      assert.includeMembers(readdirSync(directory), ["00000001.wal", "groups", "store.lock"])
      assert.includeMembers(readdirSync(join(directory, "groups", "orders")), ["00000001.wal"])
      assert.notInclude(readdirSync(join(directory, "groups", "orders")), "store.lock")

      const twice = yield* Effect.flip(Effect.scoped(open("orders")))
      assert.match(twice.message, /in use by node n1 of cluster test, group orders, in this process/)
      yield* Scope.close(scopes.default, Exit.void)
      yield* orders.write(append(block(1, 7)))
      const locked = yield* Effect.flip(Effect.scoped(another("default")))
      assert.match(locked.message, /in use by node n1 of cluster test, group orders, process/)
      yield* Scope.close(scopes.orders, Exit.void)

      const terms = yield* Effect.forEach(["default", "orders"], (name) => Effect.map(another(name), termOf))
      assert.deepStrictEqual(terms, [1, 7])
    }).pipe(Effect.provide(NodeLogFileSystem.layer))
  )

  it.effect("refuse a start with another count, which changes nothing", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const open = yield* storageIn(directory)
      yield* Effect.scoped(Effect.flatMap(open("0-of-2"), (store) => store.write(vote(7, "n1"))))
      const list = () => readdirSync(directory, { encoding: "utf8", recursive: true }).toSorted()
      const before = list()
      for (const name of ["0-of-1", "0-of-3", "2-of-3"]) {
        const { message } = yield* Effect.flip(Effect.scoped(open(name)))
        assert.match(message, /data of group 0-of-2, but the node was started with \d groups.*count to 2/)
      }
      assert.deepStrictEqual(list(), before)
      const stores = yield* Effect.forEach(["0-of-2", "1-of-2", "orders"], open)
      assert.deepStrictEqual(stores.map(termOf), [7, 0, 0])
    }).pipe(Effect.provide(NodeLogFileSystem.layer))
  )

  it.effect("are inspected and recovered by name, and the others are not changed", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const open = yield* storageIn(directory)
      yield* Effect.forEach(
        ["default", "orders"],
        (name) => Effect.scoped(Effect.flatMap(open(name), (store) => store.write(append(block(1, 1, 3))))),
        { discard: true }
      )
      const orders = GroupId.make("orders")
      const report = yield* Inspect.inspect(directory)
      assert.deepStrictEqual(report.otherGroups, [orders])
      assert.deepStrictEqual((yield* Inspect.inspect(directory, orders)).owner, groupOf("orders"))

      const ofDefault = () => readFileSync(join(directory, "00000001.wal")).toString("base64")
      const before = ofDefault()
      const address = "127.0.0.1:7001"
      const recovery = yield* Recover.recover({ directory, groupId: orders, address, segmentBytes })
      assert.deepStrictEqual(recovery.owner, groupOf("orders"))
      assert.deepStrictEqual(recovery.membership.voters, [{ id: NodeId.make("n1"), address }])
      assert.strictEqual(ofDefault(), before)

      const ofGroup = join(directory, "groups", "orders")
      const misplaced = yield* Effect.flip(Recover.recover({ directory: ofGroup, address }))
      assert.match(misplaced.message, /it has the data of group orders, not default; give the data directory/)
      const unknown = yield* Effect.flip(Recover.recover({ directory, groupId: GroupId.make("x"), address }))
      assert.match(unknown.message, /groups\/x/)
    }).pipe(Effect.provide(NodeLogFileSystem.layer))
  )
})
