/**
 * Tests what a supervisor such as systemd sees of a process that runs `NodeRaft.launch` with `NodeLog`: its
 * exit code, its reaction to signals, and its log.
 *
 * Each test starts `support/launched.ts` as a real process, with a cluster of one node. That program's
 * argument selects a _variant_, which adds a failure, a warning or a logger. The variant "plain" adds
 * nothing.
 */
import { readFileSync, statSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { Authority } from "@effect-raft/test-certificates/Authority"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LongTimeouts from "../../../tools/vitest/LongTimeouts.ts"
import * as Command from "../../../tests/support/Command.ts"

/**
 * Starts the program. `extraOptions` are added to the options of its node, and replace those of the same
 * name.
 */
const launch = Effect.fnUntraced(function* (
  variant: string,
  extraOptions: object = {},
  { env, ...startOptions }: Command.StartOptions = {}
) {
  const { n1 } = yield* Command.addresses
  const directory = join(yield* Command.temporaryDirectory, "n1")
  const options = {
    nodeId: "n1",
    members: { n1 },
    directory,
    config: LongTimeouts.soleConfig,
    ...extraOptions
  }
  const running = yield* Command.start([variant], "", {
    program: join(import.meta.dirname, "support/launched.ts"),
    env: { OPTIONS: JSON.stringify(options), ...env },
    ...startOptions
  })
  /**
   * Waits until the log contains `text`, and dies if the process ends first. `readLog` returns the log so
   * far.
   */
  const awaitLine = (text: string, readLog = running.stderr) =>
    Effect.raceFirst(
      Command.until(Effect.sync(() => readLog().includes(text))),
      Effect.flatMap(running.ended, (code) => Effect.die(`It has ended (${code}) without "${text}"`))
    )
  return { ...running, awaitLine }
})

/** A URL for a module with this source code. As `preload`, the module runs before the program. */
const toModuleUrl = (source: string) => `data:text/javascript,${encodeURIComponent(source)}`

describe("the exit code", () => {
  // The first two codes tell a supervisor not to start the node again. With the third, a restart may help.
  const invalidSetting = 2
  const stateDiverged = 5
  const otherFailure = 1

  const cases = [
    {
      cause: "an unknown option",
      options: { htpp: "" },
      code: invalidSetting,
      logged: "htpp: unknown option"
    },
    {
      cause: "a missing environment variable",
      variant: "missingSetting",
      code: invalidSetting,
      logged: "NOT_SET"
    },
    {
      cause: "a malformed address of a member",
      options: { members: { n1: "127.0.0.1:0", n2: "nowhere" } },
      code: invalidSetting,
      logged: "nowhere"
    },
    // "Total" is the name of the program's state machine.
    {
      cause: "a state that differs from that of the peers",
      variant: "diverged",
      code: stateDiverged,
      logged: "Total"
    },
    {
      cause: "settings that cannot be fetched",
      variant: "unreachableSettings",
      code: otherFailure,
      logged: "the vault"
    },
    {
      cause: "a member source that is down",
      variant: "memberSource",
      code: otherFailure,
      logged: "the registry"
    },
    {
      cause: "a web server that cannot listen",
      variant: "webAddress",
      code: otherFailure,
      logged: "the web server cannot start"
    },
    {
      cause: "a node that cannot listen",
      // 192.0.2.1 is reserved for documentation, so no host has it.
      options: { listen: "192.0.2.1:7001", insecure: true },
      code: otherFailure,
      logged: "Cannot listen"
    },
    {
      cause: "certificates that are not there yet",
      options: { tls: { certFile: "/nowhere", keyFile: "/nowhere", caFile: "/nowhere" } },
      code: otherFailure,
      logged: "cannot be read"
    }
  ]
  for (const { cause, code, logged, options = {}, variant = "plain" } of cases)
    Command.scenario(`is ${code} for ${cause}, and the log has one error with the reason`, () =>
      Effect.gen(function* () {
        const { ended, stderr, stdout } = yield* launch(variant, options)
        expect(yield* ended).toBe(code)
        const errorLines = stderr().match(/^timestamp=\S+ level=ERROR .*/gm)
        expect(errorLines).toEqual([expect.stringContaining(logged)])
        expect(stdout()).toBe("")
      })
    )
})

describe("SIGHUP", () => {
  Command.scenario("reloads the certificates at once, and the node keeps running", () =>
    Effect.gen(function* () {
      const ca = new Authority()
      const directory = yield* Command.temporaryDirectory
      const { caFile, certFile, keyFile } = ca.issue(directory, { name: "n1" })
      const tls = { caFile, certFile, keyFile }
      // A node also reloads its certificates every ten seconds, which would make this test pass without the
      // signal. So timers of that length are put off for days.
      const preload = toModuleUrl(
        "const set = setTimeout; globalThis.setTimeout = (run, millis) => set(run, millis === 10000 ? 1e9 : millis)"
      )
      const node = yield* launch("plain", { tls }, { preload })
      yield* node.awaitLine("n1 has started")

      // Overwrite the node's files with a new certificate.
      ca.issue(directory, { name: "n1" })
      node.kill("SIGHUP")
      yield* node.awaitLine("New connections use the renewed certificate")

      node.kill("SIGTERM")
      expect(yield* node.ended).toBe(0)
    })
  )

  Command.scenario("from a terminal that has closed stops the node", () =>
    Effect.gen(function* () {
      // Fake a terminal that closes: `isatty` is true until the signal arrives.
      const preload = toModuleUrl(`
        import tty from "node:tty"
        import { syncBuiltinESMExports } from "node:module"
        let isOpen = true
        tty.isatty = () => isOpen
        syncBuiltinESMExports()
        process.on("SIGHUP", () => { isOpen = false })`)
      const node = yield* launch("plain", {}, { preload })
      yield* node.awaitLine("n1 has started")
      node.kill("SIGHUP")
      expect(yield* node.ended).toBe(0)
    })
  )
})

describe("the log", () => {
  /**
   * Starts and stops a node whose standard error is a file, and returns the file's lines.
   *
   * systemd puts the device and inode of its journal into JOURNAL_STREAM. With `isJournal`, the variable
   * names the file, so the node takes that for the journal. Otherwise it names another inode, as it would for
   * a process that has inherited the variable, but whose output is redirected.
   */
  const runAndReadLog = Effect.fnUntraced(function* (
    variant: string,
    { isJournal }: { readonly isJournal: boolean }
  ) {
    const file = join(yield* Command.temporaryDirectory, "log")
    writeFileSync(file, "")
    const { dev, ino } = statSync(file, { bigint: true })
    const env = { LOG: file, JOURNAL_STREAM: `${dev}:${isJournal ? ino : ino + 1n}` }
    const node = yield* launch(variant, {}, { env, shell: 'exec "$@" 2>> "$LOG"' })
    const readLog = () => readFileSync(file, "utf8")
    yield* node.awaitLine("n1 has started", readLog)
    node.kill("SIGTERM")
    expect(yield* node.ended).toBe(0)
    expect(node.stdout()).toBe("")
    return readLog().trimEnd().split("\n")
  })

  Command.scenario(
    "records the start and the stop, and has no syslog priorities outside systemd's journal",
    () =>
      Effect.gen(function* () {
        const lines = yield* runAndReadLog("plain", { isJournal: false })
        expect(lines.filter((line) => !line.startsWith("timestamp="))).toEqual([])
        expect(lines.join("\n")).toMatch(
          /n1 has started as process \d+[^]*n1 is stopping[^]*n1 has stopped"$/
        )
      })
  )

  Command.scenario("begins each line with its syslog priority in systemd's journal", () =>
    Effect.gen(function* () {
      // This variant first logs a warning of two lines, which must stay one line of the log. A warning has
      // priority 4, and an info has 6.
      const [first, ...rest] = yield* runAndReadLog("warning", { isJournal: true })
      expect(first).toMatch(/^<4>timestamp=\S+ level=WARN .*first\\nsecond/)
      expect(rest.filter((line) => !/^<6>timestamp=\S+ level=INFO /.test(line))).toEqual([])
    })
  )

  Command.scenario("goes only to the application's own Logger, if it has one", () =>
    Effect.gen(function* () {
      // The logger of this variant writes JSON.
      const lines = yield* runAndReadLog("ownLogger", { isJournal: true })
      expect(lines.filter((line) => !line.startsWith("{"))).toEqual([])
      expect(lines.at(-1)).toContain("n1 has stopped")
    })
  )
})
