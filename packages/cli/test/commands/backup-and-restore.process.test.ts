/**
 * The subcommands `backup`, `restore` and `inspect`, mainly what they refuse, and that a refusal changes
 * nothing. The CLI and its nodes run in the test's process, with real files and ports.
 *
 * A restored cluster must not reuse the revisions and terms of an earlier one. So it continues from numbers
 * that are derived from the current time, which `--continue-after` gives in seconds.
 */
import * as Archive from "@effect-raft/archive/Archive"
import * as ObjectStore from "@effect-raft/archive/ObjectStore"
import * as Backup from "@effect-raft/core/Backup"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { describe, expect } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Digest from "effect/crypto/Digest"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as ExitCode from "../../src/ExitCode.ts"
import { expectAll } from "../../../../tests/support/Acknowledged.ts"
import { scenario, temporaryDirectory, until } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import { run } from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import * as LongTimeouts from "../../../../tools/vitest/LongTimeouts.ts"
import { modulePath, Payments } from "../support/Payments.ts"

/** Asserts that a subcommand has failed with this exit code, and with this as its only message. */
const expectRefused = ({ code, errorLines }: InProcess.Ended, expectedCode: number, message: RegExp) => {
  expect(errorLines).toEqual([expect.stringMatching(message)])
  expect(code).toBe(expectedCode)
}

/** Plans a cluster of one node, n1, with free ports and a new directory. It does not start the node. */
const soleNodeSpec = Effect.map(Serving.nodeSpecs(1), ([spec]) => spec!)

/**
 * Starts a cluster of one node, writes the key "key", and makes a backup in a directory of its own. Returns
 * the backup's path as `file`, and the node, which keeps running.
 */
const smallBackup = Effect.gen(function* () {
  const spec = yield* soleNodeSpec
  const file = NodePath.join(yield* temporaryDirectory, "small.backup")
  const node = yield* InProcess.serve(spec)
  const revision = yield* Http.put(spec.url, "key", "value of key")
  const ended = yield* run(["backup", file, "-e", spec.url])
  expect(ended.code, ended.errorLines.join()).toBe(0)
  return { spec, node, file, revision }
})

/**
 * Reads a backup, so that a test can change its parts. Its contents are the sessions, the schedule (timers
 * and jobs) and the state of its only state machine, the key-value store, which `machine` describes.
 */
const takeApart = Effect.fnUntraced(function* (file: string) {
  const { contents, header } = yield* Backup.open(Stream.succeed(NodeFs.readFileSync(file)))
  const validContents = Buffer.concat(yield* Stream.runCollect(contents))
  const machine = header.snapshot.machines![0]!
  return {
    header,
    machine,
    validContents,
    /** The snapshot's field `machines`, with these fields of the state machine replaced. */
    withMachineFields: (fields: object) => ({ machines: [{ ...machine, ...fields }] }),
    /** A copy of the contents, which `edit` has changed in place. */
    editedContents: (edit: (bytes: Buffer) => unknown) => {
      const bytes = Buffer.from(validContents)
      edit(bytes)
      return bytes
    }
  }
})

/** Writes a backup whose checksums are correct, whether or not its header and its contents make sense. */
const writeWithCorrectChecksums = Effect.fnUntraced(function* (
  file: string,
  header: Parameters<typeof Backup.encode>[0],
  contents: Uint8Array
) {
  const chunks = yield* Stream.runCollect(Backup.encode(header, Stream.succeed(contents)))
  NodeFs.writeFileSync(file, Buffer.concat(chunks))
})

/** Waits until the node has logged a text that matches. If it never does, the test times out. */
const expectEventuallyLogged = (node: InProcess.Node, text: RegExp) =>
  until(Effect.map(node.errorLines, (lines) => text.test(lines.join("\n"))))

