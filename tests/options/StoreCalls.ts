/**
 * The part of the table in `OptionCalls.ts` that covers the key-value store and etcd's API. As there, each
 * call passes `more`, an object with an unknown name in it, as the options.
 *
 * An object that describes a range of keys or a transaction counts as options too. If a function takes such
 * an object as well as ordinary options, it has a second entry, whose key ends in ", first argument".
 */
import { EtcdClient, EtcdImport, EtcdServer } from "@effect-raft/etcd"
import { Election, KeyValueStore, KvSchema, Lock, Txn } from "@effect-raft/kv"
import { Auth } from "@effect-raft/kv/Auth"
import { getText, Kv, layerWith, putText } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"

const store = Auth.layer.pipe(Layer.provideMerge(Kv.layer), Layer.provideMerge(KvMachine.layerMemory))
/** Runs an Effect with a new in-memory key-value store. */
const inStore = Effect.provide(store, { local: true })
const withKv = <A, E>(call: (kv: Kv["Service"]) => Effect.Effect<A, E>) => inStore(Kv.use(call))
const withAuth = <A, E>(call: (auth: Auth["Service"]) => Effect.Effect<A, E>) => inStore(Auth.use(call))

const value = new Uint8Array()
/** Valid options for `KvSchema.make`. */
const schemaOptions = { prefix: "texts/", key: Schema.String, value: Schema.String }

export const storeCalls: Readonly<Record<string, (more: object) => unknown>> = {
  "etcd/EtcdClient.make": (more) => EtcdClient.make({ endpoint: "127.0.0.1:1", ...more }),
  "etcd/EtcdImport.read": (more) => EtcdImport.read({} as never, more),
  "etcd/EtcdServer.layer": (more) =>
    Layer.provide(EtcdServer.layer({ listen: "127.0.0.1:0", ...more }), store),
  "kv/Auth.Auth.roles.grantPermission": (more) =>
    withAuth((auth) => auth.roles.grantPermission("a", "read", more)),
  "kv/Auth.Auth.roles.revokePermission": (more) => withAuth((auth) => auth.roles.revokePermission("a", more)),
  "kv/Auth.Auth.authenticate": (more) => withAuth((auth) => auth.authenticate("a", "b", more)),
  "kv/Kv.Kv.get": (more) => withKv((kv) => kv.get("a", more)),
  "kv/Kv.Kv.put": (more) => withKv((kv) => kv.put("a", value, more)),
  "kv/Kv.Kv.delete": (more) => withKv((kv) => kv.delete("a", more)),
  "kv/Kv.Kv.range": (more) => withKv((kv) => kv.range("a", more)),
  "kv/Kv.Kv.range, first argument": (more) => withKv((kv) => kv.range(more)),
  "kv/Kv.Kv.deleteAll": (more) => withKv((kv) => kv.deleteAll(more)),
  "kv/Kv.Kv.txn": (more) => withKv((kv) => kv.txn({}, more)),
  "kv/Kv.Kv.txn, first argument": (more) => withKv((kv) => kv.txn(more)),
  "kv/Kv.Kv.compareAndSet": (more) =>
    withKv((kv) => kv.compareAndSet("a", { expected: null, value, ...more })),
  "kv/Kv.Kv.leases.grant": (more) => withKv((kv) => kv.leases.grant("1 minute", more)),
  "kv/Kv.Kv.watch": (more) => withKv((kv) => Stream.runHead(kv.watch("a", more))),
  "kv/Kv.Kv.watch, first argument": (more) => withKv((kv) => Stream.runHead(kv.watch(more))),
  "kv/Kv.Kv.follow": (more) => withKv((kv) => Stream.runHead(kv.follow("a", more))),
  "kv/Kv.Kv.follow, first argument": (more) => withKv((kv) => Stream.runHead(kv.follow(more))),
  "kv/Kv.Kv.entries": (more) => withKv((kv) => Stream.runHead(kv.entries(more))),
  "kv/Kv.Kv.layerWith": (more) => Kv.layerWith(more),
  "kv/Kv.layerWith": (more) => layerWith(more),
  "kv/Kv.getText": (more) => inStore(getText("a", more)),
  "kv/Kv.putText": (more) => inStore(putText("a", "", more)),
  "kv/KvSchema.KvSchema.put": (more) => inStore(KvSchema.make(schemaOptions).put("a", "", more)),
  "kv/KvSchema.KvSchema.delete": (more) => inStore(KvSchema.make(schemaOptions).delete("a", more)),
  "kv/Lock.withLock": (more) => inStore(Lock.withLock("a", more)(() => Effect.void)),
  "kv/Election.runWhileLeader": (more) => inStore(Election.runWhileLeader("a", more)(() => Effect.void)),
  "kv/KeyValueStore.layer": (more) => Layer.provide(KeyValueStore.layer({ prefix: "", ...more }), store),
  "kv/KvSchema.make": (more) => KvSchema.make({ ...schemaOptions, ...more }),
  "kv/Txn.compare": (more) => Txn.compare(more, "version", "=", 0),
  "kv/Txn.compareValue": (more) => Txn.compareValue(more, "=", value),
  "kv/Txn.compareLease": (more) => Txn.compareLease(more, "=", 0n),
  "kv/Txn.isMissing": (more) => Txn.isMissing(more),
  "kv/Txn.put": (more) => Txn.put("a", value, more),
  "kv/Txn.delete": (more) => Txn.delete("a", more),
  "kv/Txn.delete, first argument": (more) => Txn.delete(more),
  "kv/Txn.range": (more) => Txn.range("a", more),
  "kv/Txn.range, first argument": (more) => Txn.range(more),
  "kv/Txn.txn": (more) => Txn.txn(more)
}
