/**
 * Tests that `EtcdImport` keeps a source's protection by a login. One of our nodes stands in for etcd, and
 * `tests/interop` imports a real one.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as EtcdClient from "../src/EtcdClient.ts"
import * as EtcdImport from "../src/EtcdImport.ts"
import * as EtcdError from "../src/internal/protocol/EtcdError.ts"
import * as Nodes from "./support/Nodes.ts"

const root = { name: "root", password: "secret" }

const requiresLogin = (etcd: EtcdClient.EtcdClient, metadata?: EtcdClient.Metadata) =>
  Effect.map(EtcdImport.read(etcd, { metadata }), (imported) => imported.requiresLogin)

it.live(
  "an import requires a login only if the source has enabled authentication, and then needs the role root",
  () =>
    Effect.gen(function* () {
      const { etcd } = yield* Nodes.startOne()
      yield* etcd.call("UserAdd", root)
      yield* etcd.call("UserGrantRole", { user: "root", role: "root" })
      assert.isFalse(yield* requiresLogin(etcd))

      // Ann may read all keys, which is the range from a zero byte to a zero byte.
      const ann = { name: "ann", password: "other" }
      yield* etcd.call("UserAdd", ann)
      yield* etcd.call("RoleAdd", { name: "all" })
      yield* etcd.call("RoleGrantPermission", {
        name: "all",
        perm: { key: Uint8Array.of(0), range_end: Uint8Array.of(0) }
      })
      yield* etcd.call("UserGrantRole", { user: "ann", role: "all" })
      yield* etcd.call("AuthEnable", {})
      const logIn = (user: typeof root) =>
        Effect.map(etcd.call("Authenticate", user), ({ token }) => ({ token }))

      assert.include((yield* Effect.flip(requiresLogin(etcd, yield* logIn(ann)))).message, "the role root")
      assert.isTrue(yield* requiresLogin(etcd, yield* logIn(root)))
    })
)

it.live(
  "an import from a source without AuthStatus, such as etcd 3.4, requires a login if the user root exists",
  () =>
    Effect.gen(function* () {
      const { etcd } = yield* Nodes.startOne()
      const call: typeof etcd.call = (name, ...rest) =>
        name === "AuthStatus"
          ? Effect.fail(EtcdError.own("Unimplemented", "unknown method"))
          : etcd.call(name, ...rest)
      assert.isFalse(yield* requiresLogin({ ...etcd, call }))
      yield* etcd.call("UserAdd", root)
      assert.isTrue(yield* requiresLogin({ ...etcd, call }))
    })
)
