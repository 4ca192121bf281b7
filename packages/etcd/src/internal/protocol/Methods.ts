/**
 * The table of all methods of the etcd API, by name. The server finds in it the method for a path, its
 * codecs, and who may call it. `EtcdClient` finds the path and the codecs. The types of requests and
 * responses, on both sides, are derived from it.
 *
 * The messages of the services Lock, Election and Maintenance, and of the health check, are in
 * `ClusterMessages.ts` too.
 */
import * as Auth from "./AuthMessages.ts"
import * as Cluster from "./ClusterMessages.ts"
import * as Kv from "./KvMessages.ts"
import * as Method from "./Method.ts"
import type { Init } from "./Table.ts"

// Each of these defines the unary methods of one gRPC service.
const kv = Method.of("etcdserverpb.KV")
const lease = Method.of("etcdserverpb.Lease")
const lock = Method.of("v3lockpb.Lock")
const election = Method.of("v3electionpb.Election")
const cluster = Method.of("etcdserverpb.Cluster")
const auth = Method.of("etcdserverpb.Auth")
const maintenance = Method.of("etcdserverpb.Maintenance")
const health = Method.of("grpc.health.v1.Health")

// These define the methods that have streams.
const watchDuplex = Method.of("etcdserverpb.Watch", "Duplex")
const leaseDuplex = Method.of("etcdserverpb.Lease", "Duplex")
const electionStream = Method.of("v3electionpb.Election", "Stream")
const maintenanceStream = Method.of("etcdserverpb.Maintenance", "Stream")
const healthStream = Method.of("grpc.health.v1.Health", "Stream")

/**
 * Each key is the method's name in gRPC. The arguments are its request, its response, the role that a
 * client's certificate needs, and its paths in the JSON gateway.
 */
export const methods = {
  Range: kv(Kv.RangeRequest, Kv.RangeResponse, "reader", "kv/range"),
  Put: kv(Kv.PutRequest, Kv.PutResponse, "writer", "kv/put"),
  DeleteRange: kv(Kv.DeleteRangeRequest, Kv.DeleteRangeResponse, "writer", "kv/deleterange"),
  /** A transaction that contains a write needs the role `writer`, which its handler checks. */
  Txn: kv(Kv.TxnRequest, Kv.TxnResponse, "reader", "kv/txn"),
  Compact: kv(Kv.CompactionRequest, Kv.Done, "writer", "kv/compaction"),

  Watch: watchDuplex(Kv.WatchRequest, Kv.WatchResponse, "reader", "watch"),

  LeaseGrant: lease(Kv.LeaseGrantRequest, Kv.LeaseResponse, "writer", "lease/grant"),
  LeaseRevoke: lease(Kv.LeaseId, Kv.Done, "writer", "lease/revoke", "kv/lease/revoke"),
  LeaseKeepAlive: leaseDuplex(Kv.LeaseId, Kv.LeaseResponse, "writer", "lease/keepalive"),
  LeaseTimeToLive: lease(
    Kv.LeaseTimeToLiveRequest,
    Kv.LeaseTimeToLiveResponse,
    "reader",
    "lease/timetolive",
    "kv/lease/timetolive"
  ),
  LeaseLeases: lease(Kv.Empty, Kv.LeaseLeasesResponse, "reader", "lease/leases", "kv/lease/leases"),

  Lock: lock(Cluster.LockRequest, Cluster.LockResponse, "writer", "lock/lock"),
  Unlock: lock(Cluster.UnlockRequest, Kv.Done, "writer", "lock/unlock"),
  Campaign: election(Cluster.CampaignRequest, Cluster.CampaignResponse, "writer", "election/campaign"),
  Proclaim: election(Cluster.ProclaimRequest, Kv.Done, "writer", "election/proclaim"),
  Resign: election(Cluster.ResignRequest, Kv.Done, "writer", "election/resign"),
  Leader: election(Cluster.LeaderRequest, Cluster.LeaderResponse, "reader", "election/leader"),
  Observe: electionStream(Cluster.LeaderRequest, Cluster.LeaderResponse, "reader", "election/observe"),

  MemberList: cluster(Cluster.MemberListRequest, Cluster.MembersResponse, "monitor", "cluster/member/list"),
  MemberAdd: cluster(Cluster.MemberAddRequest, Cluster.MemberAddResponse, "operator", "cluster/member/add"),
  MemberPromote: cluster(Cluster.MemberId, Cluster.MembersResponse, "operator", "cluster/member/promote"),
  MemberRemove: cluster(Cluster.MemberId, Cluster.MembersResponse, "operator", "cluster/member/remove"),
  MemberUpdate: cluster(
    Cluster.MemberUpdateRequest,
    Cluster.MembersResponse,
    "operator",
    "cluster/member/update"
  ),

  Status: maintenance(Kv.Empty, Cluster.StatusResponse, "monitor", "maintenance/status"),
  /**
   * A reader may call this, because no request changes an alarm. The only alarm, NOSPACE, is on while the
   * store is full.
   */
  Alarm: maintenance(Cluster.AlarmRequest, Cluster.AlarmResponse, "reader", "maintenance/alarm"),
  MoveLeader: maintenance(Cluster.MoveLeaderRequest, Kv.Done, "operator", "maintenance/transfer-leadership"),
  Defragment: maintenance(Kv.Empty, Kv.Done, "operator", "maintenance/defragment"),
  // The server refuses the next three methods as Unimplemented, so the fields of their messages are not
  // declared.
  Hash: maintenance(Kv.Empty, Kv.Done, "reader", "maintenance/hash"),
  HashKV: maintenance(Kv.Empty, Kv.Done, "reader", "maintenance/hashkv"),
  Snapshot: maintenanceStream(Kv.Empty, Kv.Done, "reader", "maintenance/snapshot"),

  AuthEnable: auth(Kv.Empty, Kv.Done, "operator", "auth/enable"),
  AuthDisable: auth(Kv.Empty, Kv.Done, "operator", "auth/disable"),
  AuthStatus: auth(Kv.Empty, Auth.StatusResponse, "reader", "auth/status"),
  Authenticate: auth(Auth.AuthenticateRequest, Auth.AuthenticateResponse, "reader", "auth/authenticate"),
  UserAdd: auth(Auth.UserAddRequest, Kv.Done, "operator", "auth/user/add"),
  UserGet: auth(Auth.Name, Auth.RolesResponse, "reader", "auth/user/get"),
  UserList: auth(Kv.Empty, Auth.UsersResponse, "reader", "auth/user/list"),
  UserDelete: auth(Auth.Name, Kv.Done, "operator", "auth/user/delete"),
  UserChangePassword: auth(Auth.ChangePasswordRequest, Kv.Done, "operator", "auth/user/changepw"),
  UserGrantRole: auth(Auth.GrantRoleRequest, Kv.Done, "operator", "auth/user/grant"),
  UserRevokeRole: auth(Auth.RevokeRoleRequest, Kv.Done, "operator", "auth/user/revoke"),
  RoleAdd: auth(Auth.Name, Kv.Done, "operator", "auth/role/add"),
  RoleGet: auth(Auth.Role, Auth.RoleGetResponse, "reader", "auth/role/get"),
  RoleList: auth(Kv.Empty, Auth.RolesResponse, "reader", "auth/role/list"),
  RoleDelete: auth(Auth.Role, Kv.Done, "operator", "auth/role/delete"),
  RoleGrantPermission: auth(Auth.GrantPermissionRequest, Kv.Done, "operator", "auth/role/grant"),
  RoleRevokePermission: auth(Auth.RevokePermissionRequest, Kv.Done, "operator", "auth/role/revoke"),

  Check: health(Cluster.HealthRequest, Cluster.HealthResponse, "anyone"),
  /**
   * In gRPC this method is called `Watch`, like etcd's. The suffix makes the key unique, and `pathOf` removes
   * it.
   */
  "Watch/health": healthStream(Cluster.HealthRequest, Cluster.HealthResponse, "anyone")
}

