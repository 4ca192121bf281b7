/** All methods of the API, by name. */
import * as A from "./AuthMessages.ts"
import * as C from "./ClusterMessages.ts"
import * as K from "./KvMessages.ts"
import * as Method from "./Method.ts"
import type { Init } from "./Table.ts"

const kv = Method.of("etcdserverpb.KV")
const lease = Method.of("etcdserverpb.Lease")
const lock = Method.of("v3lockpb.Lock")
const election = Method.of("v3electionpb.Election")
const cluster = Method.of("etcdserverpb.Cluster")
const auth = Method.of("etcdserverpb.Auth")
const maintenance = Method.of("etcdserverpb.Maintenance")

export const methods = {
  Range: kv(K.RangeRequest, K.RangeResponse, "reader", "kv/range"),
  Put: kv(K.PutRequest, K.PutResponse, "writer", "kv/put"),
  DeleteRange: kv(K.DeleteRangeRequest, K.DeleteRangeResponse, "writer", "kv/deleterange"),
  /** With a write it needs the role `writer`. */
  Txn: kv(K.TxnRequest, K.TxnResponse, "reader", "kv/txn"),
  Compact: kv(K.CompactionRequest, K.Done, "writer", "kv/compaction"),

  Watch: Method.of("etcdserverpb.Watch", "Duplex")(K.WatchRequest, K.WatchResponse, "reader", "watch"),

  LeaseGrant: lease(K.LeaseGrantRequest, K.LeaseResponse, "writer", "lease/grant"),
  LeaseRevoke: lease(K.LeaseId, K.Done, "writer", "lease/revoke", "kv/lease/revoke"),
  LeaseKeepAlive: Method.of("etcdserverpb.Lease", "Duplex")(
    K.LeaseId,
    K.LeaseResponse,
    "writer",
    "lease/keepalive"
  ),
  LeaseTimeToLive: lease(
    K.LeaseTimeToLiveRequest,
    K.LeaseTimeToLiveResponse,
    "reader",
    "lease/timetolive",
    "kv/lease/timetolive"
  ),
  LeaseLeases: lease(K.Empty, K.LeaseLeasesResponse, "reader", "lease/leases", "kv/lease/leases"),

  Lock: lock(C.LockRequest, C.LockResponse, "writer", "lock/lock"),
  Unlock: lock(C.UnlockRequest, K.Done, "writer", "lock/unlock"),
  Campaign: election(C.CampaignRequest, C.CampaignResponse, "writer", "election/campaign"),
  Proclaim: election(C.ProclaimRequest, K.Done, "writer", "election/proclaim"),
  Resign: election(C.ResignRequest, K.Done, "writer", "election/resign"),
  Leader: election(C.LeaderRequest, C.LeaderResponse, "reader", "election/leader"),
  Observe: Method.of("v3electionpb.Election", "Stream")(
    C.LeaderRequest,
    C.LeaderResponse,
    "reader",
    "election/observe"
  ),

  MemberList: cluster(C.MemberListRequest, C.MembersResponse, "reader", "cluster/member/list"),
  MemberAdd: cluster(C.MemberAddRequest, C.MemberAddResponse, "operator", "cluster/member/add"),
  MemberPromote: cluster(C.MemberId, C.MembersResponse, "operator", "cluster/member/promote"),
  MemberRemove: cluster(C.MemberId, C.MembersResponse, "operator", "cluster/member/remove"),
  MemberUpdate: cluster(C.MemberUpdateRequest, C.MembersResponse, "operator", "cluster/member/update"),

  Status: maintenance(K.Empty, C.StatusResponse, "reader", "maintenance/status"),
  /** It changes nothing: alarms follow from the state. */
  Alarm: maintenance(C.AlarmRequest, C.AlarmResponse, "reader", "maintenance/alarm"),
  MoveLeader: maintenance(C.MoveLeaderRequest, K.Done, "operator", "maintenance/transfer-leadership"),
  Defragment: maintenance(K.Empty, K.Done, "operator", "maintenance/defragment"),
  Hash: maintenance(K.Empty, K.Done, "reader", "maintenance/hash"),
  HashKV: maintenance(K.Empty, K.Done, "reader", "maintenance/hashkv"),
  Snapshot: Method.of("etcdserverpb.Maintenance", "Stream")(
    K.Empty,
    K.Done,
    "reader",
    "maintenance/snapshot"
  ),

  AuthEnable: auth(K.Empty, K.Done, "operator", "auth/enable"),
  AuthDisable: auth(K.Empty, K.Done, "operator", "auth/disable"),
  AuthStatus: auth(K.Empty, A.StatusResponse, "reader", "auth/status"),
  Authenticate: auth(A.AuthenticateRequest, A.AuthenticateResponse, "reader", "auth/authenticate"),
  UserAdd: auth(A.UserAddRequest, K.Done, "operator", "auth/user/add"),
  UserGet: auth(A.Name, A.RolesResponse, "reader", "auth/user/get"),
  UserList: auth(K.Empty, A.UsersResponse, "reader", "auth/user/list"),
  UserDelete: auth(A.Name, K.Done, "operator", "auth/user/delete"),
  UserChangePassword: auth(A.ChangePasswordRequest, K.Done, "operator", "auth/user/changepw"),
  UserGrantRole: auth(A.GrantRoleRequest, K.Done, "operator", "auth/user/grant"),
  UserRevokeRole: auth(A.RevokeRoleRequest, K.Done, "operator", "auth/user/revoke"),
  RoleAdd: auth(A.Name, K.Done, "operator", "auth/role/add"),
  RoleGet: auth(A.Role, A.RoleGetResponse, "reader", "auth/role/get"),
  RoleList: auth(K.Empty, A.RolesResponse, "reader", "auth/role/list"),
  RoleDelete: auth(A.Role, K.Done, "operator", "auth/role/delete"),
  RoleGrantPermission: auth(A.GrantPermissionRequest, K.Done, "operator", "auth/role/grant"),
  RoleRevokePermission: auth(A.RevokePermissionRequest, K.Done, "operator", "auth/role/revoke"),

  Check: Method.of("grpc.health.v1.Health")(C.HealthRequest, C.HealthResponse, "anyone"),
  /** etcd's Watch has the same name, so the rest of this one is cut off in its path. */
  "Watch/health": Method.of("grpc.health.v1.Health", "Stream")(C.HealthRequest, C.HealthResponse, "anyone")
}

