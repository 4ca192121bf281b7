/**
 * The subcommands `backup`, `restore` and `inspect`, mainly what they refuse, and that a refusal changes
 * nothing. The CLI and its nodes run in the test's process, with real files and ports.
 *
 * A restored cluster must not reuse the revisions and terms of an earlier one. So it continues from numbers
 * that are derived from the current time, which `--continue-after` gives in seconds.
 */
import * as Backup from "@effect-raft/core/Backup"
import { describe, expect } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Digest from "effect/crypto/Digest"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expectAll } from "../../../../tests/support/Acknowledged.ts"
import { scenario, temporaryDirectory, until } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import { run } from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** Asserts that a subcommand has failed with this exit code, and with this as its only message. */
const expectRefused = ({ code, errorLines }: InProcess.Ended, expectedCode: number, message: RegExp) => {
  expect(errorLines).toEqual([expect.stringMatching(message)])
  expect(code).toBe(expectedCode)
}

/**
 * Starts a cluster of one node, writes the key "key", and makes a backup in a directory of its own. Returns
 * the backup's path as `file`, and the node, which keeps running.
 */
const smallBackup = Effect.gen(function* () {
  const [spec] = yield* Serving.nodeSpecs(1)
  const file = NodePath.join(yield* temporaryDirectory, "small.backup")
  const node = yield* InProcess.serve(spec!)
  yield* Http.put(spec!.url, "key", "value of key")
  const ended = yield* run(["backup", file, "-e", spec!.url])
  expect(ended.code, ended.errorLines.join()).toBe(0)
  return { spec: spec!, node, file }
})

