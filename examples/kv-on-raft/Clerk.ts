/**
 * The service's client, which the labs call a clerk. It finds a server that answers, and numbers its writes.
 */
import { Effect, Schedule, Semaphore } from "effect"
import type { Server, Write } from "./KvServer.ts"

/** `clientId` must be unique, or the servers will mistake new writes for duplicates. */
export const makeClerk = (clientId: string, servers: ReadonlyArray<Server>) => {
  let serverIndex = 0
  let sequence = 0
  // If write 2 overtook write 1, the servers would skip write 1 as a duplicate.
  const oneAtATime = Semaphore.makeUnsafe(1)

  const switchServer = Effect.sync(() => {
    serverIndex = (serverIndex + 1) % servers.length
  })

  /** Asks the server that answered last, and then the others in turn. */
  const ask = <A, E extends { readonly isRetryable: boolean }>(
    request: (server: Server) => Effect.Effect<A, E>
  ) =>
    Effect.suspend(() => request(servers[serverIndex]!)).pipe(
      Effect.tapError(() => switchServer),
      Effect.retry({
        schedule: Schedule.spaced("50 millis"),
        times: 200,
        while: (error: E) => error.isRetryable
      })
    )

  const write = (op: Write["op"]) => (key: string, value: string) =>
    Effect.suspend(() => {
      sequence += 1
      const numbered = { op, key, value, clientId, sequence }
      return ask((server) => server.write(numbered))
    }).pipe(Semaphore.withPermit(oneAtATime))

  return {
    get: (key: string) => ask((server) => server.get(key)),
    put: write("put"),
    append: write("append")
  }
}
