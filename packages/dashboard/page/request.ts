/**
 * Requests to the server of the page. None of them throws: the answer is the result, or a sentence that says
 * what is wrong.
 */

/** The page may be behind a proxy that serves it below a path of its own. */
export const relative = (path: string): string => `.${path}`

export type Answer<A> = { readonly result: A } | { readonly problem: string; readonly isConflict?: true }

/** The store answers within ten seconds. */
const storeMillis = 15_000

/**
 * `undefined` if the text is no JSON, as in the answer of a proxy. Only the status 204 stands for an answer
 * without text.
 */
const parse = (status: number, text: string): { readonly body: unknown } | undefined => {
  try {
    return { body: status === 204 ? undefined : JSON.parse(text) }
  } catch {
    return undefined
  }
}

const request = async <A>(path: string, init: RequestInit): Promise<Answer<A>> => {
  const consequence = init.method === undefined ? "" : ". The change may have been made"
  try {
    const response = await fetch(relative(path), init)
    const parsed = parse(response.status, await response.text())
    if (parsed === undefined)
      return { problem: `The response has status ${response.status} and is not JSON${consequence}` }
    const { body } = parsed
    if (response.ok) return { result: body as A }
    const { message, outcome } = body as { readonly message: string; readonly outcome?: string }
    if (response.status === 412) return { problem: message, isConflict: true }
    // A proxy reports its own errors without an outcome, also after it has passed the request on.
    const isUnknown = outcome === undefined ? response.status >= 500 : outcome === "unknown"
    return { problem: isUnknown ? message + consequence : message }
  } catch {
    return { problem: `The server did not respond${consequence}` }
  }
}

/**
 * When to poll again after a read that has just ended, as a time of `performance.now()`. A slow read gets a
 * long pause, so that the page adds little to a server's load. The pause has a limit, because an election or
 * a busy browser makes a read slow too.
 */
export const nextPollMillis = (startedMillis: number): number => {
  const endedMillis = performance.now()
  return endedMillis + Math.min(10_000, Math.max(800, 10 * (endedMillis - startedMillis)))
}

/** Reads from the store. */
export const get = <A>(path: string, query: Readonly<Record<string, string>>): Promise<Answer<A>> =>
  request(`${path}?${new URLSearchParams(query).toString()}`, { signal: AbortSignal.timeout(storeMillis) })

/** Has no time limit: a new node joins when it has the log. */
export const post = <A>(path: string, body: unknown, limits: RequestInit = {}): Promise<Answer<A>> =>
  request(path, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
    ...limits
  })

/** Changes a workflow or the schedule. */
export const write = <A>(path: string, body: unknown): Promise<Answer<A>> =>
  post(path, body, { signal: AbortSignal.timeout(storeMillis) })

/** Writes a value to the store, or deletes it if there is none. */
export const writeValue = <A>(path: string, value: Uint8Array<ArrayBuffer> | undefined): Promise<Answer<A>> =>
  request(path, {
    ...(value === undefined ? { method: "DELETE" } : { method: "PUT", body: value }),
    signal: AbortSignal.timeout(storeMillis)
  })