describe("a backup", () => {
  scenario("is described by inspect as text and as JSON, and by backup itself as JSON", () =>
    Effect.gen(function* () {
      const { file, spec } = yield* smallBackup

      // `inspect` reports the same digest in both formats.
      const asText = yield* run(["inspect", file])
      expect(asText.outputLines.join("\n")).toMatch(/all checksums correct/)
      const asJson = yield* run(["inspect", file, "--json"])
      const json = JSON.parse(String(asJson.outputLines)) as {
        readonly header: { readonly clusterName: string }
        readonly digest: string
      }
      expect(json.header.clusterName).toBe("effect-raft")
      expect(asText.outputLines.join("\n")).toContain(`sha-256: ${json.digest}`)

      // `backup` itself can describe its result as JSON too.
      const again = yield* run(["backup", `${file}.again`, "--json", "-e", spec.url])
      expect(JSON.parse(String(again.outputLines))).toMatchObject({
        file: `${file}.again`,
        header: { clusterName: "effect-raft" }
      })
    })
  )

  scenario("is refused by inspect once it is truncated or damaged", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup

      // Cut off the last few bytes.
      const bytes = NodeFs.readFileSync(file)
      NodeFs.writeFileSync(file, bytes.subarray(0, -7))
      expectRefused(yield* run(["inspect", file]), ExitCode.failed, /it is incomplete: it ends at byte \d+/)

      // Flip one bit of the value in the complete file.
      const valueOffset = bytes.indexOf("value of key")
      bytes[valueOffset]! ^= 1
      NodeFs.writeFileSync(file, bytes)
      expectRefused(
        yield* run(["inspect", file]),
        ExitCode.failed,
        /it is damaged in the part that begins at byte \d+/
      )
    })
  )

  scenario("is readable only by its owner", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup
      expect(NodeFs.statSync(file).mode & 0o777).toBe(0o600)
    })
  )

  scenario(
    "leaves no file and changes none if the name is taken, no node answers, or it cannot be written",
    () =>
      Effect.gen(function* () {
        const { file, node, spec } = yield* smallBackup

        // The file exists already.
        const before = NodeFs.readFileSync(file)
        expectRefused(
          yield* run(["backup", file, "-e", spec.url]),
          ExitCode.failed,
          /already exists; nothing was changed/
        )
        expect(NodeFs.readFileSync(file)).toEqual(before)

        // No node answers. Not even a temporary file is left.
        const other = `${file}.other`
        yield* node.stop
        const unreachable = yield* run(["backup", other, "-e", spec.url, "--timeout", "1000"])
        expectRefused(
          unreachable,
          ExitCode.unavailable,
          new RegExp(`No node can make a backup: ${spec.url}: .*ECONNREFUSED`)
        )
        expect(NodeFs.readdirSync(NodePath.dirname(file))).toEqual(["small.backup"])

        // The directory for the file does not exist.
        const nowhere = yield* run(["backup", "/nowhere/at/all", "-e", spec.url, "--timeout", "1000"])
        expect([nowhere.code, nowhere.errorLines.join()]).toEqual([
          ExitCode.failed,
          expect.stringContaining("cannot be written")
        ])
      })
  )

  scenario("succeeds although killed attempts have left temporary files for the same name", () =>
    Effect.gen(function* () {
      const { file, spec } = yield* smallBackup
      const next = `${file}.next`
      // A backup is written to a file with the suffix `.part`, and is renamed when it is complete.
      for (const leftover of [`${next}.part`, `${next}.0123abcd.part`])
        NodeFs.writeFileSync(leftover, "a part")
      const { code, errorLines } = yield* run(["backup", next, "-e", spec.url])
      expect(code, errorLines.join()).toBe(0)
      expect(NodeFs.existsSync(next)).toBe(true)
    })
  )
})

