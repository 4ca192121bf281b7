/**
 * Parses addresses (`host:port`), and looks up host names. A name server that does not answer for one host
 * does not delay the lookup of others.
 *
 * Node resolves names with getaddrinfo, for which a process has two threads. A call cannot be cancelled, and
 * takes half a minute if no name server answers. If each attempt to connect made a call of its own, the calls
 * for one dead host would keep both threads busy for as long as it is dialled. So there is one call for a
 * name at a time, which later attempts join. If it takes long, the addresses that were found last are used.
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
/** Shorter than the time that clients allow for connecting, which is 1,000 ms by default. */
const timeoutIfRememberedMillis = 300
const maxRemembered = 256

const calls = new Map<string, Promise<Addresses>>()
const remembered = new Map<string, Addresses>()

/** The addresses of a host name, within a second. An IP address is returned as it is. */
export const lookup = (host: string): Effect.Effect<Addresses, DialFailed> =>
  resolve(host).pipe(
    Effect.mapError(({ message }) => message),
    Effect.timeoutOrElse({
      duration: timeoutMillis,
      orElse: () => Effect.fail(`no name server has answered for ${host} yet`)
    }),
    Effect.mapError((detail) => new DialFailed({ detail, isPortClosed: false }))
  )

/** Fails with Node's own error, from which HTTP clients conclude that nothing was sent. */
const resolve = (host: string): Effect.Effect<Addresses, NodeJS.ErrnoException> => {
  const family = Net.isIP(host)
  if (family > 0) return Effect.succeed([{ address: host, family }])
  const found = Effect.mapError(
    Effect.tryPromise(() => calls.get(host) ?? call(host)),
    ({ cause }) => cause as NodeJS.ErrnoException
  )
  const last = remembered.get(host)
  if (last === undefined) return found
  return found.pipe(
    Effect.catchIf(
      ({ code }) => code === "EAI_AGAIN",
      () => Effect.succeed(last)
    ),
    Effect.timeoutOrElse({ duration: timeoutIfRememberedMillis, orElse: () => Effect.succeed(last) })
  )
}

/**
 * Makes `node:net` use these addresses instead of looking them up. The answer is asynchronous, like a real
 * one: older versions of Node crash if a dial fails before `tls.connect` has set the server name.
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
export const lookupForSocket: Net.LookupFunction = (host, options, callback) =>
  void Effect.runFork(
    Effect.match(resolve(host), {
      onFailure: (error) => callback(error, ""),
      onSuccess: (addresses) => lookupFrom(addresses)(host, options, callback)
    })
  )

const call = (host: string): Promise<Addresses> => {
  const started = Dns.promises
    .lookup(host, { all: true })
    .then((addresses) => {
      if (remembered.size >= maxRemembered) remembered.clear()
      remembered.set(host, addresses)
      return addresses
    })
    .finally(() => calls.delete(host))
  calls.set(host, started)
  return started
}
