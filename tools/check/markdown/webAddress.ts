/** Finds the repository's web page, so that `tools/build/packages.ts` can link to it. */

/**
 * Matches `git@host:path` and `ssh://git@host:22/path`, and captures the host and the path. The optional port
 * is dropped, because it is that of the SSH server.
 */
const sshRemote = /^(?:ssh:\/\/)?[^/@]+@([^/:]+)(?::\d+(?=\/))?[/:](.+)$/

/**
 * Turns the address of a Git remote into that of the repository's web page. Returns `undefined` if the remote
 * is neither an SSH nor an HTTP address, for example if it is a directory.
 */
export const webAddress = (remote: string): string | undefined => {
  const address = remote.trim().replace(/(\.git)?\/?$/, "")

  const sshMatch = sshRemote.exec(address)
  if (sshMatch !== null) {
    const [, host, path] = sshMatch
    return `https://${host}/${path}`
  }

  if (!/^https?:/.test(address)) return undefined
  // Taking only the host and the path drops the user name and password that CI systems put into a remote.
  const url = new URL(address)
  return `https://${url.host}${url.pathname}`
}
