/**
 * The service's client, which the labs call a clerk. It finds a server that answers, and numbers its writes.
 */
import { Effect, Schedule, Semaphore } from "effect"
import type { Server, Write } from "./KvServer.ts"

/** `clientId` must be unique, or the servers will mistake new writes for duplicates. */
export const makeClerk = (clientId: string, servers: ReadonlyArray<Server>) => {
  let current = 0
  let sequence = 0
  const oneAtATime = Semaphore.makeUnsafe(1)

  /** Asks the server that answered last, and then the others in turn. */
  const ask = <A, E extends { readonly isRetryable: boolean }>(
    request: (server: Server) => Effect.Effect<A, E>
  ) =>
    Effect.suspend(() => request(servers[current]!)).pipe(
      Effect.tapError(() => Effect.sync(() => (current = (current + 1) % servers.length))),
      Effect.retry({
        schedule: Schedule.spaced("50 millis"),
        times: 200,
        while: (error: E) => error.isRetryable
      })
    )

  const write = (op: Write["op"]) => (key: string, value: string) =>
    Effect.suspend(() => {
      const numbered = { op, key, value, clientId, sequence: ++sequence }
      return ask((server) => server.write(numbered))
    }).pipe(Semaphore.withPermit(oneAtATime))

  return {
    get: (key: string) => ask((server) => server.get(key)),
    put: write("put"),
    append: write("append")
  }
}
