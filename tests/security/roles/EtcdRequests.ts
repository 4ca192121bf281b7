/**
 * A sample request for every method of the etcd API, which `Entries.ts` sends to see who is refused. Each is
 * well-formed, so that it gets as far as the check of permissions. It need not succeed after that.
 *
 * Wherever a method allows it, the request asks for something that the user Ann may not do (see `Users.ts`):
 * it reads the key `k`, writes below `public/`, uses somebody else's lease, or manages users and roles.
 */
import type * as Methods from "@effect-raft/etcd/internal/protocol/Methods"
import { bytes } from "./Users.ts"

const key = bytes("k")
/** This is how etcd writes the range of all keys. */
const allKeys = { key: bytes("\0"), range_end: bytes("\0") }
/** A claim to be the leader of the election `k`. */
const leader = { name: key, key, rev: 1 }

// Values of etcd's enumerations `AlarmAction` and `PermissionType`.
const deactivate = 2
const readWrite = 2

/** The requests by method. Those that need a lease use the one with this id. */
export const requests = (lease: bigint): { readonly [Name in Methods.Name]: Methods.RequestInit<Name> } => ({
  Range: allKeys,
  Put: { key: bytes("public/a") },
  DeleteRange: { key: bytes("public/a") },
  // It only reads `k`, and hides that in a comparison of a nested transaction.
  Txn: { failure: [{ request: { _tag: "request_txn", value: { compare: [{ key }] } } }] },
  Compact: { revision: 1 },
  Watch: { request_union: { _tag: "create_request", value: { ...allKeys, start_revision: 1 } } },
  LeaseGrant: { TTL: 60 },
  LeaseRevoke: { ID: lease },
  LeaseKeepAlive: { ID: lease },
  LeaseTimeToLive: { ID: lease, keys: true },
  LeaseLeases: {},
  Lock: { name: bytes("public"), lease },
  Unlock: { key },
  Campaign: { name: bytes("public"), lease },
  Proclaim: { leader },
  Resign: { leader },
  Leader: { name: key },
  Observe: { name: key },
  MemberList: {},
  // Nothing listens at port 1. The new member is a learner, so the node keeps its quorum.
  MemberAdd: { peerURLs: ["https://n3@127.0.0.1:1"], isLearner: true },
  MemberPromote: { ID: 1n },
  MemberRemove: { ID: 1n },
  MemberUpdate: { ID: 1n, peerURLs: ["https://127.0.0.1:1"] },
  Status: {},
  Alarm: { action: deactivate },
  MoveLeader: { targetID: 1n },
  Defragment: {},
  Hash: {},
  HashKV: {},
  Snapshot: {},
  AuthEnable: {},
  AuthDisable: {},
  AuthStatus: {},
  Authenticate: { name: "root", password: "guess" },
  UserAdd: { name: "new", password: "new" },
  UserGet: { name: "root" },
  UserList: {},
  UserDelete: { name: "ann" },
  UserChangePassword: { name: "root", password: "mine" },
  UserGrantRole: { user: "ann", role: "root" },
  UserRevokeRole: { name: "ann", role: "public" },
  RoleAdd: { name: "new" },
  RoleGet: { role: "root" },
  RoleList: {},
  RoleDelete: { role: "public" },
  RoleGrantPermission: { name: "public", perm: { permType: readWrite, ...allKeys } },
  RoleRevokePermission: { role: "public", key: bytes("public/"), range_end: bytes("public0") },
  // The two methods of gRPC's health service.
  Check: {},
  "Watch/health": {}
})