export type Methods = typeof methods
export type Name = keyof Methods
export type NameOf<Kind extends Method.Kind> = {
  [N in Name]: Methods[N]["kind"] extends Kind ? N : never
}[Name]
export type Request<N extends Name> = ReturnType<ReturnType<Methods[N]["request"]>["decode"]>
export type Response<N extends Name> = ReturnType<ReturnType<Methods[N]["response"]>["decode"]>
export type RequestInit<N extends Name> = Init<Request<N>>
export type ResponseInit<N extends Name> = Init<Response<N>>

export const names = Object.keys(methods) as ReadonlyArray<Name>

/** A method without the types of its messages. */
export const any = (name: Name): Method.Any => methods[name]

/**
 * The port's queue for a call; `undefined` if it starts at once even in a load spike. Streams renew leases
 * and carry watches, `Lock` and `Campaign` wait for other clients, and the other such calls let operators see
 * and repair the cluster.
 */
export const queueOf = (name: Name): "reads" | "writes" | undefined => {
  const { kind, role, service } = methods[name]
  if (kind !== "Unary" || role === "anyone" || /\.(Cluster|Maintenance)$/.test(service)) return undefined
  if (name === "Lock" || name === "Campaign") return undefined
  return role === "reader" && name !== "Txn" ? "reads" : "writes"
}

/** The path of a method in gRPC. */
export const pathOf = (name: Name): string => `/${methods[name].service}/${name.split("/")[0]}`
