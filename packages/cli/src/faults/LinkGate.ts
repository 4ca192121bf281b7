/**
 * Loses messages of a node on purpose, and counts those that pass.
 *
 * Only nodes that `effect-raft up` or `chaos` has started load this module. They read from standard input
 * which messages to lose.
 */
import type { RaftTransport } from "@effect-raft/core/RaftTransport"
import * as Dashboard from "@effect-raft/dashboard/Dashboard"
import { isLoopback } from "@effect-raft/transport-tcp/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stdio from "effect/Stdio"
import * as Stream from "effect/Stream"
import * as Host from "effect/net/Host"
import { type CommandFailed, misuse } from "../ExitCode.ts"

export interface LinkGate {
  /** Puts the gate in front of a transport. */
  readonly mapTransport: (transport: RaftTransport["Service"]) => RaftTransport["Service"]
  /** The messages that have passed, for the dashboard. */
  readonly counts: Layer.Layer<never>
  /** Follows standard input, and ends with it. */
  readonly follow: Effect.Effect<void, never, Stdio.Stdio>
}

const decodeLine = Schema.decodeEffect(Schema.fromJsonString(Schema.Array(Schema.String)))

/** Fails if one of these addresses can be reached from other machines. */
export const make = (listeners: ReadonlyArray<Host.HostPort>): Effect.Effect<LinkGate, CommandFailed> =>
  Effect.as(requireLoopback(listeners), open())

/** Faults are for clusters on one machine. */
export const requireLoopback = (
  listeners: ReadonlyArray<Host.HostPort>
): Effect.Effect<void, CommandFailed> => {
  const outside = listeners.find(({ host }) => !isLoopback(host))
  return outside === undefined
    ? Effect.void
    : Effect.fail(
        misuse(
          `${Host.formatHostPort(outside)} can be reached from other machines, which could then break this cluster. ` +
            "Use an address such as 127.0.0.1"
        )
      )
}

/** The messages in the picture of the dashboard. It would be much larger with the counts of all others. */
const shown: ReadonlySet<string> = new Set([
  "AppendEntries",
  "AppendEntriesAccepted",
  "PreVote",
  "RequestVote"
])

const open = (): LinkGate => {
  let cut: ReadonlySet<string> = new Set()
  const sent = new Map<string, Record<string, number>>()
  const count = (to: string, tag: string) => {
    const counted = sent.get(to) ?? {}
    sent.set(to, counted)
    counted[tag] = (counted[tag] ?? 0) + 1
  }
  return {
    mapTransport: (transport) => ({
      open: (options) =>
        Effect.map(transport.open(options), (endpoint) => ({
          ...endpoint,
          send: (to, message) => {
            // It is on its way, as far as the node can tell.
            if (cut.has(to)) return true
            const isSent = endpoint.send(to, message)
            if (isSent && shown.has(message._tag)) count(to, message._tag)
            return isSent
          }
        }))
    }),
    counts: Layer.succeed(Dashboard.SentMessages, () => Object.fromEntries(sent)),
    follow: Stdio.Stdio.use(({ stdin }) =>
      stdin.pipe(
        Stream.decodeText,
        Stream.splitLines,
        Stream.mapEffect((line) => decodeLine(line)),
        Stream.runForEach((nodes) => Effect.sync(() => void (cut = new Set(nodes)))),
        Effect.catch((error) => Effect.logError(`Stopped reading standard input: ${error.message}`))
      )
    )
  }
}
