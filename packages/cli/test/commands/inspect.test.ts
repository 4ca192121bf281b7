/**
 * Tests the output and the exit code of `effect-raft inspect DIR`, for data directories that are intact,
 * damaged or empty, and for paths that are no data directory. The report's _verdict_ says whether a node can
 * start there.
 *
 * No node runs. The tests write real files with the storage layer, and run the CLI in the test's process.
 */
import { StoreId } from "@effect-raft/core/Identity"
import * as NodeFs from "node:fs"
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
import { temporaryDirectory } from "../../../../tests/support/Command.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"

/** The node to which the directory belongs. */
const owner = {
  clusterName: ClusterName.make("shop"),
  groupId: defaultGroup,
  nodeId: NodeId.make("n1")
}

const membership = Membership.ofVoters({ n1: "10.0.0.1:7001", n2: "10.0.0.2:7001" })

/**
 * What the file `store.identity` holds: the ids of the directory and of its cluster, and the first members.
 */
const ids = {
  storeId: StoreId.make("5".repeat(32)),
  cluster: { id: ClusterIdentity.ClusterId.make("c".repeat(32)), isCreated: true, membership }
}

const layerStorage = (directory: string) => FileStorage.layer({ directory, segmentBytes: 4096 })

/** The term of the node's vote and of all its entries. */
const term = 3

/** Two log entries with arbitrary commands, of which the first has this index. */
const twoEntriesFrom = (firstIndex: number) => block(firstIndex, term, 2)

/**
 * A node's directory with term 3, a vote for n2, and four entries of that term. It is removed with the Scope.
 */
const storeDirectory = Effect.gen(function* () {
  const directory = NodePath.join(yield* temporaryDirectory, "n1")
  yield* RaftStorage.use(({ open }) =>
    Effect.scoped(
      Effect.gen(function* () {
        const { saveIdentity, write } = yield* open(owner)
        yield* saveIdentity(ids)
        yield* write(vote(term, "n2", twoEntriesFrom(1)))
        yield* write(append(twoEntriesFrom(3)))
      })
    )
  ).pipe(Effect.provide(layerStorage(directory)))
  return directory
})

/** Runs the subcommand, and returns its exit code, its standard output and its standard error. */
const inspect = (...args: ReadonlyArray<string>) =>
  Effect.map(InProcess.run(["inspect", ...args]), ({ code, errorLines, outputLines }) => ({
    code,
    text: outputLines.join("\n"),
    errorText: errorLines.join("\n")
  }))

/** The file with the first part of the log, which here is all of it. */
const firstSegmentOf = (directory: string) => NodePath.join(directory, "00000001.wal")

/** A byte of the first record in a segment, whose header takes the first 512 bytes. */
const offsetInFirstRecord = 520

/** Changes one bit of the byte at `offset`. */
const flipBit = (file: string, offset: number) => {
  const bytes = NodeFs.readFileSync(file)
  bytes[offset]! ^= 1
  NodeFs.writeFileSync(file, bytes)
}

