/** The key or prefix of a command that talks to a cluster. */
import type { KeyRange } from "@effect-raft/kv/Kv"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Argument from "effect/cli/Argument"
import * as CliError from "effect/cli/CliError"
import * as Flag from "effect/cli/Flag"
import { type CommandFailed, misuse } from "../ExitCode.ts"

const argument = Argument.String("key").pipe(
  Argument.withDescription(
    "The key, 1 to 4096 bytes. Put -- before a key that starts with a dash, after all flags"
  )
)

/** Node decodes arguments as UTF-8, so other bytes need escapes. */
const keys = Flag.Literals("keys", ["text", "json"]).pipe(
  Flag.withDescription(
    String.raw`json reads the key or prefix as a JSON string, in which \udc80 to \udcff are bytes that are not UTF-8; text by default`
  ),
  Flag.withDefault("text")
)

export const key = { key: argument, keys }

/** One key, or all keys with a prefix. */
export const keyOrPrefix = {
  key: Argument.optional(argument),
  prefix: Flag.String("prefix").pipe(
    Flag.withMetavar("TEXT"),
    Flag.withDescription('Instead of KEY: all keys that begin with this text; "" for all keys'),
    Flag.optional
  ),
  keys
}

interface Key {
  readonly key: string
  readonly keys: "text" | "json"
}

interface KeyOrPrefix extends Pick<Key, "keys"> {
  readonly key: Option.Option<string>
  readonly prefix: Option.Option<string>
}

const parseJsonString = Schema.decodeEffect(Schema.fromJsonString(Schema.String))

export const keyOf = ({ key, keys }: Key): Effect.Effect<string, CommandFailed> =>
  keys === "text"
    ? Effect.succeed(key)
    : Effect.mapError(parseJsonString(key), () =>
        misuse(`invalid key ${key}: with --keys json, expected a JSON string in double quotes`)
      )

export const rangeOf = ({ key, keys, prefix }: KeyOrPrefix): Effect.Effect<KeyRange, CommandFailed> =>
  Option.isSome(prefix)
    ? Effect.map(keyOf({ key: prefix.value, keys }), (prefix) => ({ prefix }))
    : keyOf({ key: Option.getOrElse(key, () => ""), keys })

/** Exactly one of them must be given. */
export const checkKeyOrPrefix = ({
  key,
  prefix
}: KeyOrPrefix): Effect.Effect<void, CliError.ValidationError> =>
  Option.isSome(key) === Option.isSome(prefix)
    ? Effect.fail(new CliError.ValidationError({ message: "Give either KEY or --prefix TEXT" }))
    : Effect.void

/** Whether the prefix is empty, which means all keys. */
export const isAll = ({ keys, prefix }: KeyOrPrefix): boolean =>
  Option.exists(prefix, (text) => (keys === "json" ? text.trim() === '""' : text === ""))
