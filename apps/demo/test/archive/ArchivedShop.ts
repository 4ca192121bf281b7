import type * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Effect from "effect/Effect"
import * as Command from "../Command.ts"
import * as Http from "../Http.ts"

export const start = (archive: string, options: NodeRaft.Options) =>
  Command.start([archive, JSON.stringify(options)], "", {
    program: `${import.meta.dirname}/node.ts`,
    env: { NODE_COMPILE_CACHE: Command.compileCache }
  })

/** Only a leader has a lag. */
const readLagMillis = (url: string) =>
  Effect.map(Http.request("GET", `${url}/status`), ({ text }) => {
    const { archive } = JSON.parse(text) as { archive?: { lagMillis: number | null } }
    return archive?.lagMillis ?? undefined
  })

/** Waits for a leader whose lag is accepted, and returns its position in `urls`. */
export const awaitLeader = (urls: ReadonlyArray<string>, accept: (lagMillis: number) => boolean) =>
  Effect.forEach(urls, readLagMillis).pipe(
    Effect.map((lags) => lags.findIndex((lag) => lag !== undefined && accept(lag))),
    Effect.delay("100 millis"),
    Effect.repeat({ until: (position) => position >= 0 })
  )

export const awaitArchived = (urls: ReadonlyArray<string>) =>
  awaitLeader(urls, (lagMillis) => lagMillis === 0)
