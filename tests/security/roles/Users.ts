/** Sets up users and keys in a key-value store, for the tests of logins and permissions. */
import type * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"

export const bytes = (text: string) => new TextEncoder().encode(text)
/** The range of all keys that begin with `public/`. "0" is the character after "/". */
export const publicKeys = { key: bytes("public/"), range_end: bytes("public0") }

/**
 * Creates two keys and two users, and enables authentication. The user root may do everything. Ann may only
 * read the `publicKeys`, so she may see `public/a`, but not `k`. Returns the id of the lease that `k` has.
 *
 * The passwords are awkward on purpose. One has a colon, which also separates the name from the password in
 * HTTP's basic authentication, and the other is not ASCII.
 */
export const setUp = Effect.fnUntraced(function* ({ call }: EtcdClient.EtcdClient) {
  // Wait until the cluster serves requests.
  yield* Effect.retry(call("Range", publicKeys), Schedule.spaced(50))

  const { ID: lease } = yield* call("LeaseGrant", { TTL: 3600 })
  yield* call("Put", { key: bytes("k"), value: bytes("classified"), lease })
  yield* call("Put", { key: bytes("public/a"), value: bytes("hello") })

  yield* call("UserAdd", { name: "root", password: "r:t" })
  yield* call("UserGrantRole", { user: "root", role: "root" })

  yield* call("UserAdd", { name: "ann", password: "änn" })
  yield* call("RoleAdd", { name: "public" })
  // A permission without a `permType` allows only reading.
  yield* call("RoleGrantPermission", { name: "public", perm: publicKeys })
  yield* call("UserGrantRole", { user: "ann", role: "public" })

  yield* call("AuthEnable", {})
  return lease
})
