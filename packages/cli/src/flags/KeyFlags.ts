/**
 * The argument and the flags with which `put`, `get`, `delete` and `watch` name a key, or a prefix of keys,
 * in the key-value store.
 *
 * A key can contain any bytes, but Node decodes a process's arguments as UTF-8, so bytes that are not valid
 * UTF-8 cannot be passed directly. With `--keys json`, the key or prefix is therefore given as a JSON string,
 * in which escapes stand for such bytes.
 */
import type { KeyRange } from "@effect-raft/kv/Kv"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Argument from "effect/cli/Argument"
import * as CliError from "effect/cli/CliError"
import * as Flag from "effect/cli/Flag"
import { type CommandFailed, misuse } from "../ExitCode.ts"

const keyArgument = Argument.String("key").pipe(
  Argument.withDescription(
    "The key, 1 to 4096 bytes. Put -- before a key that starts with a dash, after all flags"
  )
)

/** `--keys text|json`: how the key or prefix is written. */
const keyFormatFlag = Flag.Literals("keys", ["text", "json"]).pipe(
  Flag.withDescription(
    String.raw`json reads the key or prefix as a JSON string, in which \udc80 to \udcff are bytes that are not UTF-8; text by default`
  ),
  Flag.withDefault("text")
)

/** For a command that takes exactly one key. {@link keyOf} decodes it. */
export const key = { key: keyArgument, keys: keyFormatFlag }

/**
 * For a command that takes one key, or all keys with a prefix. The command must validate the values with
 * {@link checkKeyOrPrefix}; {@link rangeOf} then decodes them.
 */
export const keyOrPrefix = {
  key: Argument.optional(keyArgument),
  prefix: Flag.String("prefix").pipe(
    Flag.withMetavar("TEXT"),
    Flag.withDescription('Instead of KEY: all keys that begin with this text; "" for all keys'),
    Flag.optional
  ),
  keys: keyFormatFlag
}

/** The values of {@link key}. */
interface Key {
  readonly key: string
  readonly keys: "text" | "json"
}

/** The values of {@link keyOrPrefix}. */
interface KeyOrPrefix extends Pick<Key, "keys"> {
  readonly key: Option.Option<string>
  readonly prefix: Option.Option<string>
}

const parseJsonString = Schema.decodeEffect(Schema.fromJsonString(Schema.String))

/** Decodes the key. With `--keys json`, it fails if the text is not a JSON string. */
export const keyOf = ({ key, keys }: Key): Effect.Effect<string, CommandFailed> =>
  keys === "text"
    ? Effect.succeed(key)
    : Effect.mapError(parseJsonString(key), () =>
        misuse(`invalid key ${key}: with --keys json, expected a JSON string in double quotes`)
      )

/**
 * Decodes the prefix, or else the key. After {@link checkKeyOrPrefix}, one of them is present, so the fallback
 * to the empty key is never used.
 */
export const rangeOf = ({ key, keys, prefix }: KeyOrPrefix): Effect.Effect<KeyRange, CommandFailed> =>
  Option.isSome(prefix)
    ? Effect.map(keyOf({ key: prefix.value, keys }), (prefix) => ({ prefix }))
    : keyOf({ key: Option.getOrElse(key, () => ""), keys })

/** Fails unless exactly one of the key and --prefix is given. */
export const checkKeyOrPrefix = ({
  key,
  prefix
}: KeyOrPrefix): Effect.Effect<void, CliError.ValidationError> =>
  Option.isSome(key) === Option.isSome(prefix)
    ? Effect.fail(new CliError.ValidationError({ message: "Give either KEY or --prefix TEXT" }))
    : Effect.void

/**
 * Whether the prefix is empty, which means all keys. It looks at the text before it is decoded, and with
 * `--keys json` the empty prefix is written as two quotes.
 */
export const isEmptyPrefix = ({ keys, prefix }: KeyOrPrefix): boolean =>
  Option.exists(prefix, (text) => (keys === "json" ? text.trim() === '""' : text === ""))
