/**
 * Tests `effect-raft import --sqlite`, which turns an existing SQLite file into a backup of a SQL machine,
 * alone or together with an etcd. One of our nodes stands in for that, and tests/interop imports a real one.
 *
 * The node and the CLI run in the test's process, with real files. The state machine is `Notes`, a table of
 * texts.
 */
import * as EtcdClient from "@effect-raft/etcd/EtcdClient"
import * as EtcdServer from "@effect-raft/etcd/EtcdServer"
import { Kv } from "@effect-raft/kv/Kv"
import * as KvHttp from "@effect-raft/kv/KvHttp"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as SqlMachine from "@effect-raft/sqlite/SqlMachine"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeAssert from "node:assert"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { scenario, temporaryDirectory } from "../../../../tests/support/Command.ts"
import { run, serve } from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { peerAddressOf, runSuccessfully, layerNode, Notes } from "../support/Notes.ts"

/**
 * Creates the database to import, alone in a new directory, and keeps it open until the Scope closes. Its
 * table is equivalent to that of `Notes`, but is declared in other words, as another tool would write it.
 */
const createDatabase = Effect.gen(function* () {
  const directory = yield* temporaryDirectory
  const file = NodePath.join(directory, "app.db")
  const db = yield* Effect.acquireRelease(
    Effect.sync(() => new DatabaseSync(file)),
    (opened) => Effect.sync(() => opened.close())
  )
  db.exec(`CREATE TABLE "notes" ("id" integer PRIMARY KEY NOT NULL, "text" varchar(80) NOT NULL);
      INSERT INTO notes VALUES (1, 'imported')`)
  return { directory, file, backup: NodePath.join(directory, "app.backup") }
})

/** Says that the database belongs to `Notes`, and that it already has that state machine's only migration. */
const machineFlags = ["--machine", Notes.key, "--migrations", "1"]

scenario("import exits with 2 for invalid flags and with 1 for a missing file, and writes nothing", () =>
  Effect.gen(function* () {
    const { backup, directory, file } = yield* createDatabase
    const invalidFlags = {
      "no source": [],
      "no --machine": ["--sqlite", file],
      "no --migrations": ["--sqlite", file, "--machine", "a"],
      "the store's name": ["--sqlite", file, "--machine", KvMachine.key, "--migrations", "1"],
      "no --sqlite": ["--from-etcd", "http://127.0.0.1:1", ...machineFlags],
      "two sources, but no --migrations": [
        "--sqlite",
        file,
        "--machine",
        "a",
        "--from-etcd",
        "http://127.0.0.1:1"
      ]
    }
    for (const [problem, flags] of Object.entries(invalidFlags))
      expect((yield* run(["import", ...flags, backup])).code, problem).toBe(2)

    const missingFile = `${file}2`
    const missing = yield* run(["import", "--sqlite", missingFile, ...machineFlags, backup])
    expect([missing.code, missing.errorLines]).toEqual([1, [expect.stringContaining("no such file")]])
    expect(NodeFs.readdirSync(directory)).toEqual(["app.db"])
  })
)

scenario("a node starts on an imported database only if its migrations describe the same schema", () =>
  Effect.gen(function* () {
    const spec = (yield* Serving.nodeSpecs(1))[0]!
    const { backup, directory, file } = yield* createDatabase

    // Import the database, and restore the backup. `runSuccessfully` runs the CLI, and expects exit code 0.
    yield* runSuccessfully("import", "--sqlite", file, ...machineFlags, backup)
    expect(NodeFs.readdirSync(directory).toSorted()).toEqual(["app.backup", "app.db"])
    const memberFlags = ["--node-id", "n1", "--member", `n1=${peerAddressOf(spec)}`]
    yield* runSuccessfully("restore", backup, "--directory", spec.directory, ...memberFlags)

    // A node with another schema does not start, and names the differences. Its first start installs the
    // backup's database, and its second finds it already installed. Both must check the schema.
    const OtherSchema = SqlMachine.Service<Notes>()(Notes.key, {
      migrations: ["CREATE TABLE notes (id INTEGER PRIMARY KEY, text TEXT); CREATE TABLE tags (name)"],
      commands: { Add: { apply: () => {} } }
    })
    const startWithOtherSchema = Effect.provide(Effect.void, layerNode(spec, OtherSchema as never))
    for (const start of ["first start", "second start"])
      expect(yield* Effect.flip(startWithOtherSchema), start).toMatchObject({
        _tag: "IncompatibleSchema",
        detail:
          'the column notes.text is "TEXT NOT NULL" in the database, but "TEXT" in the migrations; the table tags is only in the migrations'
      })

    // A node with the matching schema has the imported row. Each `onNode` starts the node, and stops it
    // again.
    const onNode = Effect.provide(layerNode(spec))
    yield* onNode(Notes.use(({ Add }) => Add({ text: "after" })))
    expect(yield* onNode(Notes.use(({ All }) => All()))).toEqual(["imported", "after"])
  })
)

const etcdUrlOf = ({ etcdPort }: Serving.NodeSpec) => `http://127.0.0.1:${etcdPort}`
const root = { name: "root", password: "secret" }