describe("a restore", () => {
  /** The arguments that restore a backup as a cluster whose only member is the node of `spec`. */
  const restoreArgs = (file: string, spec: Serving.NodeSpec) => [
    ...["restore", file, "--directory", spec.directory, "--node-id", spec.id],
    ...["--member", `${spec.id}=127.0.0.1:${spec.peerPort}`]
  ]

  scenario(
    "refuses a directory in use, and a file that is truncated, no backup or missing, and creates nothing",
    () =>
      Effect.gen(function* () {
        const { file, spec } = yield* smallBackup
        expectRefused(
          yield* run(restoreArgs(file, spec)),
          ExitCode.failed,
          /is not empty: it holds .*nothing was changed/
        )

        // With a new directory, only the file is at fault.
        const other = yield* soleNodeSpec
        const bytes = NodeFs.readFileSync(file)
        NodeFs.writeFileSync(file, bytes.subarray(0, -1))
        expectRefused(yield* run(restoreArgs(file, other)), ExitCode.failed, /it is incomplete/)
        NodeFs.writeFileSync(file, "a letter")
        expectRefused(
          yield* run(restoreArgs(file, other)),
          ExitCode.failed,
          /this is not an effect-raft backup/
        )
        expectRefused(yield* run(restoreArgs(`${file}.none`, other)), ExitCode.failed, /cannot be read/)
        expect(NodeFs.existsSync(other.directory)).toBe(false)
      })
  )

  scenario("refuses a backup with correct checksums that no node could load, and creates nothing", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup
      const spec = yield* soleNodeSpec

      const { editedContents, header, machine, validContents, withMachineFields } = yield* takeApart(file)

      // The state begins with the number of keys and the revision, as two float64s. It ends with the sorted
      // keys, each after its length in two bytes (see KvSnapshot.ts in the package `kv`).
      const keyCountOffset = machine.sessionBytes + machine.scheduleBytes
      const revisionOffset = keyCountOffset + Float64Array.BYTES_PER_ELEMENT
      const lastKeyWithLength = validContents.subarray(-(2 + "key".length))

      // Each case overwrites fields that describe the snapshot in the header, or replaces the contents.
      const cases: ReadonlyArray<{ message: RegExp; fields?: object; contents?: Uint8Array }> = [
        // Numbers that are too large to continue from.
        {
          message: /lastIndex in its header is 9007199254740990/,
          fields: { lastIndex: 2 ** 53 - 2, lastTerm: 2 ** 53 - 1 }
        },
        { message: /lastTerm in its header/, fields: { lastTerm: 2 ** 53 - 1 } },
        { message: /lastTimestampMillis in its header/, fields: { lastTimestampMillis: 1e300 } },
        // A header that does not fit the contents, or this version of the key-value store.
        {
          message: /the sessions and the schedule have \d{7}/,
          fields: withMachineFields({ sessionBytes: 1_000_000 })
        },
        { message: /the state is in other files/, fields: { ownFileBytes: 1 } },
        { message: /version 7/, fields: withMachineFields({ version: 7 }) },
        { message: /different Schemas/, fields: withMachineFields({ signatureHash: 1 }) },
        // A state that contradicts itself. It really has one key.
        {
          message: /is incomplete/,
          contents: editedContents((bytes) => bytes.writeDoubleLE(2, keyCountOffset))
        },
        {
          message: /has trailing data/,
          contents: editedContents((bytes) => bytes.writeDoubleLE(0, keyCountOffset))
        },
        {
          message: /invalid revision NaN/,
          contents: editedContents((bytes) => bytes.writeDoubleLE(Number.NaN, revisionOffset))
        },
        {
          message: /the key "key" is out of order/,
          contents: Buffer.concat([validContents, lastKeyWithLength])
        },
        {
          message: /one of the sorted keys has no record/,
          contents: editedContents((bytes) => bytes.write("z", bytes.length - 1))
        }
      ]

      for (const { contents = validContents, fields, message } of cases) {
        const snapshot = { ...header.snapshot, ...fields }
        yield* writeWithCorrectChecksums(file, { ...header, snapshot }, contents)
        const ended = yield* run(restoreArgs(file, spec))
        expectRefused(ended, 1, message)
        expect(ended.errorLines[0]).toContain("its checksums are correct, but no node could load it")
        expect(NodeFs.existsSync(spec.directory)).toBe(false)
      }
    }).pipe(Effect.provide(Digest.layerWebCrypto))
  )

  // Compare etcd's issue #16028. If revisions went back after a restore, clients would see one of them twice.
  scenario(
    "that is repeated from the same backup gives higher revisions and a higher term than the first one",
    () =>
      Effect.gen(function* () {
        const { file } = yield* smallBackup
        /**
         * Restores the backup as a new cluster, and returns the revision of its first write, and its term.
         */
        const restoreAndWrite = Effect.gen(function* () {
          const spec = yield* soleNodeSpec
          const { code, errorLines } = yield* run(restoreArgs(file, spec))
          expect(code, errorLines.join()).toBe(0)
          yield* InProcess.serve(spec)
          const revision = yield* Http.put(spec.url, "key", "new")
          const { text } = yield* Http.request("GET", `${spec.url}/status`)
          return { revision, term: (JSON.parse(text) as { term: number }).term }
        })
        const first = yield* restoreAndWrite
        const second = yield* restoreAndWrite
        expect(second.revision).toBeGreaterThan(first.revision)
        expect(second.term).toBeGreaterThan(first.term)
      })
  )

  scenario(
    "refuses a --continue-after that is not the current time, and requires one for several members",
    () =>
      Effect.gen(function* () {
        const { file } = yield* smallBackup
        const spec = yield* soleNodeSpec
        const args = restoreArgs(file, spec)
        expectRefused(
          yield* run([...args, "--continue-after", "0"]),
          ExitCode.usage,
          /is not the current time/
        )
        expectRefused(
          yield* run([...args, "--member", "n2=127.0.0.1:1"]),
          ExitCode.usage,
          /all members need the same/
        )
      })
  )

  scenario("with a different --continue-after for each of two members makes them refuse each other", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup
      const nowSeconds = Math.ceil((yield* Clock.currentTimeMillis) / 1000)
      const specs = yield* Serving.nodeSpecs(2)
      const members = specs.flatMap(({ id, peerPort }) => ["--member", `${id}=127.0.0.1:${peerPort}`])
      for (const [index, { directory, id }] of specs.entries()) {
        const nodeFlags = ["--directory", directory, "--node-id", id]
        yield* run(["restore", file, ...nodeFlags, ...members, "--continue-after", `${nowSeconds + index}`])
      }

      // Each node logs why it refuses the other.
      const nodes = yield* Effect.forEach(specs, (spec) => InProcess.serve(spec))
      const refusal = /at index \d+.*Restore the same backup/
      for (const node of nodes) yield* expectEventuallyLogged(node, refusal)
    })
  )

  scenario("refuses a --node-id that is not among the members", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup
      const spec = yield* soleNodeSpec
      const asN9 = restoreArgs(file, spec).map((argument) => (argument === spec.id ? "n9" : argument))
      expectRefused(yield* run(asN9), ExitCode.usage, /--member does not list this node: --node-id is n9/)
    })
  )

  scenario("prints a command in which the directory is quoted, and so does recover", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup
      const directory = NodePath.join(yield* temporaryDirectory, "my data")
      const restored = yield* run(restoreArgs(file, { ...(yield* soleNodeSpec), directory }))
      const recovered = yield* run(["recover", "--directory", directory, "--dry-run"])
      for (const { outputLines } of [restored, recovered])
        expect(outputLines.join()).toMatch(/effect-raft serve .* --directory (['"]).*my data\1 --listen/)
    })
  )

  scenario("gives the directory to the cluster that --cluster-name names", () =>
    Effect.gen(function* () {
      const { file, revision } = yield* smallBackup
      const spec = yield* soleNodeSpec

      const named = yield* run([...restoreArgs(file, spec), "--cluster-name", "second", "--json"])
      expect(named.code, named.errorLines.join()).toBe(0)
      expect(JSON.parse(String(named.outputLines))).toMatchObject({
        continuesAfter: expect.any(Number) as number,
        directory: spec.directory,
        owner: { clusterName: "second", nodeId: spec.id }
      })

      // A node with the old name, which is the default, cannot use the directory.
      expectRefused(
        yield* run(["serve", ...spec.flags]),
        ExitCode.failed,
        /holds the data of node n1 of cluster second, group default, not of node n1 of cluster effect-raft/
      )

      // With the new name, it serves the key at its original revision.
      yield* InProcess.serve(spec, ["--cluster-name", "second"])
      const revisionsByKey = new Map([["key", revision]])
      yield* expectAll(spec.url, revisionsByKey)
    })
  )
})

