/** `backup`, `restore` and `inspect` of a backup: what they refuse, and that a refusal changes nothing. */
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

const expectRefused = ({ code, errorLines }: InProcess.Ended, expectedCode: number, message: RegExp) => {
  expect(errorLines).toEqual([expect.stringMatching(message)])
  expect(code).toBe(expectedCode)
}

/** A backup of one node with one key, and its path. */
const smallBackup = Effect.gen(function* () {
  const [place] = yield* Serving.nodeSpecs(1)
  const file = NodePath.join(yield* temporaryDirectory, "small.backup")
  const node = yield* InProcess.serve(place!)
  yield* Http.put(place!.url, "key", "value of key")
  const ended = yield* run(["backup", file, "-e", place!.url])
  expect(ended.code, ended.errorLines.join()).toBe(0)
  return { place: place!, node, file }
})

describe("a backup", () => {
  scenario("is described by inspect, which also reports damage", () =>
    Effect.gen(function* () {
      const { file, place } = yield* smallBackup
      const text = yield* run(["inspect", file])
      expect(text.outputLines.join("\n")).toMatch(/all checksums correct/)
      const json = JSON.parse(String((yield* run(["inspect", file, "--json"])).outputLines)) as {
        readonly header: { readonly clusterName: string }
        readonly digest: string
      }
      expect(json.header.clusterName).toBe("effect-raft")
      expect(text.outputLines.join("\n")).toContain(`sha-256: ${json.digest}`)
      const again = yield* run(["backup", `${file}.again`, "--json", "-e", place.url])
      expect(JSON.parse(String(again.outputLines))).toMatchObject({
        file: `${file}.again`,
        header: { clusterName: "effect-raft" }
      })

      const bytes = NodeFs.readFileSync(file)
      NodeFs.writeFileSync(file, bytes.subarray(0, -7))
      expectRefused(yield* run(["inspect", file]), 1, /it is incomplete: it ends at byte \d+/)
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
      const { file, node, place } = yield* smallBackup
      const before = NodeFs.readFileSync(file)
      expectRefused(yield* run(["backup", file, "-e", place.url]), 1, /already exists; nothing was changed/)
      expect(NodeFs.readFileSync(file)).toEqual(before)
      const other = `${file}.other`
      yield* node.stop
      const unreachable = yield* run(["backup", other, "-e", place.url, "--timeout", "1000"])
      expectRefused(unreachable, 3, new RegExp(`No node can make a backup: ${place.url}: .*ECONNREFUSED`))
      expect(NodeFs.readdirSync(NodePath.dirname(file))).toEqual(["small.backup"])
      const nowhere = yield* run(["backup", "/nowhere/at/all", "-e", place.url, "--timeout", "1000"])
      expect([nowhere.code, nowhere.errorLines.join()]).toEqual([
        1,
        expect.stringContaining("cannot be written")
      ])
    })
  )
})

describe("a killed backup", () => {
  scenario("does not prevent the next one to the same file", () =>
    Effect.gen(function* () {
      const { file, place } = yield* smallBackup
      const next = `${file}.next`
      for (const left of [`${next}.part`, `${next}.0123abcd.part`]) NodeFs.writeFileSync(left, "a part")
      const { code, errorLines } = yield* run(["backup", next, "-e", place.url])
      expect(code, errorLines.join()).toBe(0)
      expect(NodeFs.existsSync(next)).toBe(true)
    })
  )
})

