/**
 * Posts to the URLs that tenants supply. A plain `fetch` would let a tenant reach your private network,
 * including the nodes' admin API. So this connects only to public addresses, and follows no redirects.
 */
import { Context, Data, Effect, Layer } from "effect"
import { lookup } from "node:dns"
import { request } from "node:https"
import { BlockList, isIP, type LookupFunction } from "node:net"

export class NotDelivered extends Data.TaggedError("NotDelivered")<{ readonly message: string }> {}

export interface Answer {
  readonly status: number
  /** The header `Retry-After`. */
  readonly retryAfter?: string | undefined
}

export class Internet extends Context.Service<
  Internet,
  { readonly post: (url: string, id: string, body: string) => Effect.Effect<Answer, NotDelivered> }
>()("app/Internet") {}

/** Private, loopback, link-local, multicast and reserved addresses. Add your own hosts' public ones. */
const nonPublic = new BlockList()
for (const subnet of [
  "0.0.0.0/8",
  "10.0.0.0/8",
  "100.64.0.0/10",
  "127.0.0.0/8",
  "169.254.0.0/16",
  "172.16.0.0/12",
  "192.0.0.0/24",
  "192.168.0.0/16",
  "198.18.0.0/15",
  "224.0.0.0/3"
]) {
  const [network, prefix] = subnet.split("/")
  nonPublic.addSubnet(network!, Number(prefix))
}

/**
 * Resolves a name for a connection, and keeps only its public addresses. A check before the request would not
 * do, because the tenant's DNS server could give the connection another answer. It asks only for IPv4, since
 * there are several ways to wrap a private IPv4 address in an IPv6 address.
 */
const lookupPublic: LookupFunction = (hostname, { all }, callback) =>
  lookup(hostname, { family: 4, all: true }, (error, addresses) => {
    const allowed = error === null ? addresses.filter(({ address }) => !nonPublic.check(address)) : []
    // An unknown name gets the same message as a private one, or tenants could discover your internal names.
    if (allowed.length === 0) callback(new Error("the host has no public IPv4 address"), [])
    else if (all === true) callback(null, allowed)
    else callback(null, allowed[0]!.address, 4)
  })

const post = (url: string, id: string, body: string) =>
  Effect.callback<Answer, NotDelivered>((resume, signal) => {
    const fail = (message: string) => resume(Effect.fail(new NotDelivered({ message })))
    const { hostname } = new URL(url)
    // Node connects to an IP address without calling `lookup`.
    if (hostname.startsWith("[") || isIP(hostname) !== 0)
      return fail("the host must be a name, not an address")

    const headers = { "content-type": "application/json", "webhook-id": id }
    // The shared agent could reuse a connection that other code has opened without our `lookup`.
    request(url, { method: "POST", headers, lookup: lookupPublic, agent: false, signal }, (response) => {
      resume(Effect.succeed({ status: response.statusCode!, retryAfter: response.headers["retry-after"] }))
      // The body is not needed, and could be endless.
      response.destroy()
    })
      .on("error", (error) => fail(error.message || "the connection failed"))
      .end(body)
  })

export const PublicInternet = Layer.succeed(Internet, { post })
