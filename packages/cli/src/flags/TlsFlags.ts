/**
 * `--tls-cert`, `--tls-key` and `--tls-ca`: the certificate, the private key and the trusted CAs of a node or
 * of a client.
 *
 * Both ends of a connection present a certificate and check that of the other, so the three flags must be
 * given together or not at all. Each flag falls back to an environment variable.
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

const fileFlag = (name: keyof typeof variables, description: string) =>
  Flag.File(name).pipe(
    Flag.withMetavar("FILE"),
    Flag.withDescription(`${description}. Defaults to ${variables[name]}`),
    Flag.withFallbackConfig(Config.String(variables[name])),
    Flag.optional
  )

/**
 * Maps each of the variables to `undefined`. Spread it into the environment of a child process that must run
 * without certificates, so that it does not inherit them.
 */
export const withoutVariables = Object.fromEntries(Object.values(variables).map((name) => [name, undefined]))

/** The three flags. `owner` begins the help text of --tls-cert, and is "This node's" or "This client's". */
export const flags = (owner: string) => ({
  certificate: fileFlag("tls-cert", `${owner} certificate, in PEM (docs/guides/operate/tls.md)`),
  key: fileFlag("tls-key", "The private key of --tls-cert, in PEM, without a passphrase"),
  authority: fileFlag("tls-ca", "The CA certificates to trust, in PEM")
})

/** The values of the flags, which are paths of files. `authority` is that of --tls-ca. */
export interface Flags {
  readonly certificate: Option.Option<string>
  readonly key: Option.Option<string>
  readonly authority: Option.Option<string>
}

/** The values if no flag is given, for connections without certificates. */
export const none: Flags = { certificate: Option.none(), key: Option.none(), authority: Option.none() }

/** Why the flags do not fit together; `undefined` if they do. */
export const findProblem = ({ authority, certificate, key }: Flags): string | undefined => {
  const all = Object.entries({ "--tls-cert": certificate, "--tls-key": key, "--tls-ca": authority })
  const missing = all.filter(([, file]) => Option.isNone(file)).map(([flag]) => flag)
  return missing.length === 0 || missing.length === all.length
    ? undefined
    : `--tls-cert, --tls-key and --tls-ca must be given together: ${missing.join(" and ")} missing`
}

/**
 * The three files; `undefined` if any flag is missing. So check the flags with {@link findProblem} first, or
 * an incomplete set would silently mean no certificates.
 */
export const filesOf = ({ authority, certificate, key }: Flags): TlsFiles | undefined =>
  Option.getOrUndefined(Option.all({ caFile: authority, certFile: certificate, keyFile: key }))

/** Like {@link filesOf}, but fails as wrong usage if only some of the flags are given. */
export const requireFiles = (input: Flags): Effect.Effect<TlsFiles | undefined, CommandFailed> => {
  const problem = findProblem(input)
  return problem === undefined ? Effect.succeed(filesOf(input)) : Effect.fail(misuse(problem))
}
