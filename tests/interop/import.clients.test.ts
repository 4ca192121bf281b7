/**
 * Tests a move from etcd to the key-value store. `effect-raft import` copies a real etcd into a backup file,
 * `effect-raft restore` turns that file into a node, and the same gRPC client then reads from both. etcd, the
 * CLI and the node are real processes.
 */
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { existsSync } from "node:fs"
import { join } from "node:path"
import * as Command from "../support/Command.ts"
import * as Serving from "../support/Serving.ts"
import * as Programs from "./Programs.ts"

/** In etcd's API, the range from a zero byte to a zero byte means all keys. */
const allKeys = { key: Uint8Array.of(0), range_end: Uint8Array.of(0) }

/** 1,500 writes to 1,400 keys, so that some keys are overwritten and have the version 2. */
const smallPuts = Array.from({ length: 1500 }, (_, index) => ({
  key: Buffer.from(`small/${index % 1400}`),
  value: Buffer.from(`${index}`)
}))

/** Five values just below etcd's limit of 1.5 MiB for a request. */
const largePuts = Array.from({ length: 5 }, (_, index) => ({
  key: Buffer.from(`z/${index}`),
  value: Buffer.alloc(1_400_000, index)
}))

/** The only key that has a lease. It is not valid UTF-8. */
const leasedKey = Buffer.of(255, 0)

Command.scenario(
  "an import keeps etcd's keys, revisions and leases, lets a watch resume, and refuses a key that is too long",
  () =>
    Effect.gen(function* () {
      // Fill etcd. One of its two leases has no key.
      const etcdUrl = yield* Programs.startEtcd
      const etcd = yield* Programs.connect(etcdUrl)
      const { ID: leaseWithKey } = yield* etcd.call("LeaseGrant", { TTL: 600 })
      const { ID: leaseWithoutKeys } = yield* etcd.call("LeaseGrant", { TTL: 900 })
      const puts = [...smallPuts, ...largePuts, { key: leasedKey, lease: leaseWithKey }]
      yield* Effect.forEach(puts, (put) => etcd.call("Put", put), { concurrency: 16 })
      const before = yield* etcd.call("Range", allKeys)

      // Import it into a backup file. There are 1,400 small keys, 5 large ones, and the leased one.
      const file = join(yield* Command.temporaryDirectory, "etcd.backup")
      const imported = yield* Command.run(["import", "--from-etcd", etcdUrl, file])
      expect(imported.stdout).toContain(`1406 keys and 2 leases at revision ${before.header!.revision}`)
      expect(imported.stderr, "the CLI shows no progress when its output is a pipe").toBe("")

      // Restore the file as a cluster of one node, and start that node.
      const nodeSpec = (yield* Serving.nodeSpecs(1))[0]!
      yield* Command.run([
        "restore",
        file,
        "--directory",
        nodeSpec.directory,
        "--node-id",
        "n1",
        "--member",
        `n1=127.0.0.1:${nodeSpec.peerPort}`
      ])
      yield* Programs.serve(nodeSpec)
      const store = yield* Programs.connect(Programs.etcdUrlOf(nodeSpec))

      // The store has the same keys, with the same values, revisions, versions and leases.
      const after = yield* store.call("Range", allKeys)
      const entriesInHex = ({ kvs }: typeof before) =>
        kvs.map((kv) => ({
          ...kv,
          key: Buffer.from(kv.key).toString("hex"),
          value: Buffer.from(kv.value).toString("hex")
        }))
      expect(entriesInHex(after)).toEqual(entriesInHex(before))
      expect(after.header!.revision).toBe(before.header!.revision)
      expect((yield* store.call("LeaseTimeToLive", { ID: leaseWithoutKeys })).grantedTTL).toBe(900)

      // A client that has seen all of etcd's revisions resumes its watch at the next one, and gets the first
      // write to the store. The first of the two responses only confirms that the watch was created.
      const { header } = yield* store.call("Put", { key: Buffer.from("greeting") })
      const createWatch = {
        _tag: "create_request",
        value: { ...allKeys, start_revision: before.header!.revision + 1 }
      } as const
      const [, changes] = yield* Stream.runCollect(
        Stream.take(store.stream("Watch", Stream.succeed({ request_union: createWatch })), 2)
      )
      expect(changes!.events.map(({ kv }) => kv!.mod_revision)).toEqual([header!.revision])

      // Revoking an imported lease deletes its key.
      yield* store.call("LeaseRevoke", { ID: leaseWithKey })
      expect((yield* store.call("Range", { key: leasedKey })).count).toBe(0)

      // etcd accepts longer keys than the store does. With such a key, an import fails and leaves no file.
      yield* etcd.call("Put", { key: Buffer.alloc(5000, "k") })
      const secondFile = `${file}2`
      const refused = yield* Command.run(["import", "--from-etcd", etcdUrl, secondFile])
      expect(refused.code).toBe(1)
      expect(existsSync(secondFile)).toBe(false)
      expect(refused.stderr).toMatch(/Cannot copy the key "k+": .*4096 bytes/)
    })
)

Command.scenario(
  "an etcd with users is imported only by the role root, and the new cluster admits only root",
  () =>
    Effect.gen(function* () {
      // Ann may read every key, but lacks the role root. Admin has it.
      const etcdUrl = yield* Programs.startEtcd
      yield* Programs.connect(etcdUrl)
      const etcdctl = (url: string, line: string) =>
        Programs.run("etcdctl", ["--endpoints", url, ...line.split(" ")])
      for (const line of [
        "put secret classified",
        "user add root:root-password",
        "user grant-role root root",
        "user add admin:admin-password",
        "user grant-role admin root",
        "role add all",
        // The two spaces give etcdctl the empty prefix.
        "role grant-permission all read  --prefix",
        "user add ann:ann-password",
        "user grant-role ann all",
        "auth enable"
      ])
        yield* etcdctl(etcdUrl, line)

      const file = join(yield* Command.temporaryDirectory, "etcd.backup")
      const importWith = (...flags: Array<string>) =>
        Command.run(["import", "--from-etcd", etcdUrl, file, ...flags])
      for (const flags of [[], ["--user", "ann:ann-password"]]) {
        const { code, stderr } = yield* importWith(...flags)
        expect([code, stderr, existsSync(file)]).toEqual([1, expect.stringContaining("--user root"), false])
      }
      const imported = yield* importWith("--user", "admin:admin-password")
      expect(imported.stderr).toContain("admits only the user root, with the password that admin has in etcd")

      const spec = (yield* Serving.nodeSpecs(1))[0]!
      const memberFlags = ["--node-id", "n1", "--member", `n1=127.0.0.1:${spec.peerPort}`]
      yield* Command.run(["restore", file, "--directory", spec.directory, ...memberFlags])
      yield* Programs.serve(spec)
      const atStore = (line: string) => etcdctl(Programs.etcdUrlOf(spec), line)
      expect(yield* Programs.eventually(atStore("get secret --user root:admin-password"))).toContain(
        "classified"
      )
      expect(yield* Effect.flip(atStore("get secret"))).toContain("user name is empty")
      expect(yield* Effect.flip(atStore("get secret --user ann:ann-password"))).toContain(
        "authentication failed"
      )

      // Root can add a user again.
      yield* atStore("user add ann:ann-password --user root:admin-password")
      expect(yield* Effect.flip(atStore("get secret --user ann:ann-password"))).toContain("permission denied")
    })
)
