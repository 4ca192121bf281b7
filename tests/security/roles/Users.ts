/** A store with the users root and Ann. */
import type * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"

export const bytes = (text: string) => new TextEncoder().encode(text)
export const publicKeys = { key: bytes("public/"), range_end: bytes("public0") }

/** Ann may read `public/`. The key `k` is not for her, and has the lease that is returned. */
export const setUp = Effect.fnUntraced(function* ({ call }: EtcdClient.EtcdClient) {
  yield* Effect.retry(call("Range", publicKeys), Schedule.spaced(50))
  const { ID: lease } = yield* call("LeaseGrant", { TTL: 3600 })
  yield* call("Put", { key: bytes("k"), value: bytes("classified"), lease })
  yield* call("Put", { key: bytes("public/a"), value: bytes("hello") })
  yield* call("UserAdd", { name: "root", password: "r:t" })
  yield* call("UserGrantRole", { user: "root", role: "root" })
  yield* call("UserAdd", { name: "ann", password: "änn" })
  yield* call("RoleAdd", { name: "public" })
  yield* call("RoleGrantPermission", { name: "public", perm: publicKeys })
  yield* call("UserGrantRole", { user: "ann", role: "public" })
  yield* call("AuthEnable", {})
  return lease
})
