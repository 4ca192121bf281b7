/**
 * Reads the header `Retry-After` (RFC 9110, section 10.2.3), which has either a number of seconds or an HTTP
 * date. It comes from a tenant's server, so it may contain anything.
 */

/** A wait holds back the tenant's whole lane, so a wrong unit or a wrong clock must not stop it for weeks. */
const maxWaitMillis = 60 * 60 * 1000

/** The RFC allows only whole seconds, but some rate limiters send a fraction. */
const seconds = /^\d+(\.\d+)?$/

/**
 * All three forms of an HTTP date begin with the weekday (section 5.6.7). We must check that, because
 * `Date.parse` accepts almost anything, and reads "-1" as the year 2001.
 */
const httpDate = /^(Mon|Tue|Wed|Thu|Fri|Sat|Sun)/

/** How long to wait, or `undefined` if the header is missing, is invalid or asks for no wait. */
export const toWaitMillis = (header: string | undefined, nowMillis: number): number | undefined => {
  if (header === undefined) return undefined
  const millis = parseMillis(header, nowMillis)
  if (millis === undefined || millis <= 0) return undefined
  return Math.min(millis, maxWaitMillis)
}

const parseMillis = (header: string, nowMillis: number): number | undefined => {
  if (seconds.test(header)) return Number(header) * 1000
  if (!httpDate.test(header)) return undefined
  // Every HTTP date is in GMT, but one form doesn't say so, and `Date.parse` would take that for local time.
  const dateMillis = Date.parse(header.endsWith(" GMT") ? header : `${header} GMT`)
  return Number.isNaN(dateMillis) ? undefined : dateMillis - nowMillis
}
