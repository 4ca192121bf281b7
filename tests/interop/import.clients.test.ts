/** Moving from real etcd to the store. */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { existsSync } from "node:fs"
import { join } from "node:path"
import * as Command from "../support/Command.ts"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"

const everything = { key: Uint8Array.of(0), range_end: Uint8Array.of(0) }
const key = Buffer.from("greeting")

Command.scenario(
  "an imported cluster has etcd's keys with their revisions and leases, and continues above them",
  () =>
    Effect.gen(function* () {
      const source = yield* Programs.startEtcd
      const etcd = yield* Programs.connect(source)
      const [{ ID: lease }, { ID: unused }] = [
        yield* etcd.call("LeaseGrant", { TTL: 600 }),
        yield* etcd.call("LeaseGrant", { TTL: 900 })
      ]
      const puts = [
        ...Array.from({ length: 1500 }, (_, at) => ({
          key: Buffer.from(`small/${at % 1400}`),
          value: Buffer.from(`${at}`)
        })),
        ...Array.from({ length: 5 }, (_, at) => ({
          key: Buffer.from(`z/${at}`),
          value: Buffer.alloc(1_400_000, at)
        })),
        { key: Buffer.of(255, 0), lease }
      ]
      yield* Effect.forEach(puts, (put) => etcd.call("Put", put), { concurrency: 16 })
      const before = yield* etcd.call("Range", everything)

      const file = join(yield* Command.temporaryDirectory, "etcd.backup")
      const imported = yield* Command.run(["import", "--from-etcd", source, file])
      expect(imported.stdout).toContain(`1406 keys and 2 leases at revision ${before.header!.revision}`)
      expect(imported.stderr, "no progress in a pipe").toBe("")
      const place = (yield* Serving.nodeSpecs(1))[0]!
      yield* Command.run([
        "restore",
        file,
        "--directory",
        place.directory,
        "--node-id",
        "n1",
        "--member",
        `n1=127.0.0.1:${place.peerPort}`
      ])
      yield* Programs.serve(place)
      const ours = yield* Programs.connect(Programs.urlOf(place))

      const after = yield* ours.call("Range", everything)
      const texts = ({ kvs }: typeof before) =>
        kvs.map((kv) => ({
          ...kv,
          key: Buffer.from(kv.key).toString("hex"),
          value: Buffer.from(kv.value).toString("hex")
        }))
      expect(texts(after)).toEqual(texts(before))
      expect(after.header!.revision).toBe(before.header!.revision)
      expect((yield* ours.call("LeaseTimeToLive", { ID: unused })).grantedTTL).toBe(900)

      // A client that has seen all of etcd continues its watch.
      const { header } = yield* ours.call("Put", { key })
      const create = {
        _tag: "create_request",
        value: { ...everything, start_revision: before.header!.revision + 1 }
      } as const
      const [, changes] = yield* Stream.runCollect(
        Stream.take(ours.stream("Watch", Stream.succeed({ request_union: create })), 2)
      )
      expect(changes!.events.map(({ kv }) => kv!.mod_revision)).toEqual([header!.revision])
      yield* ours.call("LeaseRevoke", { ID: lease })
      expect((yield* ours.call("Range", { key: Buffer.of(255, 0) })).count).toBe(0)

      // A key that the store cannot hold.
      yield* etcd.call("Put", { key: Buffer.alloc(5000, "k") })
      const refused = yield* Command.run(["import", "--from-etcd", source, `${file}2`])
      expect([refused.code, existsSync(`${file}2`)]).toEqual([1, false])
      expect(refused.stderr).toMatch(/Cannot copy the key "k+": .*4096 bytes/)
    })
)
