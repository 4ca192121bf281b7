/**
 * Makes a path such as `/kv` relative to the page. A proxy may serve the page below a prefix such as
 * `/raft/`, and then the request must go to `/raft/kv`.
 */
export const relative = (path: string): string => `.${path}`
