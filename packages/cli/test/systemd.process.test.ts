/**
 * Tests the unit in `deploy/systemd`, without systemd. The tests read the unit's settings, and run its
 * commands in a shell as systemd would. The nodes are real processes.
 */
import { readFileSync, statSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { parseEnv } from "node:util"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../../../tests/support/Command.ts"
import * as Serving from "../../../tests/support/Serving.ts"

const readDeployFile = (name: string) => readFileSync(join(Command.root, "deploy/systemd", name), "utf8")

/** The value of one of the unit's settings, such as `Restart`. */
const settingOf = (name: string) =>
  new RegExp(`^${name}=(.*)$`, "m").exec(readDeployFile("effect-raft.service"))![1]!

/** The command of a setting such as `ExecStart`, as a shell script. Like systemd, it turns `$$` into `$`. */
const scriptOf = (name: string) => `exec ${settingOf(name).replaceAll("$$", () => "$")}`

it("the unit restarts a node without limit, except after the exit codes that a restart cannot fix", () => {
  expect(settingOf("Restart")).toBe("always")
  expect(settingOf("StartLimitIntervalSec")).toBe("0")
  // 2: a setting is wrong. 5: the node's state has diverged. 126 and 127: the shell cannot run the command.
  expect(settingOf("RestartPreventExitStatus")).toBe("2 5 126 127")
})

it("the unit keeps a node running when the kernel kills one of its child processes", () => {
  expect(settingOf("OOMPolicy")).toBe("continue")
})

/**
 * Runs the unit's `ExecStart` with the variables of `node.env`, of which `changes` overrides some. Returns
 * the exit code, and the text that the journal would get.
 */
const runUnit = Effect.fnUntraced(function* (changes: Readonly<Record<string, string>>) {
  const directory = yield* Command.temporaryDirectory

  // A file stands in for the journal. systemd passes the journal's device and inode in JOURNAL_STREAM, by
  // which the node recognizes that its standard error is the journal.
  const journal = join(directory, "journal")
  writeFileSync(journal, "")
  const { dev, ino } = statSync(journal, { bigint: true })

  // Replace the paths of an installation with those of the test.
  const { caFile, certFile, keyFile } = new Authority().issue(directory, { name: "n1" })
  const settings = parseEnv(readDeployFile("node.env")) as Record<string, string>
  const command = settings["COMMAND"]!.replace(
    "/usr/local/bin/effect-raft",
    `${process.execPath} ${Command.bundle}`
  )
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

const failedStarts = [
  // `node.env` leaves ARCHIVE empty, for the operator to fill in.
  { problem: "an empty ARCHIVE", changes: {}, code: 2, reason: "url: " },
  { problem: "an unknown flag", changes: { OPTIONS: "--htpp=1" }, code: 2, reason: "htpp" },
  // 192.0.2.1 is reserved for documentation, so no host has it. After exit code 1, systemd tries again.
  {
    problem: "an address that the host does not have",
    changes: { ADDRESS: "192.0.2.1", ARCHIVE: "s3://bucket/prefix" },
    code: 1,
    reason: "Cannot listen"
  }
] as const

for (const { changes, code, problem, reason } of failedStarts)
  Command.scenario(`with ${problem}, the node exits with ${code}, and the journal gets an error`, () =>
    Effect.gen(function* () {
      const ended = yield* runUnit(changes)
      expect(ended.code).toBe(code)
      // The prefix <3> gives a line the priority "error" in the journal.
      expect(ended.journal).toMatch(new RegExp(`^<3>effect-raft: .*${reason}`, "m"))
    })
  )

// The unit's `ExecReload` reads /proc, which only Linux has.
if (process.platform === "linux")
  Command.scenario("reloading the unit again and again while the node starts leaves the node running", () =>
    Effect.gen(function* () {
      const [spec] = yield* Serving.nodeSpecs(1)
      const node = yield* Command.start(["serve", ...spec!.flags])
      const shell = scriptOf("ExecReload").replaceAll("${MAINPID}", `${node.pid}`)
      // Reload without a pause, until the node has started and has handled a reload after that.
      const reloadAndCheck = Effect.map(Command.run([], "", { shell }), () =>
        /has started[^]*SIGHUP: reloading/.test(node.stderr())
      )
      const reloadUntilHandled = Effect.repeat(reloadAndCheck, { until: (isHandled) => isHandled })
      // If a reload ends the node, the result is its exit code or signal instead.
      expect(yield* Effect.raceFirst(node.ended, reloadUntilHandled)).toBe(true)
    })
  )

Command.scenario("SIGHUP does not stop a node whose modules are still loading", () =>
  Effect.gen(function* () {
    // The preloaded module emits SIGHUP as soon as something listens for SIGTERM. `NodeRuntime.runMain` does
    // so before the module of `serve` is loaded, so the node's own handler for SIGHUP does not exist yet.
    const preload = `data:text/javascript,${encodeURIComponent(
      'process.on("newListener", (name) => name === "SIGTERM" && queueMicrotask(() => process.emit("SIGHUP")))'
    )}`
    const [spec] = yield* Serving.nodeSpecs(1)
    const node = yield* Command.start(["serve", ...spec!.flags], "", { preload })
    yield* node.waitForOutput(/ ready: /)
  })
)
