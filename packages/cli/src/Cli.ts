/**
 * The root command. Help goes to standard output. Errors and logs go to standard error, one line each.
 */
import * as NodeLog from "@effect-raft/node/NodeLog"
import { withPriority } from "@effect-raft/node/unstable"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Runtime from "effect/Runtime"
import * as CliConfig from "effect/cli/CliConfig"
import * as CliOutput from "effect/cli/CliOutput"
import * as Command from "effect/cli/Command"
import * as GlobalFlag from "effect/cli/GlobalFlag"
import manifest from "../package.json" with { type: "json" }
import { type CommandFailed, misuse, misuseAsNotRun } from "./ExitCode.ts"

const withCommands = (commands: ReadonlyArray<Any>) =>
  Command.make("effect-raft").pipe(
    Command.withDescription(
      "Run a replicated key-value store, or an application of your own. `effect-raft init` writes one; `effect-raft up` starts a cluster on this host."
    ),
    Command.withSubcommands(commands)
  )

const presenter: CliOutput.Presenter = {
  present: (event) =>
    event._tag === "InvalidInvocation"
      ? Effect.forEach(event.errors, (error) => Console.error(mistake(error, event.commandPath)), {
          discard: true
        })
      : CliOutput.defaultPresenter.present(event)
}

const mistake = (error: Error, commandPath: ReadonlyArray<string>): string =>
  errorText(`${error.message.replaceAll(/\s*\n\s*/g, " ")} (try: ${commandPath.join(" ")} --help)`)

const errorText = (message: string): string => withPriority("Error", `effect-raft: ${message}`)

const formatter: CliOutput.Formatter = Object.assign(CliOutput.defaultFormatter(), {
  formatError: (error: Error) => errorText(error.message)
})

const settings = Layer.mergeAll(
  CliOutput.layerPresenter(presenter),
  CliOutput.layer(formatter),
  CliConfig.layer({
    builtIns: [GlobalFlag.Help, GlobalFlag.Version, GlobalFlag.Completions, GlobalFlag.LogLevel]
  }),
  Logger.layer([NodeLog.logger])
)

/** Runs the subcommand named by the first argument. `args` excludes the program's name. */
export const run = (args: ReadonlyArray<string>) =>
  Effect.andThen(
    refuseChanged(args),
    Effect.flatMap(load(args), (commands) =>
      Command.runWith(withCommands(commands), { version: manifest.version })(args)
    )
  ).pipe(
    Effect.mapError((error) => (args[0] === "lock" ? misuseAsNotRun(error) : error)),
    Effect.provide(settings)
  )

/** Node replaces bytes that are not UTF-8 with U+FFFD, so two different keys could collide. */
const refuseChanged = (args: ReadonlyArray<string>): Effect.Effect<void, CommandFailed> => {
  const changed = args.find((argument) => argument.includes("\u{FFFD}"))
  if (changed === undefined) return Effect.void
  const error = misuse(
    `The argument "${changed}" is not UTF-8, or contains U+FFFD, the character that replaces invalid bytes. ` +
      "Nothing was done. Pass a binary value with --file FILE or on standard input (-), and a binary key with --keys json"
  )
  return Effect.andThen(
    Console.error(errorText(error.message)),
    Effect.fail(Object.assign(error, { [Runtime.errorReported]: false }))
  )
}

/**
 * The commands, in the order that `--help` lists them. A module is loaded when its command is called, so that
 * a node's process does not keep the simulator and the clients in memory.
 */
const loaders = {
  init: async () => (await import("./commands/Init.ts")).init,
  up: async () => (await import("./commands/Up.ts")).up,
  serve: async () => (await import("./commands/Serve.ts")).serve,
  put: async () => (await import("./commands/Keys.ts")).put,
  get: async () => (await import("./commands/Keys.ts")).get,
  delete: async () => (await import("./commands/Keys.ts")).remove,
  watch: async () => (await import("./commands/Watch.ts")).watch,
  lock: async () => (await import("./commands/Lock.ts")).lock,
  call: async () => (await import("./commands/Call.ts")).call,
  sql: async () => (await import("./commands/Sql.ts")).sql,
  workflows: async () => (await import("./commands/Workflows.ts")).workflows,
  status: async () => (await import("./commands/Status.ts")).status,
  member: async () => (await import("./commands/Members.ts")).member,
  transfer: async () => (await import("./commands/Members.ts")).transfer,
  machine: async () => (await import("./commands/Machine.ts")).machine,
  schedule: async () => (await import("./commands/Schedule.ts")).schedule,
  backup: async () => (await import("./commands/Backup.ts")).backup,
  archive: async () => (await import("./commands/Archive.ts")).archive,
  import: async () => (await import("./commands/Import.ts")).importCommand,
  restore: async () => (await import("./commands/Restore.ts")).restore,
  recover: async () => (await import("./commands/Recover.ts")).recover,
  inspect: async () => (await import("./commands/Inspect.ts")).inspect,
  chaos: async () => (await import("./commands/Chaos.ts")).chaos,
  sim: async () => (await import("./commands/Sim.ts")).sim,
  learn: async () => (await import("./commands/Learn.ts")).learn
}

type Name = keyof typeof loaders

/** One of the commands. */
export type Any = Awaited<ReturnType<(typeof loaders)[Name]>>

/** Loads the command named by the first argument, or all commands if there is no such command. */
export const load = ([first = ""]: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<Any>> =>
  Effect.promise(() => Promise.all((isName(first) ? [first] : names).map((name) => loaders[name]())))

const names = Object.keys(loaders) as ReadonlyArray<Name>

const isName = (text: string): text is Name => Object.hasOwn(loaders, text)