/** The three values fill more than one chunk of a backup, which has at most 1 MiB. */
const entries = ["a", "b", "c"].map((key) => ({ key: Buffer.from(key), value: Buffer.alloc(500_000, key) }))
const allEntries = { key: Buffer.from("a"), range_end: Buffer.from("d") }

/**
 * Starts an etcd that has `entries`, all with one lease, and that requires the login `root`. Returns the
 * flags that name it, its revision and its keys.
 */
const startEtcd = Effect.gen(function* () {
  const spec = (yield* Serving.nodeSpecs(1))[0]!
  yield* serve(spec, ["--etcd", `127.0.0.1:${spec.etcdPort}`])
  const etcd = yield* EtcdClient.make({ endpoint: etcdUrlOf(spec), timeout: "1 minute" })
  const { ID: lease } = yield* etcd.call("LeaseGrant", { TTL: 3600 })
  for (const entry of entries) yield* etcd.call("Put", { ...entry, lease })
  const { header, kvs } = yield* etcd.call("Range", allEntries)
  yield* etcd.call("UserAdd", root)
  yield* etcd.call("UserGrantRole", { user: "root", role: "root" })
  yield* etcd.call("AuthEnable", {})
  return { etcdFlags: ["--from-etcd", etcdUrlOf(spec)], revision: header!.revision, kvs }
})

scenario("if either of two sources is refused, import exits with 1 and writes nothing", () =>
  Effect.gen(function* () {
    const { backup, directory, file } = yield* createDatabase
    const { etcdFlags } = yield* startEtcd
    const attempts = {
      "--user root": ["--sqlite", file],
      "Cannot authenticate": ["--sqlite", file, "--user", "root:wrong"],
      "no such file": ["--sqlite", `${file}2`, "--user", "root:secret"]
    }
    for (const [message, flags] of Object.entries(attempts)) {
      const { code, errorLines } = yield* run(["import", ...etcdFlags, ...machineFlags, ...flags, backup])
      expect([code, errorLines]).toEqual([1, [expect.stringContaining(message)]])
      expect(NodeFs.readdirSync(directory)).toEqual(["app.db"])
    }
  })
)

scenario("a node starts from an etcd and a database together, and admits only root to the keys", () =>
  Effect.gen(function* () {
    const { backup, directory, file } = yield* createDatabase
    const { etcdFlags, kvs, revision } = yield* startEtcd

    // Import both sources, and restore the backup.
    const sourceFlags = [...etcdFlags, "--user", "root:secret", "--sqlite", file, ...machineFlags]
    const { errorLines, outputLines } = yield* run(["import", ...sourceFlags, "--json", backup])
    expect(JSON.parse(outputLines.join())).toMatchObject({ keys: 3, leases: 1, machine: Notes.key })
    expect(errorLines).toEqual([expect.stringContaining("admits only the user root")])
    expect(NodeFs.readdirSync(directory).toSorted()).toEqual(["app.backup", "app.db"])
    const spec = (yield* Serving.nodeSpecs(1))[0]!
    const memberFlags = ["--node-id", "n1", "--member", `n1=${peerAddressOf(spec)}`]
    yield* runSuccessfully("restore", backup, "--directory", spec.directory, ...memberFlags)

    const node = NodeRaft.layer([KvMachine, Notes], {
      nodeId: "n1",
      members: { n1: peerAddressOf(spec) },
      directory: spec.directory,
      config: LongTimeouts.soleConfig,
      http: `127.0.0.1:${spec.httpPort}`
    })
    const onNode = Effect.provide(
      Layer.merge(KvHttp.layer, EtcdServer.layer({ listen: `127.0.0.1:${spec.etcdPort}` })).pipe(
        Layer.provide(Kv.layer),
        Layer.provideMerge(node)
      )
    )
    /** Checks the data of both sources, and adds to both. `texts` are the notes that must exist. */
    const checkAndWrite = Effect.fnUntraced(function* (texts: ReadonlyArray<string>) {
      const notes = yield* Notes
      expect(yield* notes.All()).toEqual(texts)
      yield* notes.Add({ text: "after" })

      const store = yield* EtcdClient.make({ endpoint: etcdUrlOf(spec), timeout: "1 minute" })
      expect(yield* Effect.flip(store.call("Range", allEntries))).toMatchObject({ kind: "EmptyUser" })
      const { token } = yield* store.call("Authenticate", root)
      // Vitest would compare the large values one byte at a time, which takes seconds.
      NodeAssert.deepStrictEqual((yield* store.call("Range", allEntries, { token })).kvs, kvs)
      const { header } = yield* store.call("Put", { key: Buffer.from("new") }, { token })
      expect(header!.revision).toBeGreaterThan(revision)

      // The login also protects the admin API, through which an operator reads the tables.
      const select = ["sql", "SELECT text FROM notes", "--endpoint", spec.url]
      expect((yield* run(select)).code).toBe(2)
      expect((yield* run([...select, "--user", "root:secret"])).outputLines.join()).toContain("imported")
    }, Effect.scoped)

    // The first start installs the backup, and the second finds it already installed.
    yield* onNode(checkAndWrite(["imported"]))
    yield* onNode(checkAndWrite(["imported", "after"]))
  })
)
