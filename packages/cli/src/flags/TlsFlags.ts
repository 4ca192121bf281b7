/**
 * `--tls-cert`, `--tls-key` and `--tls-ca`: the certificates of a node or of a client. Both ends of a
 * connection show a certificate, so each needs all three flags. Each flag falls back to a variable.
 */
import type { TlsFiles } from "@effect-raft/transport-tcp/Tls"
import * as Config from "effect/Config"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Flag from "effect/cli/Flag"
import { type CommandFailed, misuse } from "../ExitCode.ts"

const variables = {
  "tls-cert": "EFFECT_RAFT_TLS_CERT",
  "tls-key": "EFFECT_RAFT_TLS_KEY",
  "tls-ca": "EFFECT_RAFT_TLS_CA"
}

const file = (name: keyof typeof variables, description: string) =>
  Flag.File(name).pipe(
    Flag.withMetavar("FILE"),
    Flag.withDescription(`${description}. Defaults to ${variables[name]}`),
    Flag.withFallbackConfig(Config.String(variables[name])),
    Flag.optional
  )

/** Removes the variables from the environment of a child that must run without certificates. */
export const withoutVariables = Object.fromEntries(Object.values(variables).map((name) => [name, undefined]))

/** `owner` is "This node's" or "This client's". */
export const flags = (owner: string) => ({
  certificate: file("tls-cert", `${owner} certificate, in PEM (docs/guides/operate/tls.md)`),
  key: file("tls-key", "The private key of --tls-cert, in PEM, without a passphrase"),
  authority: file("tls-ca", "The CA certificates to trust, in PEM")
})

export interface Flags {
  readonly certificate: Option.Option<string>
  readonly key: Option.Option<string>
  readonly authority: Option.Option<string>
}

/** For nodes without certificates. */
export const none: Flags = { certificate: Option.none(), key: Option.none(), authority: Option.none() }

/** Why the flags do not fit together; `undefined` if they do. */
export const findProblem = (input: Flags): string | undefined => {
  const missing = names.filter((_, at) => Option.isNone(inOrder(input)[at]!))
  return missing.length === 0 || missing.length === names.length
    ? undefined
    : `--tls-cert, --tls-key and --tls-ca must be given together: ${missing.join(" and ")} missing`
}

/** The files of the flags; `undefined` without flags. */
export const filesOf = ({ authority, certificate, key }: Flags): TlsFiles | undefined =>
  Option.getOrUndefined(Option.all({ caFile: authority, certFile: certificate, keyFile: key }))

/** As {@link filesOf}, for commands that check their flags when they run. */
export const requireFiles = (input: Flags): Effect.Effect<TlsFiles | undefined, CommandFailed> => {
  const wrong = findProblem(input)
  return wrong === undefined ? Effect.succeed(filesOf(input)) : Effect.fail(misuse(wrong))
}

const names = ["--tls-cert", "--tls-key", "--tls-ca"]
const inOrder = ({ authority, certificate, key }: Flags) => [certificate, key, authority]
