/**
 * The protobuf messages of etcd's services KV, Watch and Lease, and those that all services share. etcd's
 * documentation explains the fields: https://etcd.io/docs/v3.5/learning/api/
 *
 * Each field is declared as `name: [number, type]` (see `Table.ts`). Its number and its name must match
 * etcd's `.proto` files, because gRPC sends the number, and the JSON gateway sends the name. That is why the
 * names don't follow our style. The names of the messages are not part of the protocol, so methods whose
 * messages have the same fields can share one. `Methods.ts` says which method uses which.
 */
import {
  bool,
  bytes,
  enumeration,
  id,
  int,
  list,
  message,
  oneOf,
  reference,
  string,
  uid,
  uint,
  type Value
} from "./Table.ts"

// Shared by the services.

export const ResponseHeader = message("ResponseHeader", {
  cluster_id: [1, uid],
  member_id: [2, uid],
  revision: [3, int],
  raft_term: [4, uint]
})
export type ResponseHeader = Value<typeof ResponseHeader>

/** The first field of each of etcd's responses. Write `{ header, … }` to declare it. */
export const header = [1, ResponseHeader] as const

export const Empty = message("Empty", {})
/** A response that has only the header. */
export const Done = message("Done", { header })

export const KeyValue = message("KeyValue", {
  key: [1, bytes],
  create_revision: [2, int],
  mod_revision: [3, int],
  version: [4, int],
  value: [5, bytes],
  lease: [6, id]
})
export type KeyValue = Value<typeof KeyValue>

// The service KV.

export const RangeRequest = message("RangeRequest", {
  key: [1, bytes],
  range_end: [2, bytes],
  limit: [3, int],
  revision: [4, int],
  sort_order: [5, enumeration("SortOrder", ["NONE", "ASCEND", "DESCEND"])],
  sort_target: [6, enumeration("SortTarget", ["KEY", "VERSION", "CREATE", "MOD", "VALUE"])],
  serializable: [7, bool],
  keys_only: [8, bool],
  count_only: [9, bool],
  min_mod_revision: [10, int],
  max_mod_revision: [11, int],
  min_create_revision: [12, int],
  max_create_revision: [13, int]
})
export type RangeRequest = Value<typeof RangeRequest>

export const RangeResponse = message("RangeResponse", {
  header,
  kvs: [2, list(KeyValue)],
  more: [3, bool],
  count: [4, int]
})
export type RangeResponse = Value<typeof RangeResponse>

export const PutRequest = message("PutRequest", {
  key: [1, bytes],
  value: [2, bytes],
  lease: [3, id],
  prev_kv: [4, bool],
  ignore_value: [5, bool],
  ignore_lease: [6, bool]
})
export type PutRequest = Value<typeof PutRequest>

export const PutResponse = message("PutResponse", { header, prev_kv: [2, KeyValue] })

export const DeleteRangeRequest = message("DeleteRangeRequest", {
  key: [1, bytes],
  range_end: [2, bytes],
  prev_kv: [3, bool]
})
export type DeleteRangeRequest = Value<typeof DeleteRangeRequest>

export const DeleteRangeResponse = message("DeleteRangeResponse", {
  header,
  deleted: [2, int],
  prev_kvs: [3, list(KeyValue)]
})

/**
 * A condition of a transaction. `target` selects a property of the key, `result` is the operator, and
 * `target_union` has the value with which the property is compared.
 */
const Compare = message("Compare", {
  result: [1, enumeration("CompareResult", ["EQUAL", "GREATER", "LESS", "NOT_EQUAL"])],
  target: [2, enumeration("CompareTarget", ["VERSION", "CREATE", "MOD", "VALUE", "LEASE"])],
  key: [3, bytes],
  target_union: oneOf({
    version: [4, int],
    create_revision: [5, int],
    mod_revision: [6, int],
    value: [7, bytes],
    lease: [8, id]
  }),
  range_end: [64, bytes]
})
export type Compare = Value<typeof Compare>

/**
 * One operation of a transaction. It can be a nested transaction, which is declared below, hence the
 * `reference`.
 */
