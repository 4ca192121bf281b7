/**
 * Keeps a cookie from passing for one with another name. `Connections` applies this to each request, before
 * any route or middleware reads it.
 *
 * A browser lets no other host set a cookie whose name begins with `__Host-`, so a login can rely on such a
 * name. But a sibling subdomain may set one whose name has the byte A0 before `__Host-`. To JavaScript, that
 * byte is a no-break space, so Effect trims it from the name, and a route would take the planted cookie for
 * its own. It is the only byte that `trim` removes, that Node accepts in a header, and that browsers keep.
 */
import type { IncomingMessage } from "node:http"

const noBreakSpace = "\xa0"

/** Matches each name in a `Cookie` header, together with the semicolon before it. */
const names = /(?:^|;)[^=;]*/g

/** Percent-encodes the byte A0 in the names of the request's cookies. Their values stay as they are. */
export const escapeCookieNames = ({ headers }: IncomingMessage): void => {
  if (headers.cookie?.includes(noBreakSpace) !== true) return
  headers.cookie = headers.cookie.replace(names, (name) => name.replaceAll(noBreakSpace, "%A0"))
}
