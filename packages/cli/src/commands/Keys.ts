/**
 * `effect-raft put`, `get` and `delete` write, read and remove keys in the key-value store of a running
 * cluster.
 *
 * `get` and `delete` take either one key or `--prefix`. A single key that does not exist is a failure with
 * exit code 1, but a prefix that matches nothing is not.
 */
import { entryToJson } from "@effect-raft/kv/unstable-json"
import * as NodeFs from "node:fs"
import { defaultMaxValueBytes } from "@effect-raft/kv/unstable-client"
import type { Entry, KeyRange } from "@effect-raft/kv/Kv"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Option from "effect/Option"
import type { PlatformError } from "effect/PlatformError"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as Argument from "effect/cli/Argument"
import * as CliError from "effect/cli/CliError"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as StandardOutput from "../StandardOutput.ts"
import * as EntryText from "../output/EntryText.ts"
import * as EndpointFlags from "../flags/EndpointFlags.ts"
import { type CommandFailed, fail, fileErrorText, misuse, writerCodesHelp } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as KeyFlags from "../flags/KeyFlags.ts"
import type { Nodes } from "../client/Operator.ts"
import * as Store from "../client/Store.ts"
import * as TerminalText from "../output/TerminalText.ts"

/** The sources of the value for `put`: an argument, standard input if that argument is `-`, or a file. */
const valueParameters = {
  value: Argument.String("value").pipe(
    Argument.withDescription(
      "The value as text; - reads it from standard input. " +
        "Put -- before a value that starts with a dash, after all flags: put -e URL KEY -- --help"
    ),
    Argument.optional
  ),
  file: Flag.String("file").pipe(
    Flag.withMetavar("FILE"),
    Flag.withDescription("Read the value from this file"),
    Flag.optional
  )
}

interface ValueInput {
  readonly value: Option.Option<string>
  readonly file: Option.Option<string>
}

const requireOneValueSource = ({ value, file }: ValueInput): Effect.Effect<void, CliError.ValidationError> =>
  Option.isSome(value) !== Option.isSome(file)
    ? Effect.void
    : Effect.fail(
        new CliError.ValidationError({ message: "Give the value once: as VALUE, as - or with --file FILE" })
      )

export const put = Command.make(
  "put",
  {
    ...EndpointFlags.httpNodes,
    ...KeyFlags.key,
    lease: Flags.lease.pipe(
      Flag.withMetavar("ID"),
      Flag.withDescription(
        "Delete the key when this lease expires or is revoked (`etcdctl lease grant`). Without it, the key stays until it is deleted"
      ),
      Flag.optional
    ),
    json: Flags.json('Print {"revision":N}'),
    ...valueParameters
  },
  Effect.fnUntraced(function* (input) {
    const key = yield* KeyFlags.keyOf(input)
    const value = yield* readValue(input)
    const options = Option.match(input.lease, { onNone: () => ({}), onSome: (lease) => ({ lease }) })
    const revision = yield* Store.use(input, (kv) => kv.put(key, value, options))
    yield* Console.log(input.json ? TerminalText.toJson({ revision }) : `revision ${revision}`)
  })
).pipe(
  Command.validate((input) => requireOneValueSource(input)),
  Command.withDescription(`Write a value and print its revision. ${writerCodesHelp}`),
  Command.withShortDescription("Write a value")
)

/** Reads the bytes of the value from the source that the user has chosen. */
const readValue = Effect.fnUntraced(function* ({ value, file }: ValueInput) {
  if (Option.isSome(file)) return yield* readFile(file.value)
  const text = Option.getOrElse(value, () => "")
  return text === "-" ? yield* readStdin : new TextEncoder().encode(text)
})

const readFile = Effect.fnUntraced(function* (file: string) {
  const fs = yield* FileSystem.FileSystem
  return yield* collectValue(fs.stream(file), `--file ${file}`)
})

const readStdin = Effect.suspend(() =>
  // Node.js reads a directory as an empty file, so `put KEY - < DIRECTORY` would silently store an empty
  // value.
  isDirectory(stdinDescriptor)
    ? Effect.fail(misuse("Standard input is a directory; nothing was written"))
    : Stdio.Stdio.use(({ stdin }) => collectValue(stdin, "Standard input"))
)

const stdinDescriptor = 0

const isDirectory = (descriptor: number): boolean => {
  try {
    return NodeFs.fstatSync(descriptor).isDirectory()
  } catch {
    return false
  }
}

/**
 * Reads `source` to its end. It fails as soon as there are more bytes than a value may have, because the
 * source may be endless. `name` is what error messages call the source.
 */
const collectValue = (
  source: Stream.Stream<Uint8Array, PlatformError>,
  name: string
): Effect.Effect<Uint8Array, CommandFailed> =>
  source.pipe(
    Stream.mapError((error) => misuse(`${name} cannot be read: ${fileErrorText(error)}`)),
    Stream.limitBytes(defaultMaxValueBytes, () => Stream.fail(tooLarge(name))),
    Stream.runCollect,
    Effect.map((chunks) => Buffer.concat(chunks))
  )

