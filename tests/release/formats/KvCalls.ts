/**
 * Samples of each command, query and subscription of the key-value store. `Machines.ts` applies the commands
 * in this order, one per second of the log's time, and records all bytes for later releases.
 * `tests/security/roles` sends them too, to check who may make each call.
 *
 * The log index of a command is its position in the list, counted from 1. Revisions and generated lease ids
 * are derived from that index, so add new commands only at the end.
 */
import type { KvCommand } from "@effect-raft/kv/KvMachine"
import * as KeyRange from "@effect-raft/kv/internal/store/KeyRange"
import * as Fixture from "../../support/fixtures/KvFixture.ts"

const text = (value: string) => new TextEncoder().encode(value)
const allKeys = KeyRange.from({ prefix: "" })

/** The id of the lease that the command at `index` grants without choosing one, as in `Leases.generateId`. */
const leaseGrantedAt = (index: number) => 0x7e00_0000_0000_0000n + BigInt(index)
const hourLease = leaseGrantedAt(5)
const shortLease = leaseGrantedAt(12)
/** A client may also choose the id of its lease, even a negative one. */
const chosenLease = -9n
const unknownLease = 99n

/** Its conditions hold, so it runs the `then` branch, which has each kind of operation. */
const txn: KvCommand = {
  _tag: "Txn",
  if: [
    { range: KeyRange.from("greeting"), field: "version", relation: ">", to: 0 },
    { range: KeyRange.from("greeting"), field: "value", relation: "=", to: text("hallo") }
  ],
  then: [
    { _tag: "Put", key: "tasks/1", value: text("pack"), lease: null, previous: false },
    { _tag: "Put", key: "worker", value: null, lease: "keep", previous: true },
    { _tag: "Range", range: allKeys, limit: 2, isReversed: true, keysOnly: true },
    { _tag: "Delete", range: KeyRange.from({ prefix: "old/" }), previous: true },
    {
      _tag: "Txn",
      if: [],
      then: [{ _tag: "Put", key: "tasks/2", value: text("send"), lease: null, previous: false }],
      else: []
    }
  ],
  else: [{ _tag: "Range", range: allKeys }]
}

/** A password as the store keeps it: a salt of 16 bytes and a hash of 32. */
const password = new Uint8Array(48).fill(1)
const tasks = KeyRange.from({ prefix: "tasks/" })

/**
 * Each kind of change to users and roles. Some are refused, so that errors are recorded too. The last one
 * disables authentication again, so that tests can read the recorded store.
 */
const authChanges: ReadonlyArray<Extract<KvCommand, { _tag: "AuthChange" }>["change"]> = [
  { _tag: "AddUser", user: "root", password },
  { _tag: "AddUser", user: "ann", password: null },
  { _tag: "ChangePassword", user: "ann", password },
  { _tag: "GrantRole", user: "root", role: "root" },
  { _tag: "AddRole", role: "tasks" },
  { _tag: "GrantPermission", role: "tasks", permission: { range: tasks, access: "read" } },
  { _tag: "RevokePermission", role: "tasks", range: allKeys },
  { _tag: "GrantRole", user: "ann", role: "tasks" },
  { _tag: "RevokeRole", user: "ann", role: "root" },
  { _tag: "DeleteUser", user: "missing" },
  { _tag: "DeleteRole", role: "missing" },
  { _tag: "Enable", secret: new Uint8Array(32).fill(2) },
  { _tag: "Disable" }
]

export const commands: ReadonlyArray<KvCommand> = [
  // Indexes 1 to 4: puts. The condition of the third one fails.
  { _tag: "Put", key: "greeting", value: text("hello") },
  { _tag: "Put", key: "städte/köln", value: Uint8Array.of(0, 255) },
  { _tag: "Put", key: "greeting", value: text("refused"), condition: { _tag: "IfAbsent" } },
  { _tag: "Put", key: "greeting", value: text("hallo"), condition: { _tag: "IfMatch", revision: 1 } },

  // 5 to 11: leases that last an hour.
  { _tag: "LeaseGrant", ttlMillis: 3_600_000 },
  { _tag: "Put", key: "worker", value: text("n1"), lease: hourLease },
  { _tag: "LeaseKeepAlive", lease: hourLease },
  { _tag: "LeaseGet", lease: hourLease },
  { _tag: "LeaseGrant", ttlMillis: 3_600_000, id: chosenLease },
  { _tag: "LeaseGet", lease: unknownLease },
  { _tag: "LeaseRevoke", lease: chosenLease },

  // 12 to 14: a lease that expires, and takes its key with it.
  { _tag: "LeaseGrant", ttlMillis: 1000 },
  { _tag: "Put", key: "ends", value: text("soon"), lease: shortLease },
  { _tag: "LeaseExpire" },

  // 15 to 19: deletions, of which the second is refused, and a transaction.
  { _tag: "Put", key: "old/1", value: text("a") },
  { _tag: "Put", key: "old/2", value: text("b") },
  { _tag: "Delete", key: "old/1" },
  { _tag: "Delete", key: "greeting", condition: { _tag: "IfMatch", revision: 99 } },
  txn,

  // From 20: unusual keys and values, and the commands of operators.
  { _tag: "Put", key: "empty", value: new Uint8Array(0) },
  { _tag: "SetQuota", bytes: 1024 ** 3 },
  ...authChanges.map((change) => ({ _tag: "AuthChange" as const, change })),
  // The lone surrogate stands for the byte 0xff, which is not valid UTF-8.
  { _tag: "Put", key: "binary/\udcff", value: text("key") },
  { _tag: "Compact", revision: 1 },
  { _tag: "LeaseKeepAliveAll", leases: [hourLease, unknownLease] }
]

/** They are asked of the state after the last command. */
export const queries = [
  { _tag: "Get", key: "greeting" },
  { _tag: "Get", key: "missing" },
  { _tag: "Revision" },
  { _tag: "AuthStatus" },
  { _tag: "AuthNames" },
  { _tag: "AuthUser", name: "ann" },
  { _tag: "AuthRole", name: "tasks" },
  { _tag: "Leases" },
  { _tag: "Range", range: allKeys },
  { _tag: "Range", range: KeyRange.from({ prefix: "tasks/" }), limit: 1, isReversed: true, keysOnly: true },
  { _tag: "Range", range: allKeys, revision: 1 },
  { _tag: "Range", range: allKeys, sortBy: "createRevision", maxCreateRevision: 6, complete: true },
  {
    _tag: "ReadTxn",
    if: [{ range: allKeys, field: "lease", relation: ">", to: -1n }],
    then: [{ _tag: "Range", range: allKeys, limit: 1 }],
    else: []
  }
]

/** The ways in which a watch can ask for the existing entries before it gets the changes. */
const entriesModes = ["None", "IfCompacted", "First", "Exact"] as const

/** An encoded watch request for each mode. Revision 15 is followed by puts, deletions and the transaction. */
export const subscriptions: ReadonlyArray<Uint8Array> = entriesModes.map((entries) =>
  Fixture.watchRequest({ range: allKeys, after: 15, entries, previous: true })
)