describe("a restore", () => {
  const restoreArgs = (file: string, place: Serving.NodeSpec) => [
    ...["restore", file, "--directory", place.directory, "--node-id", place.id],
    ...["--member", `${place.id}=127.0.0.1:${place.peerPort}`]
  ]

  scenario(
    "refuses a directory in use, a damaged backup and a file that is not a backup, and creates nothing",
    () =>
      Effect.gen(function* () {
        const { file, place } = yield* smallBackup
        expectRefused(yield* run(restoreArgs(file, place)), 1, /is not empty: it holds .*nothing was changed/)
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
      const [place] = yield* Serving.nodeSpecs(1)
      const backup = yield* Backup.open(Stream.succeed(NodeFs.readFileSync(file)))
      const { header } = backup
      const sound = Buffer.concat(yield* Stream.runCollect(backup.contents))
      const section = header.snapshot.machines![0]!
      const withSection = (changed: object) => ({ machines: [{ ...section, ...changed }] })
      const state = section.sessionBytes + section.scheduleBytes
      const edited = (edit: (bytes: Buffer) => unknown) => {
        const bytes = Buffer.from(sound)
        edit(bytes)
        return bytes
      }
      const cases: ReadonlyArray<readonly [RegExp, object, Uint8Array?]> = [
        [/lastIndex in its header is 9007199254740990/, { lastIndex: 2 ** 53 - 2, lastTerm: 2 ** 53 - 1 }],
        [/lastTerm in its header/, { lastTerm: 2 ** 53 - 1 }],
        [/lastTimestampMillis in its header/, { lastTimestampMillis: 1e300 }],
        [/the sessions and the schedule have \d{7}/, withSection({ sessionBytes: 1_000_000 })],
        [/the state is in other files/, { ownFileBytes: 1 }],
        [/version 7/, withSection({ version: 7 })],
        [/different Schemas/, withSection({ signatureHash: 1 })],
        [/is incomplete/, {}, edited((bytes) => bytes.writeDoubleLE(2, state))],
        [/has trailing data/, {}, edited((bytes) => bytes.writeDoubleLE(0, state))],
        [/invalid revision NaN/, {}, edited((bytes) => bytes.writeDoubleLE(Number.NaN, state + 8))],
        [/the key "key" is out of order/, {}, Buffer.concat([sound, sound.subarray(-5)])],
        [/the key "kez" has no record/, {}, edited((bytes) => bytes.write("z", bytes.length - 1))]
      ]
      for (const [message, changed, contents = sound] of cases) {
        const snapshot = { ...header.snapshot, ...changed }
        const bytes = Backup.encode({ ...header, snapshot }, Stream.succeed(contents))
        NodeFs.writeFileSync(file, Buffer.concat(yield* Stream.runCollect(bytes)))
        const ended = yield* run(restoreArgs(file, place!))
        expectRefused(ended, 1, message)
        expect(ended.errorLines[0]).toContain("its checksums are correct, but no node could load it")
        expect(NodeFs.existsSync(place!.directory)).toBe(false)
      }
    }).pipe(Effect.provide(Digest.layerWebCrypto))
  )

  // etcd #16028
  scenario(
    "of the same backup for a second time continues after the revisions and the term of the first",
    () =>
      Effect.gen(function* () {
        const { file } = yield* smallBackup
        const restoreAndWrite = Effect.gen(function* () {
          const [place] = yield* Serving.nodeSpecs(1)
          const { code, errorLines } = yield* run(restoreArgs(file, place!))
          expect(code, errorLines.join()).toBe(0)
          yield* InProcess.serve(place!)
          const revision = yield* Http.put(place!.url, "key", "new")
          const { text } = yield* Http.request("GET", `${place!.url}/status`)
          return { revision, term: (JSON.parse(text) as { term: number }).term }
        })
        const first = yield* restoreAndWrite
        const second = yield* restoreAndWrite
        expect(second.revision).toBeGreaterThan(first.revision)
        expect(second.term).toBeGreaterThan(first.term)
        const [place] = yield* Serving.nodeSpecs(1)
        const args = restoreArgs(file, place!)
        expectRefused(yield* run([...args, "--continue-after", "0"]), 2, /is not the current time/)
        expectRefused(yield* run([...args, "--member", "n2=127.0.0.1:1"]), 2, /all members need the same/)
      })
  )

  scenario("with different --continue-after on two members gives nodes that refuse each other", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup
      const now = Math.ceil((yield* Clock.currentTimeMillis) / 1000)
      const places = yield* Serving.nodeSpecs(2)
      const members = places.flatMap(({ id, peerPort }) => ["--member", `${id}=127.0.0.1:${peerPort}`])
      for (const [at, { directory, id }] of places.entries())
        yield* run([
          "restore",
          file,
          "--directory",
          directory,
          "--node-id",
          id,
          ...members,
          "--continue-after",
          `${now + at}`
        ])
      const nodes = yield* Effect.forEach(places, (place) => InProcess.serve(place))
      yield* until(
        Effect.map(nodes[0]!.errorLines, (lines) =>
          /at index \d+.*Restore the same backup/.test(lines.join("\n"))
        )
      )
    })
  )

  scenario("uses the given cluster name, and a node with the old cluster name is refused", () =>
    Effect.gen(function* () {
      const { file } = yield* smallBackup
      const [place] = yield* Serving.nodeSpecs(1)
      const wrong = [...restoreArgs(file, place!), "--node-id", "n9"].toSpliced(4, 2)
      expectRefused(yield* run(wrong), 2, /--member does not list this node: --node-id is n9/)
      const named = yield* run([...restoreArgs(file, place!), "--cluster-name", "second", "--json"])
      expect(named.code, named.errorLines.join()).toBe(0)
      expect(JSON.parse(String(named.outputLines))).toMatchObject({
        continuesAfter: expect.any(Number) as number,
        directory: place!.directory,
        owner: { clusterName: "second", nodeId: place!.id }
      })
      expectRefused(
        yield* run(["serve", ...place!.flags]),
        1,
        /holds the data of node n1 of cluster second, group default, not of node n1 of cluster effect-raft/
      )
      yield* InProcess.serve(place!, ["--cluster-name", "second"])
      yield* expectAll(place!.url, new Map([["key", 2]]))
    })
  )
})