/** The name, time of modification and contents of each file, to see whether anything has changed. */
const fingerprint = (directory: string) =>
  NodeFs.readdirSync(directory).map((name) => {
    const path = NodePath.join(directory, name)
    return `${name} ${NodeFs.statSync(path).mtimeMs} ${NodeFs.readFileSync(path, "base64")}`
  })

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

  it.live("prints the report with --json in the form of the Schema `InspectionReport`", () =>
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

  it.live("names the file and the byte at which the log is damaged, says what to do, and exits with 1", () =>
    Effect.gen(function* () {
      const directory = yield* storeDirectory
      flipBit(firstSegmentOf(directory), offsetInFirstRecord)
      const { code, errorText, text } = yield* inspect(directory)
      expect(code).toBe(1)
      expect(text).toMatch(/verdict: damaged: .*00000001\.wal at byte \d+: /)
      expect(errorText).toMatch(
        /^effect-raft: damaged: .*restart the node with an empty directory.*member add/
      )
      const json = yield* inspect(directory, "--json")
      expect(json.code).toBe(1)
      expect(JSON.parse(json.text)).toMatchObject({ verdict: { _tag: "Damaged" } })
    })
  )

  it.live("reports a flipped bit in the log position that a SQL machine's database has stored", () =>
    Effect.gen(function* () {
      const directory = yield* storeDirectory
      // Each commit stores a _position_, a blob that says up to which entry the database has been applied.
      // Here it is an arbitrary text, which is easy to find in the file.
      const position = "a log position"
      const open = databasePort().open(directory)
      yield* Effect.scoped(Effect.map(open, (files) => files.commit(Buffer.from(position))))
      expect((yield* inspect(directory)).code).toBe(0)

      // Change the position's first letter from "a" to "A", which differs in one bit.
      const path = NodePath.join(directory, "state.0.db")
      const bytes = NodeFs.readFileSync(path)
      bytes.write("A", bytes.indexOf(position))
      NodeFs.writeFileSync(path, bytes)
      const { code, text } = yield* inspect(directory)
      expect(code).toBe(1)
      expect(text).toMatch(/verdict: damaged: .*state\.0\.db .*does not match its checksum/)
    })
  )

  it.live("reports a damaged identity file, and still prints the term and the vote", () =>
    Effect.gen(function* () {
      const directory = yield* storeDirectory
      NodeFs.writeFileSync(NodePath.join(directory, "store.identity"), "{")
      const { code, text } = yield* inspect(directory)
      expect(code).toBe(1)
      expect(text).toMatch(/verdict: damaged: .*store\.identity at byte 0: /)
      expect(text).toContain("term 3, vote n2")
    })
  )

  it.live("reports that a node would start with no data in an empty directory", () =>
    Effect.gen(function* () {
      const empty = NodePath.join(yield* temporaryDirectory, "empty")
      NodeFs.mkdirSync(empty)
      expect(yield* inspect(empty)).toMatchObject({ code: 0 })
      expect((yield* inspect(empty)).text).toContain("verdict: empty; a node would start here with no data")
    })
  )

  it.live("exits with 1 for a directory with other files, a missing path, and a file that is no backup", () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const letter = NodePath.join(directory, "letter.txt")
      NodeFs.writeFileSync(letter, "dear")

      const foreign = yield* inspect(directory)
      expect(foreign.code).toBe(1)
      expect(foreign.errorText).toContain("is not a data directory of effect-raft: it contains letter.txt")

      const missing = yield* inspect(NodePath.join(directory, "nowhere"))
      expect(missing.code).toBe(1)
      expect(missing.errorText).toContain("there is no such file or directory (ENOENT)")

      const file = yield* inspect(letter)
      expect(file.code).toBe(1)
      expect(file.errorText).toContain("this is not an effect-raft backup")
    })
  )
})

// In its _start check_, a starting node compares its state with that of its peers. If it takes snapshots
// before it has passed, it records `uncheckedAfterIndex`: a snapshot beyond that index may hold a wrong
// state. If the check then fails, it also records a `rejection`.
describe("a snapshot of a node that has not passed its start check", () => {
  const snapshotIndex = 2
  /** Only its presence matters. Its indexes don't decide whether a snapshot is trusted. */
  const rejection = { machine: "app/Bank", fromIndex: 1, toIndex: 4, others: ["n2"], isOutvoted: false }

  /** A node's directory with a snapshot at `snapshotIndex`, and with this record of its start check. */
  const directoryWith = Effect.fnUntraced(function* (recorded: {
    readonly uncheckedAfterIndex: number
    readonly rejection?: typeof rejection
  }) {
    const directory = yield* storeDirectory
    yield* Effect.gen(function* () {
      const storage = yield* RaftStorage
      const store = yield* storage.open(owner)
      yield* store.saveIdentity({ ...ids, ...recorded })
      yield* takeSnapshot(store, snapshotOf(snapshotIndex, { term }))
    }).pipe(Effect.scoped, Effect.provide(layerStorage(directory)))
    return directory
  })

  /** What a dry run of `effect-raft recover` says about the snapshot on standard error. */
  const warningsOfRecover = (directory: string) =>
    Effect.map(InProcess.run(["recover", "--directory", directory, "--dry-run"]), ({ errorLines }) =>
      errorLines.filter((line) => String(line).includes("snapshot"))
    )

  it.live("fails inspect, and recover warns of it, if the check has rejected it", () =>
    Effect.gen(function* () {
      const directory = yield* directoryWith({ uncheckedAfterIndex: 0, rejection })
      const { code, text } = yield* inspect(directory)
      expect(code).toBe(1)
      expect(text).toContain("has rejected this snapshot")
      expect(yield* warningsOfRecover(directory)).toEqual([
        expect.stringContaining("start check has rejected")
      ])
    })
  )

  it.live("passes inspect, but recover warns of it, if the check has no result yet", () =>
    Effect.gen(function* () {
      const directory = yield* directoryWith({ uncheckedAfterIndex: 0 })
      const { code, text } = yield* inspect(directory)
      expect(code).toBe(0)
      expect(text).not.toContain("has rejected this snapshot")
      expect(yield* warningsOfRecover(directory)).toEqual([
        expect.stringContaining("not passed a start check")
      ])
    })
  )

  it.live(
    "is trusted by inspect and recover despite a rejection, if it is not beyond `uncheckedAfterIndex`",
    () =>
      Effect.gen(function* () {
        const directory = yield* directoryWith({ uncheckedAfterIndex: snapshotIndex, rejection })
        const { code, text } = yield* inspect(directory)
        expect(code).toBe(0)
        expect(text).not.toContain("has rejected this snapshot")
        expect(yield* warningsOfRecover(directory)).toEqual([])
      })
  )
})
