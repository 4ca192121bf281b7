/**
 * The address of a repository's page, from that of a git remote, without the name and password that CI
 * systems put into it. `undefined` if the remote is a directory.
 */
export const webAddress = (remote: string): string | undefined => {
  const address = remote.trim().replace(/(\.git)?\/?$/, "")
  const [, host, path] = /^(?:ssh:\/\/)?[^/@]+@([^/:]+)(?::\d+(?=\/))?[/:](.+)$/.exec(address) ?? []
  if (host !== undefined) return `https://${host}/${path}`
  if (!/^https?:/.test(address)) return undefined
  const url = new URL(address)
  return `https://${url.host}${url.pathname}`
}