const tooLarge = (name: string) =>
  misuse(
    `${name} has more than ${defaultMaxValueBytes} bytes, the maximum size of a value; nothing was written`
  )

/** `KeyFlags.rangeOf` returns a string for a key, and an object for a prefix. */
const isPrefix = (range: KeyRange): range is Exclude<KeyRange, string> => typeof range !== "string"

export const get = Command.make(
  "get",
  {
    ...EndpointFlags.httpNodes,
    ...KeyFlags.keyOrPrefix,
    consistency: Flag.Literals("consistency", ["linearizable", "stale"]).pipe(
      Flag.withDescription(
        "stale reads the contacted node's local state, which may be out of date; linearizable by default"
      ),
      Flag.withDefault("linearizable")
    ),
    revisionOnly: Flag.Boolean("revision").pipe(
      Flag.withDescription("Print the revision instead of the value"),
      Flag.withDefault(false)
    ),
    json: Flags.json(
      "Print a JSON object with key, value, revisions, version and lease; with --prefix, one per line. " +
        "A value that is not UTF-8 appears in the field base64 instead of value"
    )
  },
  Effect.fnUntraced(function* (input) {
    const { consistency, json, revisionOnly } = input
    const range = yield* KeyFlags.rangeOf(input)
    if (isPrefix(range)) return yield* printEntries(input, range, json)
    const found = yield* Store.use(input, (kv) => kv.get(range, { consistency }))
    if (Option.isNone(found)) return yield* fail(`${EntryText.ofText(range)} has no value`)
    if (json) return yield* Console.log(toJson(found.value))
    return yield* revisionOnly ? Console.log(String(found.value.revision)) : printBytes(found.value.value)
  })
).pipe(
  Command.validate((input) =>
    Option.isSome(input.prefix) && (input.revisionOnly || input.consistency === "stale")
      ? Effect.fail(
          new CliError.ValidationError({
            message: "--prefix cannot be used with --revision or --consistency"
          })
        )
      : KeyFlags.checkKeyOrPrefix(input)
  ),
  Command.withDescription(
    "Print a value to standard output, without a trailing newline. With --prefix, print all keys and values, one per " +
      `line, separated by a tab, as of a single point in time. ${EntryText.help} ` +
      "Exit codes: 0 done; 1 the key does not exist; 2 wrong usage; 3 no answer."
  ),
  Command.withShortDescription("Read a key, or all keys with a prefix"),
  Command.withExamples([
    { command: "effect-raft get --prefix config/", description: "All keys that begin with config/" }
  ])
)

const toJson = (entry: Entry): string => TerminalText.toJson(entryToJson(entry, "text"))

const printEntries = (nodes: Nodes, range: KeyRange, json: boolean) =>
  Store.use(nodes, (kv) =>
    Stream.runForEach(kv.entries(range), (entry) =>
      StandardOutput.printLine(json ? toJson(entry) : EntryText.ofEntry(entry))
    )
  )

/**
 * Writes a value to standard output unchanged, without a newline. A write error is ignored here, because
 * `StandardOutput` watches the stream, reports the error and sets the exit code.
 */
const printBytes = (bytes: Uint8Array) =>
  Stdio.Stdio.use((stdio) => Effect.ignore(Stream.run(Stream.succeed(bytes), stdio.stdout())))

/** The command `delete`, which is a reserved word in JavaScript. */
export const remove = Command.make(
  "delete",
  {
    ...EndpointFlags.httpNodes,
    ...KeyFlags.keyOrPrefix,
    all: Flag.Boolean("all").pipe(
      Flag.withDescription('Required with --prefix "", which removes all keys'),
      Flag.withDefault(false)
    ),
    json: Flags.json('Print {"deleted":N}, the number of keys')
  },
  Effect.fnUntraced(function* (input) {
    const range = yield* KeyFlags.rangeOf(input)
    const print = (deleted: number, text: string) =>
      Console.log(input.json ? TerminalText.toJson({ deleted }) : text)
    if (isPrefix(range)) {
      const count = yield* Store.use(input, (kv) => kv.deleteAll(range))
      return yield* print(count, `deleted ${count}`)
    }
    const existed = yield* Store.use(input, (kv) => kv.delete(range))
    return yield* existed ? print(1, "deleted") : fail(`${EntryText.ofText(range)} has no value`)
  })
).pipe(
  Command.validate((input) =>
    // Without `--all`, `--prefix "$PREFIX"` would delete every key if the shell variable happened to be
    // empty.
    KeyFlags.isEmptyPrefix(input) && !input.all
      ? Effect.fail(
          new CliError.ValidationError({
            message: "The prefix is empty, which means all keys. Add --all to remove them all"
          })
        )
      : KeyFlags.checkKeyOrPrefix(input)
  ),
  Command.withDescription(
    "Remove a key and its value, or all keys with a prefix. Ranges of more than a few thousand keys are removed in several steps. " +
      writerCodesHelp
  ),
  Command.withShortDescription("Remove a key, or all keys with a prefix")
)
