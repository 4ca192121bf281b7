/**
 * `effect-raft inspect DIR`: its output and exit code for an intact, a torn, a damaged and a foreign
 * directory.
 */
import { StoreId } from "@effect-raft/core/Identity"
import * as NodeFs from "node:fs"
import * as NodeOs from "node:os"
import * as NodePath from "node:path"
import { RaftStorage } from "@effect-raft/core/RaftStorage"
import { ClusterName, defaultGroup, NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import * as ClusterIdentity from "@effect-raft/core/internal/raft/model/ClusterIdentity"
import * as Membership from "@effect-raft/core/internal/raft/model/Membership"
import { snapshotOf, takeSnapshot } from "@effect-raft/testing/internal/contracts/StorageContractKit"
import { append, block, vote } from "@effect-raft/testing/internal/contracts/StorageScripts"
import { databasePort } from "@effect-raft/sqlite/internal/files/Files"
import * as FileStorage from "@effect-raft/storage-file/FileStorage"
import { InspectionReport } from "@effect-raft/storage-file/internal/admin/InspectionReport"
import { describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as InProcess from "../../../../tests/support/InProcess.ts"

const owner = {
  clusterName: ClusterName.make("shop"),
  groupId: defaultGroup,
  nodeId: NodeId.make("n1")
}

const membership = Membership.ofVoters({ n1: "10.0.0.1:7001", n2: "10.0.0.2:7001" })

const ids = {
  storeId: StoreId.make("5".repeat(32)),
  cluster: { id: ClusterIdentity.ClusterId.make("c".repeat(32)), isCreated: true, membership }
}

/** A node's directory with term 3, a vote and four entries; it is removed with the scope. */
const storeDirectory = Effect.gen(function* () {
  const root = yield* Effect.acquireRelease(
    Effect.sync(() => NodeFs.mkdtempSync(NodePath.join(NodeOs.tmpdir(), "effect-raft-inspect-"))),
    (path) => Effect.sync(() => NodeFs.rmSync(path, { recursive: true }))
  )
  const directory = NodePath.join(root, "n1")
  const files = FileStorage.layer({ directory, segmentBytes: 4096 })
  yield* RaftStorage.use(({ open }) =>
    Effect.scoped(
      Effect.gen(function* () {
        const { saveIdentity, write } = yield* open(owner)
        yield* saveIdentity(ids)
        yield* write(vote(3, "n2", block(1, 3, 2)))
        yield* write(append(block(3, 3, 2)))
      })
    )
  ).pipe(Effect.provide(files))
  return directory
})

const inspect = (...args: ReadonlyArray<string>) =>
  Effect.map(InProcess.run(["inspect", ...args]), ({ code, errorLines, outputLines }) => ({
    code,
    text: outputLines.join("\n"),
    errorLines: errorLines.join("\n")
  }))

const segmentOf = (directory: string) => NodePath.join(directory, "00000001.wal")

/** Changes one bit of the byte at `offset`. */
const flip = (file: string, offset: number) => {
  const bytes = NodeFs.readFileSync(file)
  bytes[offset]! ^= 1
  NodeFs.writeFileSync(file, bytes)
}

const fingerprint = (directory: string) =>
  NodeFs.readdirSync(directory).map((name) => {
    const path = NodePath.join(directory, name)
    return `${name} ${NodeFs.statSync(path).mtimeMs} ${NodeFs.readFileSync(path, "base64")}`
  })

const rejection = { machine: "app/Bank", fromIndex: 1, toIndex: 4, others: ["n2"], isOutvoted: false }

it.live.each([
  ["was rejected", { uncheckedAfterIndex: 0, rejection }, 1, "start check has rejected"],
  ["has no verdict yet", { uncheckedAfterIndex: 0 }, 0, "not passed a start check"],
  ["is older than the rejected state", { uncheckedAfterIndex: 2, rejection }, 0, undefined]
] as const)(
  "inspect and recover tell whether to trust a snapshot that %s",
  ([_, fields, exitCode, warning]) =>
    Effect.gen(function* () {
      const directory = yield* storeDirectory
      yield* Effect.gen(function* () {
        const store = yield* (yield* RaftStorage).open(owner)
        yield* store.saveIdentity({ ...ids, ...fields })
        yield* takeSnapshot(store, snapshotOf(2, { term: 3 }))
      }).pipe(Effect.scoped, Effect.provide(FileStorage.layer({ directory, segmentBytes: 4096 })))

      const { code, text } = yield* inspect(directory)
      expect([code, text.includes("has rejected this snapshot")]).toEqual([exitCode, exitCode === 1])
      const { errorLines } = yield* InProcess.run(["recover", "--directory", directory, "--dry-run"])
      expect(errorLines.filter((line) => String(line).includes("snapshot"))).toEqual(
        warning === undefined ? [] : [expect.stringContaining(warning)]
      )
    })
)

describe("inspect", () => {
  it.live("prints the node, term, vote and entries of a directory, and changes nothing", () =>
    Effect.gen(function* () {
      const directory = yield* storeDirectory
      const before = fingerprint(directory)
      const { code, text } = yield* inspect(directory)
      expect(code).toBe(0)
      expect(text).toContain("owner: node n1 of cluster shop, group default")
      expect(text).toContain(`store id: ${ids.storeId}\ncluster id: ${ids.cluster.id}\n`)
      expect(text).toContain("first members: n1=10.0.0.1:7001, n2=10.0.0.2:7001")
      expect(text).toContain("term 3, vote n2")
      expect(text).toContain("up to 4; 1..4 of term 3")
      expect(text).toContain("verdict: intact; a node can start on it")
      expect(fingerprint(directory)).toEqual(before)
    })
  )

  it.live("prints the same as JSON that matches its schema", () =>
    Effect.gen(function* () {
      const { code, text } = yield* inspect(yield* storeDirectory, "--json")
      const json = Schema.fromJsonString(Schema.toCodecJson(InspectionReport))
      const report = yield* Schema.decodeEffect(json)(text)
      expect(code).toBe(0)
      expect(report.owner).toEqual(owner)
      expect(report.ids).toEqual(ids)
      expect(report.log).toMatchObject({ currentTerm: 3, votedFor: "n2", lastIndex: 4 })
      expect(report.verdict._tag).toBe("Sound")
    })
  )

  it.live("prints the file and byte of damage and what to do, and exits with code 1", () =>
    Effect.gen(function* () {
      const directory = yield* storeDirectory
      flip(segmentOf(directory), 520)
      const { code, errorLines, text } = yield* inspect(directory)
      expect(code).toBe(1)
      expect(text).toMatch(/verdict: damaged: .*00000001\.wal at byte \d+: /)
      expect(errorLines).toMatch(
        /^effect-raft: damaged: .*restart the node with an empty directory.*member add/
      )
      const json = yield* inspect(directory, "--json")
      expect(json.code).toBe(1)
      expect(JSON.parse(json.text)).toMatchObject({ verdict: { _tag: "Damaged" } })
    })
  )

  it.live("reports a flipped bit in the position record of a database", () =>
    Effect.gen(function* () {
      const directory = yield* storeDirectory
      const open = databasePort().open(directory)
      yield* Effect.scoped(Effect.map(open, (files) => files.commit(Buffer.from("a timer"))))
      expect((yield* inspect(directory)).code).toBe(0)

      const path = NodePath.join(directory, "state.0.db")
      const bytes = NodeFs.readFileSync(path)
      bytes.write("A", bytes.indexOf("a timer"))
      NodeFs.writeFileSync(path, bytes)
      const { code, text } = yield* inspect(directory)
      expect(code).toBe(1)
      expect(text).toMatch(/verdict: damaged: .*state\.0\.db .*does not match its checksum/)
    })
  )

  it.live("reports a damaged file with the ids, on which a node does not start", () =>
    Effect.gen(function* () {
      const directory = yield* storeDirectory
      NodeFs.writeFileSync(NodePath.join(directory, "store.identity"), "{")
      const { code, text } = yield* inspect(directory)
      expect(code).toBe(1)
      expect(text).toMatch(/verdict: damaged: .*store\.identity at byte 0: /)
      expect(text).toContain("term 3, vote n2")
    })
  )

  it.live(
    "reports what a node would do with an empty directory, and refuses a directory that is not a store",
    () =>
      Effect.gen(function* () {
        const directory = yield* storeDirectory
        const empty = NodePath.join(directory, "..", "empty")
        NodeFs.mkdirSync(empty)
        expect(yield* inspect(empty)).toMatchObject({ code: 0 })
        expect((yield* inspect(empty)).text).toContain("verdict: empty; a node would start here with no data")
        NodeFs.writeFileSync(NodePath.join(empty, "letter.txt"), "dear")
        const foreign = yield* inspect(empty)
        expect(foreign.code).toBe(1)
        expect(foreign.errorLines).toContain("is not a data directory of effect-raft: it contains letter.txt")
        const missing = yield* inspect(NodePath.join(directory, "nowhere"))
        expect(missing.code).toBe(1)
        expect(missing.errorLines).toContain("there is no such file or directory (ENOENT)")
        const file = yield* inspect(NodePath.join(empty, "letter.txt"))
        expect(file.code).toBe(1)
        expect(file.errorLines).toContain("this is not an effect-raft backup")
      })
  )
})