const RequestOp = message("RequestOp", {
  request: oneOf({
    request_range: [1, RangeRequest],
    request_put: [2, PutRequest],
    request_delete_range: [3, DeleteRangeRequest],
    request_txn: [4, reference<TxnRequest>("TxnRequest")]
  })
})
export type RequestOp = Value<typeof RequestOp>

/** This type is written by hand, because TypeScript cannot infer the type of a recursive message. */
export interface TxnRequest {
  readonly compare: ReadonlyArray<Compare>
  readonly success: ReadonlyArray<RequestOp>
  readonly failure: ReadonlyArray<RequestOp>
}
export const TxnRequest = message("TxnRequest", {
  compare: [1, list(Compare)],
  success: [2, list(RequestOp)],
  failure: [3, list(RequestOp)]
})

/** The result of one `RequestOp`. */
const ResponseOp = message("ResponseOp", {
  response: oneOf({
    response_range: [1, RangeResponse],
    response_put: [2, PutResponse],
    response_delete_range: [3, DeleteRangeResponse],
    response_txn: [4, reference<TxnResponse>("TxnResponse")]
  })
})
export type ResponseOp = Value<typeof ResponseOp>

/** This type is recursive too, and so is written by hand. */
export interface TxnResponse {
  readonly header: ResponseHeader | undefined
  readonly succeeded: boolean
  readonly responses: ReadonlyArray<ResponseOp>
}
export const TxnResponse = message("TxnResponse", {
  header,
  succeeded: [2, bool],
  responses: [3, list(ResponseOp)]
})

export const CompactionRequest = message("CompactionRequest", { revision: [1, int], physical: [2, bool] })

// The service Watch.

const WatchCreateRequest = message("WatchCreateRequest", {
  key: [1, bytes],
  range_end: [2, bytes],
  start_revision: [3, int],
  progress_notify: [4, bool],
  filters: [5, list(enumeration("FilterType", ["NOPUT", "NODELETE"]))],
  prev_kv: [6, bool],
  watch_id: [7, id],
  fragment: [8, bool]
})
export type WatchCreateRequest = Value<typeof WatchCreateRequest>

export const WatchRequest = message("WatchRequest", {
  request_union: oneOf({
    create_request: [1, WatchCreateRequest],
    cancel_request: [2, message("WatchCancelRequest", { watch_id: [1, id] })],
    progress_request: [3, Empty]
  })
})
export type WatchRequest = Value<typeof WatchRequest>

const Event = message("Event", {
  type: [1, enumeration("EventType", ["PUT", "DELETE"])],
  kv: [2, KeyValue],
  prev_kv: [3, KeyValue]
})
export type Event = Value<typeof Event>

export const WatchResponse = message("WatchResponse", {
  header,
  watch_id: [2, id],
  created: [3, bool],
  canceled: [4, bool],
  compact_revision: [5, int],
  cancel_reason: [6, string],
  fragment: [7, bool],
  events: [11, list(Event)]
})
export type WatchResponse = Value<typeof WatchResponse>

// The service Lease. All times to live (`TTL`) are in seconds.

/** The request of `LeaseRevoke` and `LeaseKeepAlive`, and an item in the response of `LeaseLeases`. */
export const LeaseId = message("LeaseId", { ID: [1, id] })
export const LeaseGrantRequest = message("LeaseGrantRequest", { TTL: [1, int], ID: [2, id] })
/** The response of `LeaseGrant` and `LeaseKeepAlive`. */
export const LeaseResponse = message("LeaseResponse", { header, ID: [2, id], TTL: [3, int] })
export const LeaseTimeToLiveRequest = message("LeaseTimeToLiveRequest", { ID: [1, id], keys: [2, bool] })
export const LeaseTimeToLiveResponse = message("LeaseTimeToLiveResponse", {
  header,
  ID: [2, id],
  TTL: [3, int],
  grantedTTL: [4, int],
  keys: [5, list(bytes)]
})
export const LeaseLeasesResponse = message("LeaseLeasesResponse", { header, leases: [2, list(LeaseId)] })
