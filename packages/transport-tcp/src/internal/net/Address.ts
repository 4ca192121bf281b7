/**
 * Parses addresses (`host:port`), and looks up host names for the transports and the HTTP clients. A name
 * server that does not answer for one host must not delay the lookup of others.
 *
 * Node resolves names with getaddrinfo, for which a process has two threads. A call cannot be cancelled, and
 * takes half a minute if no name server answers. If each attempt to connect made a call of its own, the calls
 * for one dead host would keep both threads busy for as long as it is dialled. So there is at most one call
 * for a name at a time, and later attempts wait for its result.
 *
 * If that call is slow or fails temporarily, the addresses that were last found for the name are used, so
 * that known peers stay reachable while the name server is down.
 */
import * as Dns from "node:dns"
import * as Net from "node:net"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Host from "effect/net/Host"
import { DialFailed } from "../tls/PeerError.ts"

/** Parses an address. Fails with the reason as a sentence. */
export const parse = (address: string): Result.Result<Host.HostPort, string> =>
  address.includes("://")
    ? Result.fail(`expected host:port, got the URL ${address}`)
    : Result.mapError(Host.hostPortFromString(address), ({ message }) => message)

type Addresses = ReadonlyArray<Dns.LookupAddress>

const timeoutMillis = 1000
/**
 * How long to wait for the name server before using the remembered addresses. It is shorter than the time
 * that clients allow for connecting, 1,000 ms by default, so that there is time left to connect.
 */
const timeoutIfRememberedMillis = 300
const maxRemembered = 256

/** The calls of getaddrinfo that are in progress, by host name. */
const pendingLookups = new Map<string, Promise<Addresses>>()
/** The result of the last successful call for each host name. It is emptied when it has `maxRemembered`. */
const remembered = new Map<string, Addresses>()

/**
 * Returns the addresses of a host name, or fails with `DialFailed` after at most a second. An IP address is
 * returned as it is.
 */
export const lookup = (host: string): Effect.Effect<Addresses, DialFailed> =>
  resolve(host).pipe(
    Effect.mapError(({ message }) => message),
    Effect.timeoutOrElse({
      duration: timeoutMillis,
      orElse: () => Effect.fail(`no name server has answered for ${host} yet`)
    }),
    Effect.mapError((detail) => new DialFailed({ detail, isPortClosed: false }))
  )

/**
 * Looks up a host name, and falls back to its remembered addresses. Without those, it has no timeout. It
 * fails with Node's own error, because HTTP clients conclude from that error that their request was not
 * sent.
 */
const resolve = (host: string): Effect.Effect<Addresses, NodeJS.ErrnoException> => {
  const family = Net.isIP(host)
  if (family > 0) return Effect.succeed([{ address: host, family }])
  const askNameServer = Effect.mapError(
    Effect.tryPromise(() => pendingLookups.get(host) ?? startLookup(host)),
    ({ cause }) => cause as NodeJS.ErrnoException
  )
  const lastFound = remembered.get(host)
  if (lastFound === undefined) return askNameServer
  return askNameServer.pipe(
    // EAI_AGAIN is a temporary failure. Any other error, such as a name that no longer exists, is passed on.
    Effect.catchIf(
      ({ code }) => code === "EAI_AGAIN",
      () => Effect.succeed(lastFound)
    ),
    Effect.timeoutOrElse({ duration: timeoutIfRememberedMillis, orElse: () => Effect.succeed(lastFound) })
  )
}

/**
 * Returns a `lookup` option that makes `node:net` use these addresses instead of looking them up. It answers
 * asynchronously, like a real lookup, because older versions of Node crash if a dial fails before
 * `tls.connect` has set the server name.
 */
export const lookupFrom =
  (addresses: Addresses): Net.LookupFunction =>
  (_host, { all }, callback) => {
    if (all === true) process.nextTick(callback, null, [...addresses])
    else process.nextTick(callback, null, addresses[0]!.address, addresses[0]!.family)
  }

/**
 * The transports' DNS lookup, for the `lookup` option of `node:net` and `node:http`. It makes one call per
 * name at a time, so a dead name server cannot occupy the threads that the transports need for their own
 * lookups. The caller sets the timeout.
 */
export const lookupForSocket: Net.LookupFunction = (host, options, callback) => {
  Effect.runFork(
    Effect.match(resolve(host), {
      onFailure: (error) => callback(error, ""),
      onSuccess: (addresses) => lookupFrom(addresses)(host, options, callback)
    })
  )
}

/** Calls getaddrinfo. The result is remembered even if all who waited for it have timed out. */
const startLookup = (host: string): Promise<Addresses> => {
  const started = Dns.promises
    .lookup(host, { all: true })
    .then((addresses) => {
      if (remembered.size >= maxRemembered) remembered.clear()
      remembered.set(host, addresses)
      return addresses
    })
    .finally(() => pendingLookups.delete(host))
  pendingLookups.set(host, started)
  return started
}
