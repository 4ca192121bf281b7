/**
 * Commands, queries and subscriptions of each kind for the key-value store. The revision of a command is its
 * position, from 1.
 */
import type { KvCommand } from "@effect-raft/kv/KvMachine"
import * as KeyRange from "@effect-raft/kv/internal/store/KeyRange"
import * as Fixture from "../../support/fixtures/KvFixture.ts"

const text = (value: string) => new TextEncoder().encode(value)
const all = KeyRange.from({ prefix: "" })

const txn: KvCommand = {
  _tag: "Txn",
  if: [
    { range: KeyRange.from("greeting"), field: "version", relation: ">", to: 0 },
    { range: KeyRange.from("greeting"), field: "value", relation: "=", to: text("hallo") }
  ],
  then: [
    { _tag: "Put", key: "tasks/1", value: text("pack"), lease: null, previous: false },
    { _tag: "Put", key: "worker", value: null, lease: "keep", previous: true },
    { _tag: "Range", range: all, limit: 2, isReversed: true, keysOnly: true },
    { _tag: "Delete", range: KeyRange.from({ prefix: "old/" }), previous: true },
    {
      _tag: "Txn",
      if: [],
      then: [{ _tag: "Put", key: "tasks/2", value: text("send"), lease: null, previous: false }],
      else: []
    }
  ],
  else: [{ _tag: "Range", range: all }]
}

const password = new Uint8Array(48).fill(1)
const tasks = KeyRange.from({ prefix: "tasks/" })

/** They end with authentication disabled, so that tests can read the recorded store. */
const authChanges: ReadonlyArray<Extract<KvCommand, { _tag: "AuthChange" }>["change"]> = [
  { _tag: "AddUser", user: "root", password },
  { _tag: "AddUser", user: "ann", password: null },
  { _tag: "ChangePassword", user: "ann", password },
  { _tag: "GrantRole", user: "root", role: "root" },
  { _tag: "AddRole", role: "tasks" },
  { _tag: "GrantPermission", role: "tasks", permission: { range: tasks, access: "read" } },
  { _tag: "RevokePermission", role: "tasks", range: all },
  { _tag: "GrantRole", user: "ann", role: "tasks" },
  { _tag: "RevokeRole", user: "ann", role: "root" },
  { _tag: "DeleteUser", user: "missing" },
  { _tag: "DeleteRole", role: "missing" },
  { _tag: "Enable", secret: new Uint8Array(32).fill(2) },
  { _tag: "Disable" }
]

export const commands: ReadonlyArray<KvCommand> = [
  { _tag: "Put", key: "greeting", value: text("hello") },
  { _tag: "Put", key: "städte/köln", value: Uint8Array.of(0, 255) },
  { _tag: "Put", key: "greeting", value: text("refused"), condition: { _tag: "IfAbsent" } },
  { _tag: "Put", key: "greeting", value: text("hallo"), condition: { _tag: "IfMatch", revision: 1 } },
  { _tag: "LeaseGrant", ttlMillis: 3_600_000 },
  { _tag: "Put", key: "worker", value: text("n1"), lease: 0x7e00_0000_0000_0005n },
  { _tag: "LeaseKeepAlive", lease: 0x7e00_0000_0000_0005n },
  { _tag: "LeaseGet", lease: 0x7e00_0000_0000_0005n },
  { _tag: "LeaseGrant", ttlMillis: 3_600_000, id: -9n },
  { _tag: "LeaseGet", lease: 99n },
  { _tag: "LeaseRevoke", lease: -9n },
  { _tag: "LeaseGrant", ttlMillis: 1000 },
  { _tag: "Put", key: "ends", value: text("soon"), lease: 0x7e00_0000_0000_000cn },
  { _tag: "LeaseExpire" },
  { _tag: "Put", key: "old/1", value: text("a") },
  { _tag: "Put", key: "old/2", value: text("b") },
  { _tag: "Delete", key: "old/1" },
  { _tag: "Delete", key: "greeting", condition: { _tag: "IfMatch", revision: 99 } },
  txn,
  { _tag: "Put", key: "empty", value: new Uint8Array(0) },
  { _tag: "SetQuota", bytes: 1024 ** 3 },
  ...authChanges.map((change) => ({ _tag: "AuthChange" as const, change })),
  { _tag: "Put", key: "binary/\udcff", value: text("key") },
  { _tag: "Compact", revision: 1 }
]

export const queries = [
  { _tag: "Get", key: "greeting" },
  { _tag: "Get", key: "missing" },
  { _tag: "Revision" },
  { _tag: "AuthStatus" },
  { _tag: "AuthNames" },
  { _tag: "AuthUser", name: "ann" },
  { _tag: "AuthRole", name: "tasks" },
  { _tag: "Leases" },
  { _tag: "Range", range: all },
  { _tag: "Range", range: KeyRange.from({ prefix: "tasks/" }), limit: 1, isReversed: true, keysOnly: true },
  { _tag: "Range", range: all, revision: 1 },
  { _tag: "Range", range: all, sortBy: "createRevision", maxCreateRevision: 6, complete: true },
  {
    _tag: "ReadTxn",
    if: [{ range: all, field: "lease", relation: ">", to: -1n }],
    then: [{ _tag: "Range", range: all, limit: 1 }],
    else: []
  }
]

export const subscriptions: ReadonlyArray<Uint8Array> = (
  ["None", "IfCompacted", "First", "Exact"] as const
).map((entries) => Fixture.watchRequest({ range: all, after: 15, entries, previous: true }))