scenario(
  "a backup or an archive's export that lacks a field is kept, but exits with 1 and names the field",
  () =>
    Effect.gen(function* () {
      const { directory, httpPort, peerPort, url } = yield* soleNodeSpec
      const root = yield* temporaryDirectory
      const archiveUrl = `file:${yield* temporaryDirectory}`
      const node = NodeRaft.layer(Payments, {
        nodeId: "n1",
        members: { n1: `127.0.0.1:${peerPort}` },
        directory,
        config: LongTimeouts.soleConfig,
        http: `127.0.0.1:${httpPort}`,
        archive: Archive.make({ url: archiveUrl })
      })
      const expectKeptButFailed = Effect.fnUntraced(function* (file: string, ended: InProcess.Ended) {
        expect(ended.errorLines.at(-1)).toMatch(/was written .* lacks state\.currency of test\/Payments/)
        expect(ended.code).toBe(ExitCode.failed)
        expect((yield* run(["inspect", file])).code).toBe(0)
      })

      yield* Effect.gen(function* () {
        const index = yield* Payments.use(({ Pay }) => Pay({ cents: 5000, currency: "JPY" }))
        const backup = `${root}/payments.backup`
        yield* expectKeptButFailed(backup, yield* run(["backup", backup, "-e", url]))

        const histories = Archive.list(yield* ObjectStore.open(archiveUrl))
        yield* until(Effect.map(histories, ([history]) => (history?.ranges.at(-1)?.lastIndex ?? 0) >= index))
        const exported = `${root}/exported.backup`
        const flags = ["--at", "latest", "--module", modulePath]
        yield* expectKeptButFailed(
          exported,
          yield* run(["archive", "export", archiveUrl, exported, ...flags])
        )
      }).pipe(Effect.provide(node))
    })
)
