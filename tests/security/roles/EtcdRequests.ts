/** A valid request for every method of the etcd API, about the key `k`, a lease, or other users. */
import type * as Methods from "@effect-raft/etcd/internal/protocol/Methods"
import { bytes } from "./Users.ts"

const key = bytes("k")
const all = { key: bytes("\0"), range_end: bytes("\0") }
const leader = { name: key, key, rev: 1 }

export const requests = (lease: bigint): { readonly [Name in Methods.Name]: Methods.RequestInit<Name> } => ({
  Range: all,
  Put: { key: bytes("public/a") },
  DeleteRange: { key: bytes("public/a") },
  Txn: { failure: [{ request: { _tag: "request_txn", value: { compare: [{ key }] } } }] },
  Compact: { revision: 1 },
  Watch: { request_union: { _tag: "create_request", value: { ...all, start_revision: 1 } } },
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
  MemberAdd: { peerURLs: ["https://n3@127.0.0.1:1"], isLearner: true },
  MemberPromote: { ID: 1n },
  MemberRemove: { ID: 1n },
  MemberUpdate: { ID: 1n, peerURLs: ["https://127.0.0.1:1"] },
  Status: {},
  Alarm: { action: 2 },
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
  RoleGrantPermission: { name: "public", perm: { permType: 2, ...all } },
  RoleRevokePermission: { role: "public", key: bytes("public/"), range_end: bytes("public0") },
  Check: {},
  "Watch/health": {}
})
