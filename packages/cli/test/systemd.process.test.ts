/** The commands of the unit in `deploy/systemd`, run as systemd runs them. systemd itself is not needed. */
import { readFileSync, statSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { parseEnv } from "node:util"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../../../tests/support/Command.ts"
import * as Serving from "../../../tests/support/Serving.ts"

const read = (name: string) => readFileSync(join(Command.root, "deploy/systemd", name), "utf8")
const settingOf = (name: string) => new RegExp(`^${name}=(.*)$`, "m").exec(read("effect-raft.service"))![1]!
/** systemd turns `$$` into `$`. */
const scriptOf = (name: string) => `exec ${settingOf(name).replaceAll("$$", () => "$")}`

it("the unit starts a node again for ever, unless a setting is wrong or its state differs", () => {
  const names = ["Restart", "StartLimitIntervalSec", "RestartPreventExitStatus"]
  expect(names.map(settingOf)).toEqual(["always", "0", "2 5 126 127"])
})

/** Runs the unit with `node.env` and these changes. Returns its exit code, and what the journal would get. */
const runUnit = Effect.fnUntraced(function* (changes: Readonly<Record<string, string>>) {
  const directory = yield* Command.temporaryDirectory
  const journal = join(directory, "journal")
  writeFileSync(journal, "")
  const { dev, ino } = statSync(journal, { bigint: true })
  const { caFile, certFile, keyFile } = new Authority().issue(directory, { name: "n1" })
  const settings = parseEnv(read("node.env")) as Record<string, string>
  const command = settings["COMMAND"]!.replace(/^node/, process.execPath)
    .replace("/usr/local/bin/effect-raft", Command.bundle)
    .replace("/var/lib/effect-raft", directory)
    .replace("/etc/effect-raft/node.crt", certFile)
    .replace("/etc/effect-raft/node.key", keyFile)
    .replace("/etc/effect-raft/ca.crt", caFile)
  const { code } = yield* Command.run([], "", {
    shell: `${scriptOf("ExecStart")} 2>> "$JOURNAL"`,
    env: { ...settings, COMMAND: command, JOURNAL: journal, JOURNAL_STREAM: `${dev}:${ino}`, ...changes }
  })
  return { code, journal: readFileSync(journal, "utf8") }
})

for (const [name, code, changes, reason] of [
  ["an empty ARCHIVE", 2, {}, "url: "],
  ["an unknown flag", 2, { OPTIONS: "--htpp=1" }, "htpp"],
  // 192.0.2.1 is reserved for documentation, so no machine has it.
  ["an address that is not up", 1, { ADDRESS: "192.0.2.1", ARCHIVE: "s3://bucket/prefix" }, "Cannot listen"]
] as const)
  Command.scenario(`with ${name}, the store exits with ${code}, and the journal gets an error`, () =>
    Effect.gen(function* () {
      const ended = yield* runUnit(changes)
      expect(ended.code).toBe(code)
      expect(ended.journal).toMatch(new RegExp(`^<3>effect-raft: .*${reason}`, "m"))
    })
  )

// The command of the unit reads /proc.
if (process.platform === "linux")
  Command.scenario("a reload at any moment of the start leaves the node running", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      const node = yield* Command.start(["serve", ...place!.flags])
      const shell = scriptOf("ExecReload").replaceAll("${MAINPID}", `${node.pid}`)
      const reload = Effect.map(Command.run([], "", { shell }), () =>
        /has started[^]*SIGHUP: reloading/.test(node.stderr())
      )
      expect(yield* Effect.raceFirst(node.ended, Effect.repeat(reload, { until: (done) => done }))).toBe(true)
    })
  )

Command.scenario("SIGHUP does not stop a node whose modules are still loading", () =>
  Effect.gen(function* () {
    // `runMain` listens for SIGTERM before the module of `serve` is loaded.
    const preload = `data:text/javascript,${encodeURIComponent(
      'process.on("newListener", (name) => name === "SIGTERM" && queueMicrotask(() => process.emit("SIGHUP")))'
    )}`
    const [place] = yield* Serving.nodeSpecs(1)
    const node = yield* Command.start(["serve", ...place!.flags], "", { preload })
    yield* node.waitForOutput(/ ready: /)
  })
)