export type Methods = typeof methods
export type Name = keyof Methods
/** The names of the methods of the given kind. */
export type NameOf<Kind extends Method.Kind> = {
  [N in Name]: Methods[N]["kind"] extends Kind ? N : never
}[Name]
/** The decoded request of the method `N`. */
export type Request<N extends Name> = ReturnType<ReturnType<Methods[N]["request"]>["decode"]>
/** The decoded response of the method `N`. */
export type Response<N extends Name> = ReturnType<ReturnType<Methods[N]["response"]>["decode"]>
/** A request of the method `N` that is to be sent. A field that is left out has its zero value. */
export type RequestInit<N extends Name> = Init<Request<N>>
/** A response of the method `N` that is to be sent. A field that is left out has its zero value. */
export type ResponseInit<N extends Name> = Init<Response<N>>

export const names = Object.keys(methods) as ReadonlyArray<Name>

/** Returns a method without the types of its messages, for code that passes them on without reading them. */
export const any = (name: Name): Method.Any => methods[name]

/**
 * While the node is overloaded, calls wait in one of two queues, which may also refuse them (see
 * `PortQueues`). This returns the queue for the calls of a method, or `undefined` if they always start at
 * once.
 */
export const queueOf = (name: Name): "reads" | "writes" | undefined => {
  const { kind, role, service } = methods[name]
  // Streams carry watches and renew leases, which must go on during a load spike.
  if (kind !== "Unary") return undefined
  // Health checks and these two services let operators see and repair the cluster.
  if (role === "anyone" || /\.(Cluster|Maintenance)$/.test(service)) return undefined
  // These wait for other clients for any time, and would count towards the queue's limit all the while.
  if (name === "Lock" || name === "Campaign") return undefined
  // A transaction may write, and the queue is chosen before the request has been decoded.
  if (name === "Txn") return "writes"
  return role === "reader" ? "reads" : "writes"
}

/** The path of a method in gRPC, such as "/etcdserverpb.KV/Range". It drops the suffix of "Watch/health". */
export const pathOf = (name: Name): string => `/${methods[name].service}/${name.split("/")[0]}`