describe("a backup", () => {
  scenario("is described as text and as JSON, and inspect refuses it once it is truncated or damaged", () =>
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

      // Cut off the last few bytes.
      const bytes = NodeFs.readFileSync(file)
      NodeFs.writeFileSync(file, bytes.subarray(0, -7))
      expectRefused(yield* run(["inspect", file]), 1, /it is incomplete: it ends at byte \d+/)

      // Flip one bit of the value in the complete file.
      bytes[bytes.indexOf("value of key")]! ^= 1
      NodeFs.writeFileSync(file, bytes)
      expectRefused(yield* run(["inspect", file]), 1, /it is damaged in the part that begins at byte \d+/)
    })
  )

  scenario("is readable only by its owner", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup
      expect(NodeFs.statSync(file).mode & 0o777).toBe(0o600)
    })
  )

  scenario("never overwrites a file, and leaves no file if it fails", () =>
    Effect.gen(function* () {
      const { file, node, spec } = yield* smallBackup

      // The file exists already.
      const before = NodeFs.readFileSync(file)
      expectRefused(yield* run(["backup", file, "-e", spec.url]), 1, /already exists; nothing was changed/)
      expect(NodeFs.readFileSync(file)).toEqual(before)

      // No node answers, which is exit code 3. Not even a temporary file is left.
      const other = `${file}.other`
      yield* node.stop
      const unreachable = yield* run(["backup", other, "-e", spec.url, "--timeout", "1000"])
      expectRefused(unreachable, 3, new RegExp(`No node can make a backup: ${spec.url}: .*ECONNREFUSED`))
      expect(NodeFs.readdirSync(NodePath.dirname(file))).toEqual(["small.backup"])

      // The directory for the file does not exist.
      const nowhere = yield* run(["backup", "/nowhere/at/all", "-e", spec.url, "--timeout", "1000"])
      expect([nowhere.code, nowhere.errorLines.join()]).toEqual([
        1,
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
        expectRefused(yield* run(restoreArgs(file, spec)), 1, /is not empty: it holds .*nothing was changed/)

        // With a new directory, only the file is at fault.
        const [other] = yield* Serving.nodeSpecs(1)
        const bytes = NodeFs.readFileSync(file)
        NodeFs.writeFileSync(file, bytes.subarray(0, -1))
        expectRefused(yield* run(restoreArgs(file, other!)), 1, /it is incomplete/)
        NodeFs.writeFileSync(file, "a letter")
        expectRefused(yield* run(restoreArgs(file, other!)), 1, /this is not an effect-raft backup/)
        expectRefused(yield* run(restoreArgs(`${file}.none`, other!)), 1, /cannot be read/)
        expect(NodeFs.existsSync(other!.directory)).toBe(false)
      })
  )

  scenario("refuses a backup with correct checksums that no node could load, and creates nothing", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup
      const [spec] = yield* Serving.nodeSpecs(1)

      // Take the backup apart. Its contents are the sessions, the schedule (timers and jobs) and the state of
      // its only state machine, the key-value store.
      const backup = yield* Backup.open(Stream.succeed(NodeFs.readFileSync(file)))
      const { header } = backup
      const validContents = Buffer.concat(yield* Stream.runCollect(backup.contents))
      const machine = header.snapshot.machines![0]!
      const withMachineFields = (fields: object) => ({ machines: [{ ...machine, ...fields }] })
      const editedContents = (edit: (bytes: Buffer) => unknown) => {
        const bytes = Buffer.from(validContents)
        edit(bytes)
        return bytes
      }

      // The state begins with the number of keys and the revision, as two float64s. It ends with the sorted
      // keys, each after its length in two bytes (see KvSnapshot.ts in the package `kv`).
      const keyCountOffset = machine.sessionBytes + machine.scheduleBytes
      const revisionOffset = keyCountOffset + 8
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
          message: /the key "kez" has no record/,
          contents: editedContents((bytes) => bytes.write("z", bytes.length - 1))
        }
      ]

      for (const { contents = validContents, fields, message } of cases) {
        // Encoding the changed backup anew gives it correct checksums.
        const snapshot = { ...header.snapshot, ...fields }
        const bytes = Backup.encode({ ...header, snapshot }, Stream.succeed(contents))
        NodeFs.writeFileSync(file, Buffer.concat(yield* Stream.runCollect(bytes)))
        const ended = yield* run(restoreArgs(file, spec!))
        expectRefused(ended, 1, message)
        expect(ended.errorLines[0]).toContain("its checksums are correct, but no node could load it")
        expect(NodeFs.existsSync(spec!.directory)).toBe(false)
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
          const [spec] = yield* Serving.nodeSpecs(1)
          const { code, errorLines } = yield* run(restoreArgs(file, spec!))
          expect(code, errorLines.join()).toBe(0)
          yield* InProcess.serve(spec!)
          const revision = yield* Http.put(spec!.url, "key", "new")
          const { text } = yield* Http.request("GET", `${spec!.url}/status`)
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
        const [spec] = yield* Serving.nodeSpecs(1)
        const args = restoreArgs(file, spec!)
        expectRefused(yield* run([...args, "--continue-after", "0"]), 2, /is not the current time/)
        expectRefused(yield* run([...args, "--member", "n2=127.0.0.1:1"]), 2, /all members need the same/)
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
      for (const node of nodes)
        yield* until(Effect.map(node.errorLines, (lines) => refusal.test(lines.join("\n"))))
    })
  )

  scenario(
    "needs a --node-id among the members, and gives the directory to the cluster of --cluster-name",
    () =>
      Effect.gen(function* () {
        const { file } = yield* smallBackup
        const [spec] = yield* Serving.nodeSpecs(1)

        // The node is not among the members.
        const asN9 = restoreArgs(file, spec!).map((argument) => (argument === spec!.id ? "n9" : argument))
        expectRefused(yield* run(asN9), 2, /--member does not list this node: --node-id is n9/)

        // The restore gives the cluster a new name.
        const named = yield* run([...restoreArgs(file, spec!), "--cluster-name", "second", "--json"])
        expect(named.code, named.errorLines.join()).toBe(0)
        expect(JSON.parse(String(named.outputLines))).toMatchObject({
          continuesAfter: expect.any(Number) as number,
          directory: spec!.directory,
          owner: { clusterName: "second", nodeId: spec!.id }
        })

        // A node with the old name, which is the default, cannot use the directory.
        expectRefused(
          yield* run(["serve", ...spec!.flags]),
          1,
          /holds the data of node n1 of cluster second, group default, not of node n1 of cluster effect-raft/
        )

        // With the new name, it serves the key at its original revision, which is 2 for the first write of a
        // store.
        yield* InProcess.serve(spec!, ["--cluster-name", "second"])
        yield* expectAll(spec!.url, new Map([["key", 2]]))
      })
  )
})
